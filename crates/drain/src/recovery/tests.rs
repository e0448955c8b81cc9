use std::time::Duration;

use super::State;

#[test]
fn wait_ends_only_for_a_reason() {
    let table = [
        ("recovered", State::Recovered, (false, true, false), true),
        (
            "slow start despite an accepted finding",
            State::Starting,
            (true, false, true),
            false,
        ),
        (
            "unexpectedly Pending",
            State::Stuck,
            (false, false, true),
            false,
        ),
        (
            "pinned to a node that remains cordoned",
            State::Stuck,
            (true, false, false),
            true,
        ),
        (
            "pinned to a node that has just returned",
            State::Stuck,
            (true, true, false),
            false,
        ),
        (
            "accepted and still Pending",
            State::Stuck,
            (true, true, true),
            true,
        ),
        (
            "an operator can still create the pod",
            State::Unknown,
            (false, false, false),
            false,
        ),
        (
            "an operator does not create the pod",
            State::Unknown,
            (false, false, true),
            true,
        ),
    ];
    for (name, state, (may_fail, returns_nodes, has_waited), expected) in table {
        assert_eq!(
            state.is_final(may_fail, returns_nodes, has_waited),
            expected,
            "{name}"
        );
    }
}

#[test]
fn only_a_replacement_that_starts_normally_lets_other_nodes_start() {
    let table = [
        ("starting", State::Starting, Some(20), false),
        ("starting for too long", State::Starting, Some(301), true),
        ("crashing while its node drains", State::Broken, None, true),
        ("pinned to a node in maintenance", State::Stuck, None, false),
        (
            "Pending after its node has returned",
            State::Stuck,
            Some(0),
            true,
        ),
    ];
    for (name, state, waited, expected) in table {
        assert_eq!(
            state.is_failing(waited.map(Duration::from_secs)),
            expected,
            "{name}"
        );
    }
}
