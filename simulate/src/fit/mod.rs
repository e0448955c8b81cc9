mod report;
use crate::objects::{DaemonSet, Pod};
pub use report::{Because, FitReport, FreshNode, FreshNodes, PodFit};
/// Which pods are asked about; where none is, all that are pending.
#[derive(Clone, Debug, Default)]
pub struct Question {
    /// Pods of the cluster, by namespace and name.
    pub named: Vec<(String, String)>,
    /// Pods that do not exist yet, as their controllers would make them, before admission.
    pub pods: Vec<Pod>,
    /// DaemonSets that do not exist yet, or would be replaced.
    pub daemon_sets: Vec<DaemonSet>,
    /// Manifests were given: pending pods are not asked about, even if these make no pod.
    pub has_manifests: bool,
}
/// A name that was asked about stands for nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotFound(pub String);
impl std::fmt::Display for NotFound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}
impl std::error::Error for NotFound {}
/// Where the pods would run.
pub fn fit(
    _builder: crate::Builder,
    _now: jiff::Timestamp,
    _options: crate::Options,
    _question: Question,
) -> Result<FitReport, NotFound> {
    Ok(FitReport::default())
}
