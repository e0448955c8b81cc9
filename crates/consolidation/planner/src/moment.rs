//! Computes when a plan must be recomputed because time has passed, even if no Kubernetes object changes.

use belay_scheduler::model::{Cluster, NOMINATION_WINDOW};
use belay_scheduler::node_budget::next_window_boundary;
use jiff::Timestamp;

/// Returns the next time at which a budget window opens or closes, or at which a `consolidateAfter`, a pod's
/// `do-not-disrupt` duration or a nomination expires.
pub fn next_change_time(cluster: &Cluster) -> Option<Timestamp> {
    let now = cluster.now;
    let consolidate_after_ends = cluster.nodes.iter().filter_map(|node| node.settles_at);
    let nomination_ends = cluster
        .nodes
        .iter()
        .filter(|node| node.nominated_for.is_some())
        .filter_map(|_| now.checked_add(NOMINATION_WINDOW).ok());
    let do_not_disrupt_ends = cluster
        .pods
        .iter()
        .filter_map(|pod| pod.do_not_disrupt_until);

    next_budget_change(cluster)
        .into_iter()
        .chain(consolidate_after_ends)
        .chain(nomination_ends)
        .chain(do_not_disrupt_ends)
        .filter(|moment| *moment > now)
        .min()
}

/// Returns the next time at which the window of a NodePool's disruption budget opens or closes.
pub fn next_budget_change(cluster: &Cluster) -> Option<Timestamp> {
    cluster
        .pools
        .iter()
        .filter_map(|pool| pool.object.as_ref())
        .flat_map(|pool| pool.spec.disruption.budgets.iter().flatten())
        .filter_map(|budget| next_window_boundary(budget, cluster.now))
        .filter(|moment| *moment > cluster.now)
        .min()
}
