//! The namespaces in which `Execute` mode must not evict pods.

/// The namespaces that the configuration excludes. The default excludes none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamespaceExclusions {
    /// `evictionHold.excludedNamespaces`.
    pub listed: Vec<String>,
    /// `scope.namespaces`. If it is not empty, all other namespaces are excluded.
    pub scope: Vec<String>,
    /// The namespace that Belay runs in.
    pub own_namespace: String,
}

impl NamespaceExclusions {
    /// Returns how the user excluded the namespace, or `None` if `Execute` mode can evict its pods.
    ///
    /// `kube-system` and Belay's namespace are never excluded. Belay ignores them without any choice of the user, and
    /// their pods would keep many nodes.
    pub fn of(&self, namespace: &str, has_ignore_label: bool) -> Option<NamespaceExclusion> {
        if namespace == "kube-system" || namespace == self.own_namespace {
            return None;
        }

        let is_in = |names: &[String]| names.iter().any(|name| name == namespace);
        if is_in(&self.listed) {
            Some(NamespaceExclusion::Listed)
        } else if !self.scope.is_empty() && !is_in(&self.scope) {
            Some(NamespaceExclusion::OutsideScope)
        } else {
            has_ignore_label.then_some(NamespaceExclusion::Labeled)
        }
    }
}

/// The way in which a user excluded a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamespaceExclusion {
    Listed,
    OutsideScope,
    Labeled,
}

impl NamespaceExclusion {
    /// Explains why a pod, given as `NAMESPACE/NAME`, keeps its node.
    pub fn explain(self, pod: &str) -> String {
        let cause = match self {
            Self::Listed => "is in evictionHold.excludedNamespaces",
            Self::OutsideScope => "is not in scope.namespaces",
            Self::Labeled => "has the label belay.dev/ignore=true",
        };
        format!("Execute mode does not evict pod {pod}, because its namespace {cause}")
    }
}
