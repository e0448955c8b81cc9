//! Finds the conditions that delay a node's removal and pass with time.

use std::collections::BTreeMap;

use belay_core::do_not_disrupt::DO_NOT_DISRUPT;
use belay_core::wording::counted;
use belay_plan_types::{PlanOptions, Reason, Warning, WarningReason};
use belay_simulate::ids::NodeId;
use belay_simulate::model::Cluster;
use belay_simulate::model::health::utc;

use super::blocker::Blocker;
use super::limits;
use super::partition::has_movable_pod;
use crate::budget::{Budgets, EMPTY, UNDERUTILIZED};

/// Returns the condition that delays each node's removal the longest.
pub(crate) fn find(
    cluster: &Cluster,
    options: &PlanOptions,
    removed: &[NodeId],
) -> BTreeMap<NodeId, Blocker> {
    let [empty, in_use] =
        [EMPTY, UNDERUTILIZED].map(|reason| Budgets::new(cluster, reason, options));
    let wait = |id: &NodeId| {
        let node = &cluster.nodes[*id];
        let pods = || {
            node.pods
                .iter()
                .copied()
                .filter(|pod| cluster.pods[*pod].is_movable)
        };
        let pool = cluster.pool_name(node.pool?);
        let budgets = if has_movable_pod(cluster, *id) {
            &in_use
        } else {
            &empty
        };
        let mut pool_limits = budgets
            .limits()
            .iter()
            .filter(|limit| Some(limit.pool) == node.pool);
        let budget = pool_limits.find_map(|limit| limits::freeze(cluster, limit));
        let settling = node.settles_at.filter(|until| *until > cluster.now).map(|until| {
            let newest = pods().max_by_key(|pod| cluster.pods[*pod].created);
            let newest = newest.map_or(String::new(), |pod| format!(" (newest pod: {})", cluster.pod_name(pod)));
            let message = format!(
                "consolidateAfter of NodePool {pool} ends at {} on node {}, and restarts whenever a pod is added or \
                 removed{newest}",
                utc(until),
                cluster.text(node.name)
            );
            Blocker::new(Reason::ConsolidateAfter, message).until(until)
        });
        let annotations = pods().filter_map(|pod| {
            let until = cluster.pods[pod]
                .do_not_disrupt
                .and(cluster.pods[pod].do_not_disrupt_until)?;
            let message = format!(
                "{DO_NOT_DISRUPT} on pod {} expires at {}",
                cluster.pod_name(pod),
                utc(until)
            );
            Some(Blocker::new(Reason::DoNotDisrupt, message).until(until))
        });
        Some((
            *id,
            budget
                .into_iter()
                .chain(settling)
                .chain(annotations)
                .max_by_key(|wait| wait.until)?,
        ))
    };
    removed.iter().filter_map(wait).collect()
}

/// Returns one warning for each kind of condition, with its latest end.
pub(crate) fn warnings(cluster: &Cluster, waits: &BTreeMap<NodeId, Blocker>) -> Vec<Warning> {
    let mut by_reason: BTreeMap<Reason, Vec<(&str, &Blocker)>> = BTreeMap::new();
    for (node, wait) in waits {
        by_reason
            .entry(wait.reason)
            .or_default()
            .push((cluster.node_name(*node), wait));
    }
    let warning = |nodes: Vec<(&str, &Blocker)>| {
        let (_, last) = nodes.iter().max_by_key(|(_, wait)| wait.until)?;
        let message = format!(
            "Removal of {} must wait: {}.",
            counted(nodes.len(), "node"),
            last.message
        );
        Some(
            Warning::new(WarningReason::NotYet, message)
                .with_objects(nodes.iter().map(|(name, _)| *name)),
        )
    };
    by_reason.into_values().filter_map(warning).collect()
}
