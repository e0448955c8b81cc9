//! PodDisruptionBudgets, the pods that they select, and why some allow no eviction.

use belay_kube_rules::operators::Operator;
use belay_kube_rules::pod_disruption_budget::BudgetStatus;

use crate::names::Name;

#[derive(Debug)]
pub struct PodBudget {
    pub name: Name,
    pub has_empty_selector: bool,
    pub disruptions_allowed: i32,
    pub status: BudgetStatus,
    /// The budget allows no eviction, even if all its pods are healthy.
    pub(crate) never_allows_disruption: bool,
    /// The operator that opens the budget during a drain, and reverts changes to it.
    pub operator: Option<Operator>,
    /// Set if the budget is exhausted and selects a pod.
    pub cause: Option<BudgetCause>,
}

/// Why a PodDisruptionBudget allows no eviction.
#[derive(Clone, Debug)]
pub struct BudgetCause {
    /// A clause about the budget, such as `it has maxUnavailable: 0 and selects 2 pods`.
    pub because: String,
    pub fix: String,
}

/// The table of which budgets select which pods. It is computed once, because pods of one shape have the same labels.
#[derive(Debug, Default)]
pub struct PodBudgets {
    /// Sorted by namespace and name.
    pub(crate) all: Vec<PodBudget>,
    /// For each shape, ascending indexes into `all`.
    pub(crate) by_shape: Vec<Box<[usize]>>,
}

impl PodBudgets {
    /// Returns the budgets that select the pods of a shape, sorted by name.
    pub fn selecting(&self, shape: u32) -> impl Iterator<Item = &PodBudget> {
        self.by_shape[shape as usize]
            .iter()
            .map(|index| &self.all[*index])
    }
}
