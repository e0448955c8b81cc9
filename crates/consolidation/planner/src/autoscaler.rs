//! Predicts what Cluster Autoscaler will do with each node.

mod assumptions;
mod flags;
mod pods;
mod scale_down;
#[cfg(test)]
mod tests;
mod utilization;

use std::collections::BTreeMap;

use belay_messages::Warning;
use belay_plan::AutoscalerVerdict;
use belay_scheduler::ids::NodeId;
use belay_scheduler::model::Cluster;

/// Returns Cluster Autoscaler's verdict for each node of an autoscaled node group. `removed` has the sorted nodes that
/// the target removes. Calls `has_time` before each simulation.
pub(super) fn verdicts(
    cluster: &Cluster,
    removed: &[NodeId],
    has_time: &mut dyn FnMut() -> bool,
) -> BTreeMap<NodeId, AutoscalerVerdict> {
    scale_down::verdicts(cluster, removed, has_time)
}

/// Warns about the autoscaler settings that were assumed. `removed` has the nodes that the target removes.
pub(super) fn warnings(cluster: &Cluster, removed: &[NodeId]) -> Vec<Warning> {
    let warnings = [
        assumptions::unknown_min_sizes(cluster, removed),
        assumptions::assumed_flags(cluster),
        assumptions::assumed_spot_gate(cluster),
    ];
    warnings.into_iter().flatten().collect()
}
