//! Which objects are read, by the API version and kind that they say they have.

use belay_simulate::objects::{Kind, Object};

use super::header;
use super::workload::WorkloadKind;

/// `apiVersion` and `kind`; what is not said is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TypeMeta {
    pub(super) api_version: String,
    pub(super) kind: String,
}

/// As what an object is read.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReadAs {
    /// As one of the planner's, and with this done to it, where an older version means something else by the same words.
    Object(Kind, Option<fn(&mut Object)>),
    /// As one of those in a manifest.
    Manifest(Kind, Option<fn(&mut Object)>),
    /// As a pod in a manifest, or what makes some.
    Workload(WorkloadKind),
    /// As a ConfigMap, which may be Belay's own.
    ConfigMap,
    /// As what a snapshot says of itself.
    Header,
    /// As the API server's word that there is none.
    Status,
    /// As a list.
    List,
    /// Not at all.
    Other,
}

impl std::fmt::Display for TypeMeta {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "kind {:?} of apiVersion {:?}", self.kind, self.api_version)
    }
}

impl TypeMeta {
    /// Both are said.
    pub(super) fn is_complete(&self) -> bool {
        !self.api_version.is_empty() && !self.kind.is_empty()
    }

    /// Where a list says no more than this, its text is cut: each has a `kind`, and those of kubectl have it at their end.
    pub(super) fn breaks_off(&self) -> bool {
        self.kind.is_empty() && !self.api_version.is_empty()
    }

    fn group(&self) -> &str {
        self.api_version.split_once('/').map_or("", |(group, _)| group)
    }

    /// As what an object of this type is read in a manifest.
    pub(super) fn read_in_manifest_as(&self) -> ReadAs {
        match (WorkloadKind::of(self.group(), &self.kind), self.read_as()) {
            (Some(kind), _) => ReadAs::Workload(kind),
            (None, ReadAs::Object(kind, upgrade)) => ReadAs::Manifest(kind, upgrade),
            (None, ReadAs::ConfigMap | ReadAs::Header) => ReadAs::Other,
            (None, other) => other,
        }
    }

    /// As what an object of this type is read.
    pub(super) fn read_as(&self) -> ReadAs {
        match (self.group(), self.kind.as_str()) {
            ("", "ConfigMap") => ReadAs::ConfigMap,
            ("", "Status") => ReadAs::Status,
            (header::GROUP, header::KIND) => ReadAs::Header,
            // Where DaemonSets were before apps/v1.
            ("extensions", "DaemonSet") => ReadAs::Object(Kind::DaemonSet, None),
            // Before structured parameters these kinds were others by the same names.
            _ if matches!(&*self.api_version, "resource.k8s.io/v1alpha1" | "resource.k8s.io/v1alpha2") => ReadAs::Other,
            (group, name) => match Kind::ALL.iter().find(|kind| kind.name() == name && kind.group() == group) {
                Some(kind) => ReadAs::Object(*kind, upgrade(&self.api_version, *kind)),
                None if name.ends_with("List") => ReadAs::List,
                None => ReadAs::Other,
            },
        }
    }

    /// The workload that this is a slip of the pen for, or an old name of: passed over, it would leave its pods out of an answer.
    pub(super) fn likely_intended(&self) -> Option<Self> {
        let of_apps = ["Deployment", "StatefulSet", "DaemonSet", "ReplicaSet"].map(|kind| ("apps/v1", kind));
        let mut all = of_apps.into_iter().chain([("batch/v1", "Job"), ("batch/v1", "CronJob"), ("v1", "Pod")]);
        // Groups with a dot are those of operators, which may call their kinds what they like.
        let (version, kind) =
            all.find(|(_, kind)| kind.eq_ignore_ascii_case(&self.kind) && !self.group().contains('.'))?;
        Some(Self { api_version: version.to_owned(), kind: kind.to_owned() })
    }

    /// The type of the items, where this is the type of a list that says it, as `PodList` does.
    pub(super) fn items(&self) -> Option<Self> {
        let kind = self.kind.strip_suffix("List").filter(|kind| !kind.is_empty())?;
        Some(Self { api_version: self.api_version.clone(), kind: kind.to_owned() })
    }
}

/// What makes an object of an older version say what it said there.
fn upgrade(api_version: &str, kind: Kind) -> Option<fn(&mut Object)> {
    match (api_version, kind) {
        ("policy/v1beta1", Kind::PodDisruptionBudget) => Some(select_nothing),
        ("karpenter.sh/v1beta1", Kind::NodePool) => Some(rename_policy),
        _ => None,
    }
}

/// An empty selector was one for no pod, and is one for all in v1 (`pkg/apis/policy/v1beta1/conversion.go` of Kubernetes).
fn select_nothing(object: &mut Object) {
    if let Object::PodDisruptionBudget(budget) = object {
        budget.spec.selector.take_if(|selector| *selector == <_>::default());
    }
}

/// The policy had another name, and no time to wait for (`pkg/apis/v1/nodepool_conversion.go` of Karpenter 1.0).
fn rename_policy(object: &mut Object) {
    if let Object::NodePool(pool) = object {
        let disruption = &mut pool.spec.disruption;
        if disruption.consolidation_policy == "WhenUnderutilized" {
            "WhenEmptyOrUnderutilized".clone_into(&mut disruption.consolidation_policy);
            "0s".clone_into(&mut disruption.consolidate_after);
        }
    }
}
