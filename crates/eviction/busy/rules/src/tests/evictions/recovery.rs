//! Tests for the deadlines of a recovery rule's holds.

use super::*;
use crate::members::Condition::Ready;
use crate::tests::recovery::stateful_set;

fn with_members(case: Case, are_available: bool) -> Case {
    let others: &[_] = if are_available {
        &[(1, Ready, 500), (2, Ready, 500)]
    } else {
        &[]
    };
    case.with(|case| case.scene.members = stateful_set(others).members)
}

#[test]
fn flapping_member_does_not_extend_the_deadline() {
    for has_controller in [false, true] {
        let mut case = Case::live(stateful_set(&[]));
        for _ in 0..5 {
            assert_eq!(case.held().deadline, after(100));
            for (expected, recovers) in [("hold PodBusy", true), ("pass", false)] {
                assert_eq!(case.request_eviction(true), expected);
                if has_controller {
                    case.scene.settle();
                }
                case = with_members(case.after(10), recovers);
            }
            // The next request reaches another replica.
            case.memory = None;
        }
        assert_eq!(case.request_eviction(true), "allow DeadlinePassed");
    }
}

#[test]
fn new_hold_gets_a_new_deadline() {
    let mut case = Case::live(stateful_set(&[]));
    for start in [0, 150, 300] {
        assert_eq!(case.held().deadline, after(start + 100));
        case.request_eviction(true);
        for seconds in [90, 60, 0] {
            case = with_members(case.after(seconds), true);
            case.scene.settle();
        }
        assert!(case.scene.holds.is_empty());
        case = with_members(case, false);
    }
}

#[test]
fn unready_pod_is_not_held_if_its_state_is_unknown() {
    let mut case = Case {
        read: FAILED,
        ..Case::cached(stateful_set(&[]))
    };
    assert_eq!(case.request_eviction(false), "hold PodStateUnknown");
    case.scene.pod.ready_since = None;
    assert_eq!(case.step(), Step::Pass(PassReason::Recovered));
}
