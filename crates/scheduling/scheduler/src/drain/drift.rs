//! Evaluates the NodePool disruption budgets and the node annotation that limit Karpenter's replacement of drifted nodes.

use std::collections::BTreeMap;

use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;

use super::index::NodeIndex;
use super::model::DrainModel;
use crate::ids::PoolId;
use crate::model::PoolKind;
use crate::node_budget::{Count, DRIFTED, Horizon, PoolBudgets, counting_pool};

/// A NodePool in which Karpenter cannot start to replace nodes now, or may be unable to.
#[derive(Clone, Debug)]
pub struct ClosedPool {
    pub name: String,
    /// The pool's targets, except those that are already being removed.
    pub nodes: Vec<NodeIndex>,
    pub closure: Closure,
}

/// Why a NodePool's budgets allow no replacement. `because` describes the strictest budget and the nodes that use it.
#[derive(Clone, Debug)]
pub enum Closure {
    /// The NodePool is not in the input.
    Unknown,
    /// A schedule ends, or the nodes that use the budget are about to be removed.
    Temporary { because: String },
    /// Waiting does not help, unless unhealthy nodes use the budget and they recover.
    Lasting {
        because: String,
        fix: Option<String>,
        is_used_by_nodes: bool,
    },
}

impl DrainModel {
    /// Returns whether the node's own `do-not-disrupt` annotation stops Karpenter from replacing it. Unlike a pod's
    /// annotation, it applies even with a `terminationGracePeriod` (`pkg/controllers/state/statenode.go`,
    /// `ValidateNodeDisruptable`).
    pub fn is_do_not_disrupt(&self, node: NodeIndex) -> bool {
        let node = &self.cluster.nodes[node.id()];
        node.blocking_annotation == Some(DO_NOT_DISRUPT) && !node.is_deleting
    }

    /// Returns the NodePools of the targets whose budgets allow no disruption for the reason `Drifted` now, or that are
    /// not in the input. They are sorted by name.
    pub fn closed_pools(&self) -> Vec<ClosedPool> {
        let mut closed = Vec::new();
        for (pool, nodes) in self.targets_by_pool() {
            if let Some(closure) = self.closure(pool) {
                closed.push(ClosedPool {
                    name: self.cluster.pool_name(pool).to_owned(),
                    nodes,
                    closure,
                });
            }
        }
        closed
    }

    /// Returns the highest number of targets in one NodePool that its budgets eventually allow Karpenter to replace
    /// concurrently. Ignores NodePools that are not in the input.
    pub fn concurrent_drifts(&self) -> u32 {
        let mut most = 0;
        for (pool, nodes) in self.targets_by_pool() {
            let Some(budgets) = PoolBudgets::new(&self.cluster, pool) else {
                continue;
            };

            let target_count = nodes.len() as u32;
            let count = self.count(pool, Horizon::Eventually);
            let allowed = match budgets.limit(DRIFTED, Horizon::Eventually, &count) {
                Some(limit) => target_count.min(limit.left),
                None => target_count,
            };
            most = most.max(allowed);
        }
        most
    }

    /// Returns the targets of each NodePool, except those that are already being removed.
    fn targets_by_pool(&self) -> BTreeMap<PoolId, Vec<NodeIndex>> {
        let cluster = &self.cluster;
        let mut by_pool: BTreeMap<PoolId, Vec<NodeIndex>> = BTreeMap::new();
        for target in self.targets() {
            let node = &cluster.nodes[target.id()];
            if let Some(pool) = node.pool
                && cluster.pools[pool].kind == PoolKind::NodePool
                && !node.is_deleting
            {
                by_pool.entry(pool).or_default().push(*target);
            }
        }
        by_pool
    }

    fn count(&self, pool: PoolId, horizon: Horizon) -> Count {
        let cluster = &self.cluster;
        let mut count = Count::default();
        for (id, node) in cluster.nodes.iter_enumerated() {
            // The model shows surge nodes and starting nodes as initialized.
            let exists = !self.initial.surge_nodes.contains(id) && !node.is_predicted;
            if exists && counting_pool(cluster, node) == Some(pool) {
                count.add(cluster, id, horizon);
            }
        }
        count
    }

    /// Returns `None` if the pool's budgets allow a replacement now.
    fn closure(&self, pool: PoolId) -> Option<Closure> {
        let cluster = &self.cluster;
        let Some(budgets) = PoolBudgets::new(cluster, pool) else {
            return Some(Closure::Unknown);
        };

        let exhausted = |horizon| {
            budgets
                .limit(DRIFTED, horizon, &self.count(pool, horizon))
                .filter(|limit| limit.left == 0)
        };
        let now = exhausted(Horizon::Now)?;

        Some(match exhausted(Horizon::Eventually) {
            None => Closure::Temporary {
                because: now.because(cluster),
            },
            Some(limit) => Closure::Lasting {
                because: limit.because(cluster),
                fix: limit.fix(cluster),
                is_used_by_nodes: limit.allowed() > 0,
            },
        })
    }
}
