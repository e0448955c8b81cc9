//! The pods that `belay fit` evaluates.

use crate::pod::Pod;
use crate::policy::DaemonSet;

/// The pods that `fit` evaluates. An empty query selects all pending pods.
#[derive(Clone, Debug, Default)]
pub struct FitQuery {
    /// Existing pods, by namespace and name.
    pub named: Vec<(String, String)>,
    /// New pods as their controllers would create them, before admission.
    pub pods: Vec<Pod>,
    /// DaemonSets that are new or replace existing ones.
    pub daemon_sets: Vec<DaemonSet>,
    /// Whether manifests were given. If so, pending pods are not selected, even if the manifests create no pods.
    pub has_manifests: bool,
    /// The manifests that `pods` and `daemon_sets` come from, in the order of the input.
    pub workloads: Vec<QueriedWorkload>,
}

/// One pod template of a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueriedWorkload {
    /// The manifest's kind, such as `Deployment` or `RayCluster`.
    pub kind: String,
    pub namespace: String,
    pub name: String,
    /// Which of the manifest's pod templates this is, if it has several, such as `head` or `workers`.
    pub role: Option<String>,
    /// The name of each pod in [`FitQuery::pods`], and its real name if that is known. Empty for a DaemonSet.
    pub pods: Vec<(String, Option<String>)>,
    /// Why the pods may have been misread, such as an unknown field. Their verdict is `Unknown`.
    pub unknown_because: Option<String>,
}
