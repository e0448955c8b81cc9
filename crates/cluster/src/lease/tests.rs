use super::*;

#[test]
fn a_lease_is_taken_only_when_it_is_free_or_was_seen_unchanged_for_its_duration() {
    let seconds = Duration::from_secs;
    let table = [
        ("ours", "me", 15, 0, LeaseAction::Renew),
        ("ours, long unchanged", "me", 15, 60, LeaseAction::Renew),
        ("free", "", 15, 0, LeaseAction::Acquire),
        ("another's, fresh", "other", 15, 14, LeaseAction::Yield),
        ("another's, seen unchanged for its duration", "other", 15, 15, LeaseAction::Acquire),
    ];
    for (name, holder, duration, unchanged, expected) in table {
        let seen = Seen { holder: holder.into(), duration: seconds(duration), unchanged_for: seconds(unchanged) };
        assert_eq!(decide(&seen, "me"), expected, "{name}");
    }
}

#[test]
fn a_leader_that_cannot_renew_stops_by_itself() {
    let leadership = Leadership::default();
    assert!(!leadership.is_leader());
    let now = Instant::now();
    leadership.lead(now, Duration::from_mins(1));
    assert!(leadership.is_leader());
    leadership.lead(now, Duration::ZERO);
    assert!(!leadership.is_leader(), "the renew deadline has passed");
    leadership.lead(now, Duration::from_mins(1));
    leadership.follow();
    assert!(!leadership.is_leader());
}

#[test]
fn a_lead_that_ran_out_is_told_when_it_is_lost_and_when_it_is_taken_again() {
    let leadership = Leadership::default();
    let mut changes = leadership.changes();
    let now = Instant::now();
    leadership.lead(now, Duration::ZERO);
    assert!(changes.has_changed().unwrap() && *changes.borrow_and_update(), "taken");
    leadership.lead(now, Duration::from_mins(1));
    assert!(changes.has_changed().unwrap() && *changes.borrow_and_update(), "ran out, and taken again");
    leadership.lead(now, Duration::ZERO);
    assert!(!changes.has_changed().unwrap(), "renewed in time");
    assert!(leadership.follow() && !*changes.borrow_and_update(), "ran out");
    assert!(!leadership.follow() && !changes.has_changed().unwrap(), "already notified");
}
