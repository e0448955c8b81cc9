//! When the nodes of `belay drain` start.

use super::WorkloadId;

/// What `belay drain` must know to start its nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSchedule {
    /// The order in which the nodes are considered. The simulated order can differ, because it has the overtaking nodes
    /// first. A run must not follow that one, because its timing differs.
    pub queue: Vec<String>,
    /// A node can overtake one that must wait.
    pub can_reorder: bool,
    /// The selected nodes that run the control plane.
    pub control_plane_nodes: Vec<String>,
    /// The StatefulSets of each [application](belay_decide::order::application).
    pub applications: Vec<Vec<WorkloadId>>,
    /// A higher `--parallel` that is clearly faster, and the seconds that it is expected to save.
    pub faster: Option<(u32, u64)>,
    /// Why no node can start now, as a clause. It is set only for a query with [`crate::Progress`].
    pub delay: Option<String>,
    /// The workloads that `delay` refers to. For a budget, they are the workloads of its pods.
    pub awaited_workloads: Vec<WorkloadId>,
}
