use super::*;

#[test]
fn exhausted_or_multiple_budgets_block_eviction() {
    let open = BudgetStatus { is_exhausted: false, allows_unready_eviction: false };
    let exhausted = BudgetStatus { is_exhausted: true, ..open };
    let lenient = BudgetStatus { allows_unready_eviction: true, ..exhausted };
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
