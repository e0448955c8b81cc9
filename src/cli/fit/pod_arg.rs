//! Resolves a pod argument of `belay fit`: `POD`, `NAMESPACE/POD`, or either one after kubectl's `pod/`.

use belay_kube_rules::PodPhase;
use belay_objects::Pod;

use crate::cli::UsageError;

/// The names that kubectl accepts for the resource type.
const TYPE_NAMES: [&str; 3] = ["pod", "pods", "po"];

/// A pod argument, and the pods of the cluster that match it.
pub(super) struct PodArg {
    name: String,
    /// The namespace to use if no pod matches.
    namespace: String,
    /// The `pod` of `pod/NAME`. If a namespace has this name and contains the pod, the argument refers to that pod.
    type_name: Option<String>,
    matches_any_namespace: bool,
    /// The namespaces of the matching pods.
    matches: Vec<String>,
}

impl PodArg {
    pub(super) fn parse(
        arg: &str,
        default_namespace: &str,
        all_namespaces: bool,
    ) -> Result<Self, UsageError> {
        let invalid = || {
            UsageError(format!(
                "{arg:?} is not a valid pod name: use NAMESPACE/POD or pod/POD, or -f for a manifest"
            ))
        };

        let words: Vec<&str> = arg.split('/').collect();
        let (type_name, namespace, name) = match *words.as_slice() {
            _ if words.contains(&"") => return Err(invalid()),
            [name] => (None, None, name),
            [first, name] if is_type_name(first) => (Some(first), None, name),
            [namespace, name] => (None, Some(namespace), name),
            [first, namespace, name] if is_type_name(first) => (None, Some(namespace), name),
            _ => return Err(invalid()),
        };
        if namespace.is_none() && default_namespace.is_empty() {
            return Err(invalid());
        }

        Ok(Self {
            name: name.to_owned(),
            namespace: namespace.unwrap_or(default_namespace).to_owned(),
            type_name: type_name.map(str::to_owned),
            matches_any_namespace: all_namespaces && namespace.is_none(),
            matches: Vec::new(),
        })
    }

    /// Records the namespace of an unfinished pod with this name, if the argument matches any namespace or its
    /// `type_name` is that namespace.
    pub(super) fn observe(&mut self, pod: &Pod) {
        let namespace = &pod.metadata.namespace;
        let is_in_scope = self.matches_any_namespace || self.type_name.as_ref() == Some(namespace);
        if is_in_scope
            && pod.metadata.name == self.name
            && !PodPhase::parse(Some(&pod.status.phase)).is_finished()
        {
            self.matches.push(namespace.clone());
        }
    }

    /// Returns the namespace and name of each pod that the argument refers to.
    pub(super) fn into_pods(self) -> Vec<(String, String)> {
        let namespaces = if self.matches.is_empty() {
            vec![self.namespace]
        } else {
            self.matches
        };
        namespaces
            .into_iter()
            .map(|namespace| (namespace, self.name.clone()))
            .collect()
    }
}

fn is_type_name(word: &str) -> bool {
    TYPE_NAMES
        .iter()
        .any(|name| name.eq_ignore_ascii_case(word))
}
