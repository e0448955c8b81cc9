//! Tests for the three bounds on a hold: the EvictionHold, the busy-since annotation and the replica's memory.

use std::time::Duration;

use super::*;

#[test]
fn earliest_deadline_bounds_hold() {
    let hours = |hours: i64| hours * 3600;
    // Hours since the pod became busy, the hold was recorded and the first request arrived; hours until the deadline.
    for (since, recorded, first_request, remaining_hours) in [
        (None, None, None, Some(6)),
        (Some(0), None, None, Some(6)),
        (Some(2), None, None, Some(4)),
        (None, Some(2), None, Some(4)),
        (Some(1), Some(3), None, Some(3)),
        (Some(1), Some(3), Some(5), Some(1)),
        (Some(5), Some(3), Some(1), Some(1)),
        (Some(3), Some(5), Some(1), Some(1)),
        (Some(6), None, None, None),
        (Some(1), Some(6), None, None),
        (Some(1), Some(1), Some(6), None),
    ] {
        let scene = since.map_or_else(
            || Scene::settled("Busy"),
            |since| Scene::busy_for(hours(since)),
        );
        let job = since.map(|since| after(-hours(since)));
        let scene = recorded.into_iter().fold(scene, |scene, ago| {
            scene.holding(HoldReason::Busy, hours(ago))
        });
        let case = Case::cached(scene).with(|case| {
            case.uptime = 1_000_000;
            case.memory = first_request.map(|ago| ReplicaMemory {
                first_request: moment(-hours(ago), 1_000_000 - hours(ago) as u64),
                last_request: Duration::from_secs(999_995),
                job_started: job,
                reason: Some(HoldReason::Busy),
                was_recorded: false,
                released: false,
            });
        });
        let answer = case.decision().answer;
        let held = answer.held().map(|held| held.deadline);
        assert_eq!(
            held,
            remaining_hours.map(|until| after(hours(until))),
            "{since:?} {recorded:?} {first_request:?}: {answer:?}"
        );
        if remaining_hours.is_none() {
            assert_eq!(answer, Answer::Allow(Allowed::DeadlinePassed));
        }
    }
}

#[test]
fn setting_clock_back_does_not_extend_hold() {
    for hours_back in [1, 5, 24] {
        // Without a usable EvictionHold or busy-since, only the replica's uptime bounds the hold.
        let mut case = Case::cached(Scene::settled("Busy"));
        assert_eq!(case.request_eviction(true), "hold PodBusy");
        case.scene.holds[0].spec.deadline = after(1_000_000);
        let case = case
            .after(6 * 3600)
            .with(|case| case.scene.now -= SignedDuration::from_hours(hours_back));
        assert_eq!(
            format_step(&case.step()),
            "allow DeadlinePassed",
            "{hours_back} h"
        );
    }
    // Setting the clock forward only ends the hold sooner.
    let mut case = Case::cached(Scene::settled("Busy"));
    case.request_eviction(true);
    let case = case.with(|case| case.scene.now += SignedDuration::from_hours(6));
    assert_eq!(format_step(&case.step()), "allow DeadlinePassed");
}

#[test]
fn release_does_not_apply_to_next_job() {
    let mut case = Case::cached(Scene::busy_for(6 * 3600 - 10));
    assert_eq!(case.request_eviction(true), "hold PodBusy");
    let mut case = case.after(10);
    assert_eq!(case.request_eviction(true), "allow DeadlinePassed");
    // A PodDisruptionBudget then denies the eviction. The pod stays released even if the EvictionHold is deleted.
    let mut case = case.after(5).with(|case| case.scene.holds.clear());
    assert_eq!(case.request_eviction(true), "allow Released");
    let mut case = case
        .after(1)
        .with(|case| case.scene.now -= SignedDuration::from_hours(3));
    assert_eq!(case.request_eviction(true), "allow Released");

    // The controller has marked the next job, and there was no request for a minute.
    let next = Scene::busy_for(30);
    let mut case = Case {
        scene: next,
        ..case.after(60)
    };
    assert_eq!(case.request_eviction(true), "hold PodBusy");
    assert_eq!(case.memory.map(|memory| memory.released), Some(false));
}

#[test]
fn unrecorded_hold_expires_across_consecutive_jobs() {
    let mut case = Case::cached(
        Scene::busy_for(0).with(|scene| scene.rule.max_busy = SignedDuration::from_secs(300)),
    );
    let mut answers = Vec::new();
    for _ in 0..14 {
        answers.push(case.request_eviction(false));
        for (seconds, state) in [(27, "Idle"), (3, "Busy")] {
            case = case.after(seconds).with(|case| {
                case.scene.set_owner_phase(state);
                case.scene.settle();
            });
        }
        assert_eq!(
            case.scene.mark(&Key::annotation(BUSY_SINCE)),
            Some(&*case.scene.now.to_string())
        );
    }
    assert_eq!(
        answers,
        [
            &["hold PodBusy"; 10][..],
            &["allow DeadlinePassed"],
            &["allow Released"; 3]
        ]
        .concat()
    );
}

#[test]
fn released_eviction_hold_allows_eviction() {
    for phase in [Phase::Released, Phase::Completed] {
        let mut case =
            Case::cached(Scene::busy_for(60).holding(HoldReason::Busy, 0)).with(|case| {
                case.scene.holds[0].status.phase = phase;
                case.scene.holds[0].status.outcome = Some(Outcome::Expired);
            });
        assert_eq!(case.request_eviction(true), "allow Released");
        case.scene.holds.clear();
        assert_eq!(
            case.request_eviction(true),
            "allow Released",
            "the replica must remember the release"
        );
    }
}

#[test]
fn unrecorded_hold_is_short_without_busy_since() {
    let mut unrecorded = Case::cached(Scene::settled("Busy"));
    for (second, expected) in [
        (0, "hold PodBusy"),
        (29, "hold PodBusy"),
        (1, "allow NotRecorded"),
        (60, "allow Released"),
    ] {
        unrecorded = unrecorded.after(second);
        assert_eq!(unrecorded.request_eviction(false), expected);
    }
    let mut with_busy_since = Case::cached(Scene::busy_for(60));
    for (second, expected) in [
        (0, "hold PodBusy"),
        (30, "hold PodBusy"),
        (5 * 3600, "hold PodBusy"),
        (3600, "allow DeadlinePassed"),
    ] {
        with_busy_since = with_busy_since.after(second);
        assert_eq!(with_busy_since.request_eviction(false), expected);
    }
    // If the annotation is removed, the ownership record still has the time.
    let stripped =
        Scene::busy_for(60).with(|scene| scene.external_write(&Key::annotation(BUSY_SINCE), None));
    let mut stripped = Case::cached(stripped);
    assert_eq!(stripped.request_eviction(false), "hold PodBusy");
    let mut stripped = stripped.after(100);
    assert_eq!(stripped.request_eviction(false), "hold PodBusy");
    // A `Retire` hold must be recorded, or the controller never deletes the owner.
    let mut retired = Case::live(retiring("Idle"));
    for (second, expected) in [
        (0, "hold OwnerRetiring"),
        (29, "hold OwnerRetiring"),
        (1, "allow NotRecorded"),
    ] {
        retired = retired.after(second);
        assert_eq!(retired.request_eviction(false), expected);
    }
}

/// The runner was held once, the drain was abandoned, and its first job starts hours later.
#[test]
fn abandoned_drain_does_not_shorten_later_hold() {
    let mut case = Case::cached(Scene::settled("Starting"));
    assert_eq!(case.request_eviction(true), "hold PodStarting");
    // The controller deleted the hold because the pod stayed idle.
    let case = case.after(8 * 3600).with(|case| {
        case.scene.holds.clear();
        case.scene.set_owner_phase("Busy");
        case.scene.settle();
    });
    let mut case = case.with(|case| case.scene.now += SignedDuration::from_secs(60));
    assert_eq!(case.request_eviction(true), "hold PodBusy");
    assert_eq!(case.held().deadline, after(14 * 3600));

    // The same applies after an old job, before the controller has marked the next one.
    let mut case = Case::cached(Scene::busy_for(60));
    assert_eq!(case.request_eviction(true), "hold PodBusy");
    let mut case = case.after(8 * 3600);
    case.scene = Scene {
        now: case.scene.now,
        ..Scene::settled("Busy")
    };
    assert_eq!(case.request_eviction(true), "hold PodBusy");
}

#[test]
fn late_busy_since_keeps_first_request_time() {
    let mut case = Case::cached(Scene::settled("Busy"));
    assert_eq!(case.request_eviction(false), "hold PodBusy");
    let mut case = case.after(3).with(|case| case.scene.settle());
    assert_eq!(
        case.scene.mark(&Key::annotation(BUSY_SINCE)),
        Some("2026-11-30T14:00:03Z")
    );
    assert_eq!(case.request_eviction(false), "hold PodBusy");
    assert_eq!(
        case.memory.map(|memory| memory.first_request),
        Some(moment(0, 10_000)),
        "the first request time is kept"
    );
    assert_eq!(case.held().deadline, after(6 * 3600));
}

#[test]
fn deadline_of_the_node_bounds_hold() {
    for (seconds, is_held) in [(90, true), (0, false)] {
        let node = crate::reconcile::NodeDrain::Terminating {
            deadline: after(seconds),
        };
        let answer = Case::cached(Scene::busy_for(60).with(|scene| scene.node = node))
            .decision()
            .answer;
        assert_eq!(
            answer.held().map(|held| held.deadline),
            is_held.then_some(after(seconds))
        );
    }
}
