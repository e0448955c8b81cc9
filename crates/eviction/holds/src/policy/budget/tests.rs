use BudgetEffect::{Forbids, KeepsLastPod, NeedsExtraPod};
use BudgetLimit::{MaxUnavailable, MinAvailable};
use IntOrPercent::{Int, Percent};

use super::*;

#[test]
fn effect_depends_on_the_limit_and_on_the_pods_of_other_workloads() {
    // The limit, the workload's replicas, and the budget's expected pods.
    let table = [
        (MaxUnavailable(Int(0)), 1, 1, Forbids),
        (MaxUnavailable(Percent(0)), 3, 3, Forbids),
        (MaxUnavailable(Int(1)), 1, 1, BudgetEffect::None),
        (MaxUnavailable(Percent(10)), 1, 1, BudgetEffect::None),
        (MaxUnavailable(Int(1)), 2, 2, KeepsLastPod),
        (MaxUnavailable(Int(1)), 2, 0, KeepsLastPod),
        (MaxUnavailable(Int(1)), 1, 5, BudgetEffect::None),
        (MinAvailable(Int(0)), 1, 1, BudgetEffect::None),
        (MinAvailable(Int(1)), 1, 1, NeedsExtraPod),
        (MinAvailable(Int(3)), 3, 6, BudgetEffect::None),
        (MinAvailable(Percent(100)), 3, 3, NeedsExtraPod),
        (MinAvailable(Int(1)), 3, 3, KeepsLastPod),
        (MinAvailable(Int(1)), 3, 6, BudgetEffect::None),
    ];
    for (limit, replicas, expected_pods, expected) in table {
        let budget = Budget {
            limit,
            expected_pods,
        };
        assert_eq!(
            BudgetEffect::of(&[budget], replicas, replicas),
            expected,
            "{budget:?}, {replicas} replicas"
        );
    }
}

#[test]
fn pod_with_several_budgets_is_left_to_the_api_server() {
    let budget = |limit| Budget {
        limit,
        expected_pods: 1,
    };
    let open = budget(MaxUnavailable(Int(1)));

    assert_eq!(BudgetEffect::of(&[open, open], 1, 1), KeepsLastPod);
    assert_eq!(
        BudgetEffect::of(&[open, budget(MaxUnavailable(Int(0)))], 1, 1),
        Forbids
    );
}

#[test]
fn additional_pod_of_a_handover_does_not_change_the_effect() {
    let budget = Budget {
        limit: MinAvailable(Int(3)),
        expected_pods: 4,
    };
    assert_eq!(BudgetEffect::of(&[budget], 3, 4), NeedsExtraPod);
}
