use super::State;

#[test]
fn next_drain_starts_only_for_a_reason() {
    let table = [
        ("recovered", State::Recovered, (false, true, false), true),
        ("slow start despite an accepted finding", State::Starting, (true, false, true), false),
        ("unexpectedly Pending", State::Stuck, (false, false, true), false),
        ("pinned to a node that remains cordoned", State::Stuck, (true, false, false), true),
        ("pinned to a node that has just returned", State::Stuck, (true, true, false), false),
        ("accepted and still Pending", State::Stuck, (true, true, true), true),
        ("an operator can still create the pod", State::Unknown, (false, false, false), false),
        ("an operator does not create the pod", State::Unknown, (false, false, true), true),
    ];
    for (name, state, (may_fail, returns_nodes, has_waited), expected) in table {
        assert_eq!(state.is_final(may_fail, returns_nodes, has_waited), expected, "{name}");
    }
}
