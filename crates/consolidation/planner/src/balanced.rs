//! `consolidationPolicy: Balanced`: nodes are removed only if the savings outweigh the disruption
//! (Karpenter, `pkg/controllers/disruption/balanced.go`).

use std::collections::BTreeMap;

use belay_scheduler::ids::PoolId;
use belay_scheduler::model::{Cluster, Node, Policy};

use crate::candidate::Candidate;

/// The minimum ratio of the share of a pool's cost that is saved to the share of its disruption cost that is incurred.
/// Karpenter defines it as `1 / BalancedK`, where `BalancedK` is 2.
const THRESHOLD: f64 = 0.5;

/// The hourly price and the disruption cost of all nodes in a pool.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    cost: f64,
    disruption: f64,
}

/// Returns the totals of each pool with the `Balanced` policy.
pub(crate) fn totals(cluster: &Cluster) -> BTreeMap<PoolId, Totals> {
    let mut totals: BTreeMap<PoolId, Totals> = BTreeMap::new();
    for node in cluster.nodes.iter().filter(|node| node.has_node_object) {
        if let Some(pool) = node.pool
            && cluster.pools[pool].policy() == Policy::Balanced
        {
            let pool_totals = totals.entry(pool).or_default();
            pool_totals.cost += node.price.unwrap_or(0.0);
            pool_totals.disruption += disruption(cluster, node);
        }
    }
    totals
}

/// Returns the node's disruption cost. If the node cannot be disrupted, all pods except DaemonSet pods count, even
/// those that would not move.
fn disruption(cluster: &Cluster, node: &Node) -> f64 {
    let pods = || node.pods.iter().map(|pod| &cluster.pods[*pod]);
    let is_disruptable = node.is_managed
        && node.is_initialized
        && !node.is_deleting
        && node.nominated_for.is_none()
        && node.blocking_annotation.is_none()
        && !pods().any(|pod| pod.do_not_disrupt.is_some() || pod.blocked_by.is_some());
    if is_disruptable {
        return cluster.disruption_cost(node);
    }

    let pod_costs: f64 = pods()
        .filter(|pod| !pod.is_daemon())
        .map(|pod| pod.cost.max(0.0))
        .sum();
    1.0 + pod_costs
}

/// Returns whether the savings justify the disruption in every `Balanced` pool of the set.
pub(crate) fn approves<'a>(
    totals: &BTreeMap<PoolId, Totals>,
    set: impl Iterator<Item = &'a Candidate>,
    savings: f64,
) -> bool {
    let mut pools: BTreeMap<PoolId, Vec<&Candidate>> = BTreeMap::new();
    for candidate in set {
        pools.entry(candidate.pool).or_default().push(candidate);
    }
    let total_price: f64 = pools.values().map(|members| known_price(members)).sum();

    for (pool, members) in &pools {
        let Some(pool_totals) = totals.get(pool) else {
            continue;
        };

        // Savings are split among the pools in proportion to the price of their nodes in the set.
        let share = if total_price > 0.0 && pools.len() > 1 {
            known_price(members) / total_price
        } else {
            1.0
        };
        let disruption = members.iter().map(|candidate| candidate.disruption).sum();
        if !pool_totals.approve(savings * share, disruption) {
            return false;
        }
    }
    true
}

fn known_price(candidates: &[&Candidate]) -> f64 {
    candidates
        .iter()
        .map(|candidate| candidate.price.unwrap_or(0.0))
        .sum()
}

/// Returns whether the candidate's pool would approve its removal in the best case, with no replacement.
pub(crate) fn could_approve(totals: &BTreeMap<PoolId, Totals>, candidate: &Candidate) -> bool {
    match totals.get(&candidate.pool) {
        Some(totals) if totals.cost > 0.0 => {
            totals.approve(candidate.price.unwrap_or(0.0), candidate.disruption)
        }
        _ => true,
    }
}

impl Totals {
    fn approve(self, savings: f64, disruption: f64) -> bool {
        if self.cost <= 0.0 || self.disruption <= 0.0 || savings <= 0.0 {
            return false;
        }

        let saved_share = savings / self.cost;
        let disrupted_share = disruption / self.disruption;
        disrupted_share == 0.0 || saved_share / disrupted_share >= THRESHOLD
    }
}
