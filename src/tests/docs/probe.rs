//! The part about the self-probe against what there is: results, reasons, Events, bounds.

use std::iter::successors;

use belay_decide::probe::{ANNOTATION, CANARY_ENTRY, EVICTION_ENTRY, NotReachedReason, POD, Verdict};

use super::busy::words;
use super::{OPERATIONS_PAGE, assert_documented};

/// All of them: each arm gives the next one.
fn misses() -> Vec<NotReachedReason> {
    let all = successors(Some(NotReachedReason::NoConfiguration), |last| match last {
        NotReachedReason::NoConfiguration => Some(NotReachedReason::NoEvictionEntry),
        NotReachedReason::NoEvictionEntry => Some(NotReachedReason::NoCanaryEntry),
        NotReachedReason::NoCanaryEntry => {
            Some(NotReachedReason::LeadsElsewhere { to: String::new(), expected: String::new() })
        }
        NotReachedReason::LeadsElsewhere { .. } => Some(NotReachedReason::NoAuthority),
        NotReachedReason::NoAuthority => Some(NotReachedReason::OtherAuthority),
        NotReachedReason::OtherAuthority => Some(NotReachedReason::Silent),
        NotReachedReason::Silent => Some(NotReachedReason::Unserved { warning: String::new() }),
        NotReachedReason::Unserved { .. } => None,
    });
    all.collect()
}

fn verdicts() -> Vec<Verdict> {
    let all = successors(Some(Verdict::Reached { replica: String::new() }), |last| match last {
        Verdict::Reached { .. } => Some(Verdict::NotReached(NotReachedReason::Silent)),
        Verdict::NotReached(_) => Some(Verdict::Refused { message: String::new() }),
        Verdict::Refused { .. } => Some(Verdict::Unreachable { message: String::new() }),
        Verdict::Unreachable { .. } => None,
    });
    all.collect()
}

#[test]
fn every_finding_of_a_probe_and_its_reason_is_explained() {
    assert_documented(OPERATIONS_PAGE, verdicts().iter().map(Verdict::result));
    assert_documented(OPERATIONS_PAGE, misses().iter().map(NotReachedReason::reason));
    assert_documented(OPERATIONS_PAGE, [ANNOTATION, CANARY_ENTRY, EVICTION_ENTRY, POD]);
}

#[test]
fn every_event_of_the_probe_is_explained() {
    let mut words = words("crates/controllers/src/probe.rs");
    assert!(words.remove("Probe"), "the action, which is no reason");
    assert_eq!(words.len(), 2, "{words:?}");
    assert_documented(OPERATIONS_PAGE, words.iter().map(String::as_str));
}
