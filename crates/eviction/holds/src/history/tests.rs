use super::*;
use crate::testing::{OLD, VICTIM, hold};
use belay_testing::{START, after};

#[test]
fn hold_is_archived_after_an_hour_unless_it_expires_first_or_its_pod_exists() {
    let mut hold = hold(VICTIM, OLD);
    hold.status.completed_at = Some(START);
    let archive = Action::ArchiveHold {
        hold: hold.object(),
        completed_at: START,
    };
    let delete = Action::DeleteHold {
        hold: hold.object(),
    };

    let table = [
        (false, 7200, (after(3600), archive)),
        (false, 60, (after(60), delete.clone())),
        (true, 7200, (after(7200), delete)),
    ];
    for (pod_exists, ttl, expected) in table {
        assert_eq!(
            next_write(&hold, pod_exists, SignedDuration::from_secs(ttl)),
            expected
        );
    }
}

#[test]
fn selector_matches_the_holds_that_completed_before_the_ttl() {
    let now = Timestamp::constant(10_000, 0);
    assert_eq!(
        expired_selector(SignedDuration::from_secs(3000), now),
        "belay.dev/archived<7000"
    );
    assert_eq!(
        expired_selector(SignedDuration::MAX, now),
        "belay.dev/archived<0"
    );
}
