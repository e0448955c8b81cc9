//! Keeps Execute mode from moving the same pods repeatedly while the load changes.

use std::collections::BTreeMap;

use belay_plan_types::PlanOptions;
use belay_simulate::model::{Cluster, Node};
use jiff::SignedDuration;

use crate::blockers::candidates;
use crate::budget::{Budgets, UNDERUTILIZED};
use crate::candidate::Candidate;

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

/// Returns the nodes of a pool, each with the number of its movable pods.
fn nodes_of<'a>(cluster: &'a Cluster, pool: &'a str) -> impl Iterator<Item = (&'a Node, usize)> {
    let nodes = cluster
        .nodes
        .iter()
        .filter(move |node| node.pool.is_some_and(|id| cluster.pool_name(id) == pool));
    nodes.map(|node| {
        (
            node,
            node.pods
                .iter()
                .filter(|pod| cluster.pods[**pod].is_movable)
                .count(),
        )
    })
}

/// Returns the number of movable pods and the known hourly cost of the nodes that remain in a pool.
pub fn pool_load(cluster: &Cluster, pool: &str) -> (usize, f64) {
    let nodes = nodes_of(cluster, pool).filter(|(node, _)| !node.is_deleting);
    nodes.fold((0, 0.0), |(count, cost), (node, pods)| {
        (count + pods, cost + node.price.unwrap_or_default())
    })
}

/// Returns the hourly savings that justify evicting one pod of these pools.
pub(super) fn move_cost(
    cluster: &Cluster,
    pools: &[String],
    recent_evictions: &BTreeMap<String, usize>,
) -> f64 {
    let nodes = pools.iter().flat_map(|pool| nodes_of(cluster, pool));
    let (cost, pod_count) = (nodes.filter_map(|(node, pods)| Some((node.price?, pods))))
        .fold((0.0, 0), |(cost, count), (price, pods)| {
            (cost + price, count + pods)
        });
    let pod_count = pod_count.max(1) as f64;
    let evicted = pools
        .iter()
        .filter_map(|pool| recent_evictions.get(pool))
        .sum::<usize>() as f64;
    let growth = (evicted / pod_count / EVICTED_SHARE_FOR_MAX).min(1.0);
    (MIN_MOVE_COST_SHARE + growth * (MAX_MOVE_COST_SHARE - MIN_MOVE_COST_SHARE)) * cost / pod_count
}

/// Returns the pools in which many nodes are about to become candidates, as happens after a scale-down. A step for the
/// first few nodes would pack them separately, and a later step would move the same pods again.
///
/// A pool does not wait if its current candidates can use up its budget, because the step could not be larger.
pub fn settling_pools(cluster: &Cluster, options: &PlanOptions, pools: &[String]) -> Vec<String> {
    let is_settling = |pool: &&String| {
        let in_use =
            || nodes_of(cluster, pool).filter(|(node, pods)| *pods > 0 && !node.is_deleting);
        let ends_soon = |node: &Node| {
            node.settles_at
                .is_some_and(|end| end.duration_since(cluster.now) <= SOON)
        };
        let settling = in_use()
            .filter(|(node, _)| node.is_settling && ends_soon(node))
            .count();
        settling > 0 && settling * ONE_IN >= in_use().count()
    };
    let mut settling: Vec<String> = pools.iter().filter(is_settling).cloned().collect();
    if !settling.is_empty() {
        let eligible = candidates::find(cluster, options).eligible;
        let budgets = Budgets::new(cluster, UNDERUTILIZED, options);
        settling.retain(|pool| !can_use_up_budget(cluster, &eligible, &budgets, pool));
    }
    settling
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
