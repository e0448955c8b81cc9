use super::*;

#[test]
fn lease_is_acquired_only_if_free_or_expired() {
    let seconds = Duration::from_secs;
    let table = [
        ("ours", "me", 15, 0, LeaseAction::Renew),
        ("ours, long unchanged", "me", 15, 60, LeaseAction::Renew),
        ("free", "", 15, 0, LeaseAction::Acquire),
        ("another's, fresh", "other", 15, 14, LeaseAction::Yield),
        ("another's, seen unchanged for its duration", "other", 15, 15, LeaseAction::Acquire),
    ];
    for (name, holder, duration, unchanged, expected) in table {
        let seen =
            ObservedLease { holder: holder.into(), duration: seconds(duration), unchanged_for: seconds(unchanged) };
        assert_eq!(decide(&seen, "me"), expected, "{name}");
    }
}

#[test]
fn leadership_ends_at_renew_deadline() {
    let leadership = Leadership::default();
    assert!(!leadership.is_leader());
    let now = Instant::now();
    leadership.extend(now, Duration::from_mins(1));
    assert!(leadership.is_leader());
    leadership.extend(now, Duration::ZERO);
    assert!(!leadership.is_leader(), "the renew deadline has passed");
    leadership.extend(now, Duration::from_mins(1));
    leadership.step_down();
    assert!(!leadership.is_leader());
}

#[test]
fn lapsed_leadership_notifies_on_loss_and_reacquisition() {
    let leadership = Leadership::default();
    let mut changes = leadership.changes();
    let now = Instant::now();
    leadership.extend(now, Duration::ZERO);
    assert!(changes.has_changed().unwrap() && *changes.borrow_and_update(), "taken");
    leadership.extend(now, Duration::from_mins(1));
    assert!(changes.has_changed().unwrap() && *changes.borrow_and_update(), "ran out, and taken again");
    leadership.extend(now, Duration::ZERO);
    assert!(!changes.has_changed().unwrap(), "renewed in time");
    assert!(leadership.step_down() && !*changes.borrow_and_update(), "ran out");
    assert!(!leadership.step_down() && !changes.has_changed().unwrap(), "already notified");
}
