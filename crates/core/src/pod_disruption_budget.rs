//! Whether PodDisruptionBudgets let a pod be evicted (`pkg/registry/core/pod/storage/eviction.go` of Kubernetes).

/// What a budget says of the pods that it selects.
#[derive(Clone, Copy, Debug)]
pub struct BudgetStatus {
    /// It allows no disruption.
    pub is_exhausted: bool,
    /// Pods that are not ready may go all the same.
    pub lets_unready_go: bool,
}

/// Why a pod cannot be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocked {
    /// Its one budget allows no disruption.
    Exhausted,
    /// It has several, which no eviction can have, whatever they allow.
    SeveralBudgets,
}

/// Why a pod that these budgets select cannot be evicted; absent where it can.
pub fn blocks(budgets: impl IntoIterator<Item = BudgetStatus>, is_ready: bool) -> Option<Blocked> {
    let mut budgets = budgets.into_iter();
    let only = budgets.next()?;
    if budgets.next().is_some() {
        return Some(Blocked::SeveralBudgets);
    }
    (only.is_exhausted && (is_ready || !only.lets_unready_go)).then_some(Blocked::Exhausted)
}

#[cfg(test)]
mod tests;
