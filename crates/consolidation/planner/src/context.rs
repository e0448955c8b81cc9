//! What all searches for one list of candidates share.

use std::collections::{BTreeMap, BTreeSet};

use belay_plan::PlanOptions;
use belay_scheduler::ids::{NodeId, PoolId};
use belay_scheduler::model::{Cluster, PoolKind};

use crate::balanced::{self, Totals};
use crate::budget::{BudgetQuery, Budgets, Horizon, Limit, UNDERUTILIZED};
use crate::candidate::Candidate;
use crate::room::SpareCapacity;

/// The inputs of the search, computed before any set is simulated.
///
/// A search refers to a candidate by its index in `candidates`. A *set* is a list of such indices.
pub(crate) struct PlanContext<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) options: &'a PlanOptions,
    pub(crate) candidates: &'a [Candidate],
    pub(crate) budgets: Budgets,
    /// For each candidate, the indices of the budget limits that apply to it.
    pub(crate) limits: Vec<Box<[usize]>>,
    pub(crate) balanced_totals: BTreeMap<PoolId, Totals>,
    pub(crate) spare_capacity: SpareCapacity,
}

impl<'a> PlanContext<'a> {
    /// Creates the context for removing underutilized nodes now.
    pub(crate) fn new(
        cluster: &'a Cluster,
        options: &'a PlanOptions,
        candidates: &'a [Candidate],
    ) -> Self {
        let query = BudgetQuery {
            cluster,
            options,
            reason: UNDERUTILIZED,
            horizon: Horizon::Now,
        };
        Self::for_budgets(query, candidates)
    }

    /// Creates the context for any disruption reason and horizon.
    pub(crate) fn for_budgets(query: BudgetQuery<'a>, candidates: &'a [Candidate]) -> Self {
        let cluster = query.cluster;
        let budgets = Budgets::without(query, &cluster.selection.none());

        Self {
            cluster,
            options: query.options,
            candidates,
            limits: budgets.limit_indices(cluster, candidates),
            budgets,
            balanced_totals: balanced::totals(cluster),
            spare_capacity: SpareCapacity::new(cluster, candidates),
        }
    }

    /// Returns the candidates of one pool.
    pub(crate) fn candidates_in(&self, pool: PoolId) -> Vec<usize> {
        (0..self.candidates.len())
            .filter(|candidate| self.candidates[*candidate].pool == pool)
            .collect()
    }

    /// Returns whether a candidate is in a Karpenter NodePool, and not in a node group.
    pub(crate) fn is_in_node_pool(&self, candidate: usize) -> bool {
        self.cluster.pools[self.candidates[candidate].pool].kind == PoolKind::NodePool
    }

    /// Returns the limits that apply to any of these candidates.
    pub(crate) fn limits_for(&self, set: &[usize]) -> Vec<&Limit> {
        let indices: BTreeSet<usize> = set
            .iter()
            .flat_map(|candidate| self.limits[*candidate].iter().copied())
            .collect();
        indices
            .into_iter()
            .map(|index| &self.budgets.limits()[index])
            .collect()
    }

    /// Returns the nodes of these candidates, in the same order.
    pub(crate) fn nodes(&self, set: &[usize]) -> Vec<NodeId> {
        set.iter()
            .map(|candidate| self.candidates[*candidate].node)
            .collect()
    }

    /// Returns the sorted node names of these candidates.
    pub(crate) fn names(&self, set: &[usize]) -> Vec<&'a str> {
        let mut names: Vec<&str> = set
            .iter()
            .map(|candidate| self.cluster.node_name(self.candidates[*candidate].node))
            .collect();
        names.sort_unstable();
        names
    }

    /// Returns the total hourly price of these candidates, or `None` if any price is unknown.
    pub(crate) fn price(&self, set: &[usize]) -> Option<f64> {
        set.iter()
            .map(|candidate| self.candidates[*candidate].price)
            .sum()
    }
}
