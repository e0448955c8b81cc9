//! Checks whether PodDisruptionBudgets allow an eviction (Kubernetes `pkg/registry/core/pod/storage/eviction.go`).

/// The state of a PodDisruptionBudget that affects evictions.
#[derive(Clone, Copy, Debug)]
pub struct BudgetStatus {
    /// The budget allows no disruptions.
    pub is_exhausted: bool,
    /// Pods that are not ready can be evicted even if the budget is exhausted.
    pub allows_unready_eviction: bool,
}

/// The reason that a pod cannot be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocked {
    /// The pod's only budget allows no disruptions.
    Exhausted,
    /// Several budgets select the pod. The API server rejects such evictions, regardless of what the budgets allow.
    SeveralBudgets,
}

/// Returns why a pod that these budgets select cannot be evicted, or `None` if it can be.
pub fn blocks(budgets: impl IntoIterator<Item = BudgetStatus>, is_ready: bool) -> Option<Blocked> {
    let mut budgets = budgets.into_iter();
    let budget = budgets.next()?;
    if budgets.next().is_some() {
        return Some(Blocked::SeveralBudgets);
    }
    (budget.is_exhausted && (is_ready || !budget.allows_unready_eviction)).then_some(Blocked::Exhausted)
}

#[cfg(test)]
mod tests;
