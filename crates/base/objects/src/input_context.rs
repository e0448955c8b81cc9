//! What an input shows about a cluster, in addition to its objects.

use std::collections::BTreeMap;

use crate::karpenter_metrics::KarpenterMetrics;
use crate::object::Kind;

/// What an input shows about a cluster, in addition to its objects.
#[derive(Clone, Debug, Default)]
pub struct InputContext {
    /// The kinds of which all objects were read, even if there are none.
    pub read_kinds: Vec<Kind>,
    pub source: InputSource,
    pub karpenter_metrics: KarpenterMetrics,
    /// The `status` key of Cluster Autoscaler's status ConfigMap.
    pub autoscaler_status: Option<String>,
    /// What the priority expander gives the groups in that status, by name. `None` if that is unknown.
    pub group_priorities: Option<BTreeMap<String, i64>>,
    /// The input includes a snapshot that was written without security contexts, so a pod may have one after all.
    pub lacks_security_contexts: bool,
}

/// How the objects were obtained, as far as that shows whether some are missing.
#[derive(Clone, Debug, Default)]
pub struct InputSource {
    /// Another tool listed the pods, so they can be from only some namespaces.
    pub is_dump: bool,
    /// A file is truncated, or a support bundle reports that a list of nodes, pods or PodDisruptionBudgets failed.
    pub has_incomplete_file: bool,
    /// The input includes a snapshot from version 0.1.0, which does not record local volumes.
    pub has_old_snapshot: bool,
    /// The kinds that Belay failed to list, with the errors.
    pub failed_lists: Vec<(Kind, String)>,
}

impl InputSource {
    /// Returns the error with which the list of this kind failed.
    pub fn list_error(&self, kind: Kind) -> Option<&str> {
        self.failed_lists
            .iter()
            .find(|(failed, _)| *failed == kind)
            .map(|(_, error)| error.as_str())
    }
}
