//! Keeps Execute mode from moving the same pods repeatedly while the load changes.

use std::collections::BTreeMap;

use belay_plan::PlanOptions;
use belay_scheduler::model::{Cluster, Node};
use jiff::SignedDuration;

use crate::blockers::candidates;
use crate::budget::{Budgets, UNDERUTILIZED};
use crate::candidate::{Candidate, has_movable_pod, movable_pods};

/// Moving a pod must save this share of the average cost of a pod. It is higher than for the target, because the pod
/// is really evicted.
const MIN_MOVE_COST_SHARE: f64 = 0.03;

/// The share grows with the recent evictions after which the load changed, because savings do not last in such a pool.
/// Check a change to these values with `cargo xtask bench execute`.
const MAX_MOVE_COST_SHARE: f64 = 0.4;

/// The maximum applies if the recent evictions amount to this share of the pods.
const EVICTED_SHARE_FOR_MAX: f64 = 0.25;

/// A node is worth waiting for if its `consolidateAfter` ends within this time.
const SOON: SignedDuration = SignedDuration::from_mins(1);

/// A pool is worth waiting for if that applies to at least one in this many of its nodes.
const ONE_IN: usize = 5;

fn nodes_of<'a>(cluster: &'a Cluster, pool: &'a str) -> impl Iterator<Item = &'a Node> {
    cluster
        .nodes
        .iter()
        .filter(move |node| node.pool.is_some_and(|id| cluster.pool_name(id) == pool))
}

/// Returns the number of movable pods and the known hourly cost of the nodes that remain in a pool.
pub fn pool_load(cluster: &Cluster, pool: &str) -> (usize, f64) {
    let mut pod_count = 0;
    let mut cost = 0.0;
    for node in nodes_of(cluster, pool).filter(|node| !node.is_deleting) {
        pod_count += movable_pods(cluster, node).count();
        cost += node.price.unwrap_or_default();
    }
    (pod_count, cost)
}

/// Returns the hourly savings that justify evicting one pod of these pools.
pub(super) fn move_cost(
    cluster: &Cluster,
    pools: &[String],
    recent_evictions: &BTreeMap<String, usize>,
) -> f64 {
    let mut cost = 0.0;
    let mut pod_count = 0;
    for node in pools.iter().flat_map(|pool| nodes_of(cluster, pool)) {
        if let Some(price) = node.price {
            cost += price;
            pod_count += movable_pods(cluster, node).count();
        }
    }
    let pod_count = pod_count.max(1) as f64;

    let evicted: usize = pools
        .iter()
        .filter_map(|pool| recent_evictions.get(pool))
        .sum();
    let growth = (evicted as f64 / pod_count / EVICTED_SHARE_FOR_MAX).min(1.0);
    let share = MIN_MOVE_COST_SHARE + growth * (MAX_MOVE_COST_SHARE - MIN_MOVE_COST_SHARE);

    share * cost / pod_count
}

/// Returns the pools in which many nodes are about to become candidates, as happens after a scale-down. A step for the
/// first few nodes would pack them separately, and a later step would move the same pods again.
///
/// A pool does not wait if its current candidates can use up its budget, because the step could not be larger.
pub fn settling_pools(cluster: &Cluster, options: &PlanOptions, pools: &[String]) -> Vec<String> {
    let mut settling: Vec<String> = pools
        .iter()
        .filter(|pool| is_settling(cluster, pool))
        .cloned()
        .collect();
    if settling.is_empty() {
        return settling;
    }

    let eligible = candidates::find(cluster, options).eligible;
    let budgets = Budgets::new(cluster, UNDERUTILIZED, options);
    settling.retain(|pool| !can_use_up_budget(cluster, &eligible, &budgets, pool));
    settling
}

/// Returns whether `consolidateAfter` ends soon for enough of the pool's nodes that are in use.
fn is_settling(cluster: &Cluster, pool: &str) -> bool {
    let in_use = || {
        nodes_of(cluster, pool).filter(|node| has_movable_pod(cluster, node) && !node.is_deleting)
    };
    let ends_soon = |node: &Node| {
        node.settles_at
            .is_some_and(|end| end.duration_since(cluster.now) <= SOON)
    };

    let settling = in_use()
        .filter(|node| node.is_settling && ends_soon(node))
        .count();
    settling > 0 && settling * ONE_IN >= in_use().count()
}

fn can_use_up_budget(
    cluster: &Cluster,
    eligible: &[Candidate],
    budgets: &Budgets,
    pool: &str,
) -> bool {
    let in_pool: Vec<_> = eligible
        .iter()
        .filter(|candidate| cluster.pool_name(candidate.pool) == pool)
        .collect();
    let Some(first) = in_pool.first() else {
        return false;
    };

    budgets
        .limits()
        .iter()
        .any(|limit| limit.covers(first.pool) && limit.left as usize <= in_pool.len())
}
