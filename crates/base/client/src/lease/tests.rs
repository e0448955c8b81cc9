use super::*;

#[test]
fn lease_is_acquired_only_if_free_or_expired() {
    let seconds = Duration::from_secs;
    let table = [
        (
            "this process holds the Lease",
            "me",
            15,
            0,
            LeaseAction::Renew,
        ),
        (
            "this process holds an expired Lease",
            "me",
            15,
            60,
            LeaseAction::Renew,
        ),
        ("the Lease has no holder", "", 15, 0, LeaseAction::Acquire),
        (
            "another replica holds the Lease",
            "other",
            15,
            14,
            LeaseAction::Yield,
        ),
        (
            "another replica holds an expired Lease",
            "other",
            15,
            15,
            LeaseAction::Acquire,
        ),
    ];
    for (name, holder, duration, unchanged, expected) in table {
        let observed = ObservedLease {
            holder: holder.into(),
            duration: seconds(duration),
            unchanged_for: seconds(unchanged),
        };
        assert_eq!(decide(&observed, "me"), expected, "{name}");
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
    assert!(
        changes.has_changed().unwrap() && *changes.borrow_and_update(),
        "acquiring leadership must notify"
    );
    leadership.extend(now, Duration::from_mins(1));
    assert!(
        changes.has_changed().unwrap() && *changes.borrow_and_update(),
        "renewing after a lapse must notify"
    );
    leadership.extend(now, Duration::ZERO);
    assert!(
        !changes.has_changed().unwrap(),
        "renewing in time must not notify"
    );
    assert!(
        leadership.step_down() && !*changes.borrow_and_update(),
        "stepping down after a lapse must notify"
    );
    assert!(
        !leadership.step_down() && !changes.has_changed().unwrap(),
        "stepping down again must not notify"
    );
}
