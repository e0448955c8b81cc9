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
