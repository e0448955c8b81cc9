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
mod tests {
    use super::*;

    #[test]
    fn an_exhausted_budget_blocks_and_so_do_any_two() {
        let open = BudgetStatus { is_exhausted: false, lets_unready_go: false };
        let exhausted = BudgetStatus { is_exhausted: true, ..open };
        let lenient = BudgetStatus { lets_unready_go: true, ..exhausted };
        let table: [(&[BudgetStatus], _, _); 6] = [
            (&[], true, None),
            (&[open], true, None),
            (&[exhausted], false, Some(Blocked::Exhausted)),
            (&[lenient], true, Some(Blocked::Exhausted)),
            (&[lenient], false, None),
            (&[open, open], false, Some(Blocked::SeveralBudgets)),
        ];
        for (budgets, is_ready, expected) in table {
            assert_eq!(blocks(budgets.iter().copied(), is_ready), expected, "{budgets:?}, ready: {is_ready}");
        }
    }
}
