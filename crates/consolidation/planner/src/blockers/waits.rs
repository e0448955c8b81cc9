//! Finds the conditions that delay a node's removal and pass with time.

use std::collections::BTreeMap;

use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use belay_messages::wording::counted;
use belay_messages::{Reason, Warning, WarningReason};
use belay_plan::PlanOptions;
use belay_scheduler::ids::{NodeId, PodId};
use belay_scheduler::model::health::utc;
use belay_scheduler::model::{Cluster, Node};

use super::blocker::Blocker;
use super::limits;
use crate::budget::{Budgets, EMPTY, UNDERUTILIZED};
use crate::candidate::{has_movable_pod, movable_pods};

/// Returns the condition that delays each node's removal the longest.
pub(crate) fn find(
    cluster: &Cluster,
    options: &PlanOptions,
    removed: &[NodeId],
) -> BTreeMap<NodeId, Blocker> {
    let empty_budgets = Budgets::new(cluster, EMPTY, options);
    let in_use_budgets = Budgets::new(cluster, UNDERUTILIZED, options);

    let mut waits = BTreeMap::new();
    for &id in removed {
        let node = &cluster.nodes[id];
        let budgets = if has_movable_pod(cluster, node) {
            &in_use_budgets
        } else {
            &empty_budgets
        };
        if let Some(wait) = longest_wait(cluster, node, budgets) {
            waits.insert(id, wait);
        }
    }
    waits
}

fn longest_wait(cluster: &Cluster, node: &Node, budgets: &Budgets) -> Option<Blocker> {
    let pool = node.pool?;
    let freeze = budgets
        .limits()
        .iter()
        .filter(|limit| limit.pool == pool)
        .find_map(|limit| limits::freeze(cluster, limit));
    let settling = consolidate_after_wait(cluster, node, cluster.pool_name(pool));
    let annotations =
        movable_pods(cluster, node).filter_map(|pod| do_not_disrupt_wait(cluster, pod));

    freeze
        .into_iter()
        .chain(settling)
        .chain(annotations)
        .max_by_key(|wait| wait.until)
}

fn consolidate_after_wait(cluster: &Cluster, node: &Node, pool: &str) -> Option<Blocker> {
    let until = node.settles_at.filter(|until| *until > cluster.now)?;

    let newest = movable_pods(cluster, node)
        .max_by_key(|pod| cluster.pods[*pod].created)
        .map_or(String::new(), |pod| {
            format!(" (newest pod: {})", cluster.pod_name(pod))
        });
    let message = format!(
        "consolidateAfter of NodePool {pool} ends at {} on node {}, and restarts whenever a pod is added or \
         removed{newest}",
        utc(until),
        cluster.text(node.name)
    );
    Some(Blocker::new(Reason::ConsolidateAfter, message).until(until))
}

fn do_not_disrupt_wait(cluster: &Cluster, id: PodId) -> Option<Blocker> {
    let pod = &cluster.pods[id];
    let (Some(_), Some(until)) = (pod.do_not_disrupt, pod.do_not_disrupt_until) else {
        return None;
    };

    let message = format!(
        "{DO_NOT_DISRUPT} on pod {} expires at {}",
        cluster.pod_name(id),
        utc(until)
    );
    Some(Blocker::new(Reason::DoNotDisrupt, message).until(until))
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

    let mut warnings = Vec::new();
    for nodes in by_reason.values() {
        let Some((_, last)) = nodes.iter().max_by_key(|(_, wait)| wait.until) else {
            continue;
        };
        let message = format!(
            "Removal of {} must wait: {}.",
            counted(nodes.len(), "node"),
            last.message
        );
        let names = nodes.iter().map(|(name, _)| *name);
        warnings.push(Warning::new(WarningReason::NotYet, message).with_objects(names));
    }
    warnings
}
