//! What all searches for one list of candidates share.

use std::collections::{BTreeMap, BTreeSet};

use belay_plan_types::PlanOptions;
use belay_simulate::ids::PoolId;
use belay_simulate::model::Cluster;

use crate::balanced::{self, Totals};
use crate::budget::{BudgetQuery, Budgets, Horizon, Limit, UNDERUTILIZED};
use crate::candidate::Candidate;
use crate::room::SpareCapacity;

/// The inputs of the search, computed before any set is simulated.
pub(crate) struct PlanContext<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) options: &'a PlanOptions,
    pub(crate) candidates: &'a [Candidate],
    pub(crate) budgets: Budgets,
    /// For each candidate, the indices of the budget limits that apply to it.
    pub(crate) limits: Vec<Box<[usize]>>,
    pub(crate) totals: BTreeMap<PoolId, Totals>,
    pub(crate) room: SpareCapacity,
}

impl<'a> PlanContext<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        options: &'a PlanOptions,
        candidates: &'a [Candidate],
    ) -> Self {
        Self::for_budgets(
            BudgetQuery {
                cluster,
                options,
                reason: UNDERUTILIZED,
                horizon: Horizon::Now,
            },
            candidates,
        )
    }

    pub(crate) fn for_budgets(query: BudgetQuery<'a>, candidates: &'a [Candidate]) -> Self {
        let BudgetQuery {
            cluster, options, ..
        } = query;
        let budgets = Budgets::without(query, &cluster.selection.none());
        let limits = budgets.limit_indices(cluster, candidates);
        let totals = balanced::totals(cluster);
        let room = SpareCapacity::new(cluster, candidates);
        Self {
            cluster,
            options,
            candidates,
            budgets,
            limits,
            totals,
            room,
        }
    }

    /// Returns the limits that apply to any of these candidates.
    pub(crate) fn limits_for(&self, set: &[usize]) -> Vec<&Limit> {
        let indices: BTreeSet<usize> = set
            .iter()
            .flat_map(|one| self.limits[*one].iter().copied())
            .collect();
        indices
            .into_iter()
            .map(|index| &self.budgets.limits()[index])
            .collect()
    }

    /// Returns the sorted node names of these candidates.
    pub(crate) fn names(&self, set: &[usize]) -> Vec<&'a str> {
        let mut names: Vec<&str> = set
            .iter()
            .map(|one| self.cluster.node_name(self.candidates[*one].node))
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
