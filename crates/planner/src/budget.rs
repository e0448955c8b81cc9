//! The limits on the nodes that a plan removes: NodePool disruption budgets, zone budgets and minimum sizes.

use std::collections::BTreeMap;

use belay_plan_types::PlanOptions;
use belay_simulate::ids::PoolId;
use belay_simulate::model::Cluster;
use belay_simulate::names::Name;
use belay_simulate::node_budget::{self, Count, PoolBudgets};
pub(crate) use belay_simulate::node_budget::{EMPTY, Horizon, Limit, UNDERUTILIZED};
use belay_simulate::node_set::NodeSet;
use jiff::Timestamp;

use super::execute_pools::{has_execute_budget, is_execute_budget};
use crate::candidate::Candidate;

/// The limits of all pools and zones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Budgets(Vec<Limit>);

/// The budgets that are evaluated.
#[derive(Clone, Copy)]
pub(crate) struct BudgetQuery<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) options: &'a PlanOptions,
    /// The disruption reason.
    pub(crate) reason: &'static str,
    pub(crate) horizon: Horizon,
}

impl Budgets {
    /// Computes the current limits for this disruption reason.
    pub(crate) fn new(cluster: &Cluster, reason: &'static str, options: &PlanOptions) -> Self {
        Self::without(
            BudgetQuery {
                cluster,
                options,
                reason,
                horizon: Horizon::Now,
            },
            &cluster.selection.none(),
        )
    }

    /// Computes the limits after the `removed` nodes are gone. The limits have the same indices for any such set.
    pub(crate) fn without(query: BudgetQuery<'_>, removed: &NodeSet) -> Self {
        let BudgetQuery {
            cluster,
            options,
            horizon,
            ..
        } = query;
        let mut pool_counts: BTreeMap<PoolId, Count> = BTreeMap::new();
        let mut zone_counts: BTreeMap<(PoolId, Name), Count> = BTreeMap::new();
        for (node_id, node) in cluster.nodes.iter_enumerated() {
            let Some(pool) = node_budget::counting_pool(cluster, node) else {
                continue;
            };
            let zone = node.zone.filter(|_| !options.zone_budgets.is_empty());
            let counts = [
                Some(pool_counts.entry(pool).or_default()),
                zone.map(|zone| zone_counts.entry((pool, zone)).or_default()),
            ];
            for count in counts
                .into_iter()
                .flatten()
                .filter(|_| !removed.contains(node_id))
            {
                count.add(cluster, node_id, horizon);
            }
        }
        let mut limits = Vec::new();
        for (pool_id, pool) in cluster.pools.iter_enumerated() {
            limits.extend(node_pool_limit(
                query,
                pool_id,
                &pool_counts.remove(&pool_id).unwrap_or_default(),
            ));
            for budget in options
                .zone_budgets
                .iter()
                .filter(|budget| budget.node_pool == cluster.text(pool.name))
            {
                let pool_zones = zone_counts.iter().filter(|((pool, _), _)| *pool == pool_id);
                for ((_, zone), count) in pool_zones {
                    let name = cluster.text(*zone);
                    if budget.zone.as_ref().is_none_or(|zone| zone == name) {
                        let limit =
                            Limit::new(pool_id, &budget.nodes, count, &format!(" in {name}"));
                        limits.push(limit.in_zone(*zone));
                    }
                }
            }
        }
        for (index, size) in cluster.min_sizes.iter().enumerate() {
            let remaining = size
                .nodes
                .iter()
                .filter(|node| !removed.contains(**node) && !cluster.nodes[**node].is_deleting);
            limits.extend(Limit::for_min_size(cluster, index, remaining.count()));
        }
        Self(limits)
    }

    /// Returns, for each candidate, the indices of the limits that apply to it.
    pub(crate) fn limit_indices(
        &self,
        cluster: &Cluster,
        candidates: &[Candidate],
    ) -> Vec<Box<[usize]>> {
        let limits_of = |candidate: &Candidate| {
            let applies = |(_, limit): &(usize, &Limit)| {
                limit.applies_to(cluster, candidate.pool, candidate.node)
            };
            self.0
                .iter()
                .enumerate()
                .filter(applies)
                .map(|(index, _)| index)
                .collect()
        };
        candidates.iter().map(limits_of).collect()
    }

    pub(crate) fn limits(&self) -> &[Limit] {
        &self.0
    }
}

/// Returns a NodePool's budgets, and whether it is in Execute mode. In that mode, the budget that disables Karpenter's
/// consolidation is ignored.
fn budgets_of(query: BudgetQuery<'_>, pool: PoolId) -> Option<(PoolBudgets<'_>, bool)> {
    let is_listed = query
        .options
        .execute_node_pools
        .iter()
        .any(|name| name == query.cluster.pool_name(pool));
    let is_execute_mode = query.reason == UNDERUTILIZED
        && is_listed
        && has_execute_budget(&query.cluster.pools[pool]);
    let mut budgets = PoolBudgets::new(query.cluster, pool)?;
    // Only one such budget hands the pool to Belay. A second one is a change freeze.
    let mut is_pending = is_execute_mode;
    budgets.retain(|budget| !(is_execute_budget(budget) && std::mem::take(&mut is_pending)));
    Some((budgets, is_execute_mode))
}

/// Returns when a NodePool's next budget starts, if all of its budgets have a schedule and none is active.
pub(super) fn next_start_if_inactive(query: BudgetQuery<'_>, pool: PoolId) -> Option<Timestamp> {
    let (budgets, is_execute_mode) = budgets_of(query, pool)?;
    budgets.next_start().filter(|_| !is_execute_mode)
}

/// Returns the limit of a NodePool. A NodePool in Execute mode has Karpenter's default limit if no budget is active.
fn node_pool_limit(query: BudgetQuery<'_>, pool: PoolId, count: &Count) -> Option<Limit> {
    let (budgets, is_execute_mode) = budgets_of(query, pool)?;
    let strictest = budgets.limit(query.reason, query.horizon, count);
    strictest.or_else(|| is_execute_mode.then(|| Limit::new(pool, node_budget::DEFAULT, count, "")))
}
