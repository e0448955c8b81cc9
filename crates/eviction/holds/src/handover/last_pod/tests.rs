use super::*;
use crate::action::Action;
use crate::handover::plan::Outlook;
use crate::policy::{Mode, OnBlocked};
use crate::testing::Scene;
use crate::view::hold::Outcome;
use crate::view::{PodPhase, Starting, Startup};
use belay_testing::{START, after};

/// The only pod took 10 seconds to start, and its replacement runs on `node-2` without being ready.
fn unready() -> Scene {
    let mut scene = Scene::crowded(Mode::Detach, 1);
    scene.victim().startup = Startup::Took(10);
    scene.settle();
    scene.add_pod("new");
    set_failing(&mut scene, false);
    scene.settle();
    scene
}

fn set_failing(scene: &mut Scene, is_failing: bool) {
    scene.named("new").startup = Startup::Underway(Box::new(Starting {
        since: START,
        is_failing,
        ..Starting::default()
    }));
}

fn fail(scene: &mut Scene, problem: &str) {
    set_failing(scene, true);
    scene.named("new").problem = Some(problem.into());
}

/// Reconciles every ten seconds for two minutes, and returns the notes of the Events `ReplacementFailing`.
fn reports(scene: &mut Scene) -> Vec<String> {
    let mut notes = Vec::new();
    for second in (0..120).step_by(10) {
        scene.now = after(second);
        let plan = scene.plan_with(None, Some(Outlook::default()));
        for action in plan.actions() {
            if let Action::Event(event) = action
                && event.reason == "ReplacementFailing"
            {
                notes.push(event.note.clone());
            }
        }
        scene.apply(plan);
    }
    notes
}

#[test]
fn failing_replacement_is_reported_once_with_its_node_and_its_state() {
    struct Case {
        change: fn(&mut Scene),
        state: &'static str,
        mentions_lock: bool,
    }
    let cases = [
        Case {
            change: |_| {},
            state: "is not available yet",
            mentions_lock: true,
        },
        Case {
            change: |scene| scene.settings().readiness_deadline_seconds = 86_400,
            state: "is not available yet",
            mentions_lock: true,
        },
        Case {
            change: |scene| {
                scene.settings().on_blocked = OnBlocked::Wait;
                fail(scene, "CrashLoopBackOff");
            },
            state: "is not ready (CrashLoopBackOff)",
            mentions_lock: false,
        },
        Case {
            change: |scene| {
                scene.named("new").phase = PodPhase::Pending;
                fail(scene, "ImagePullBackOff");
            },
            state: "cannot start (ImagePullBackOff)",
            mentions_lock: false,
        },
    ];
    for case in cases {
        let mut scene = unready().with(case.change);
        let notes = reports(&mut scene);

        let expected = format!("replacement pod new on node node-2 {}", case.state);
        assert_eq!(scene.holds[0].status.message, expected);
        assert!(
            notes.len() == 1 && notes[0].contains(&expected),
            "{notes:?}"
        );
        assert_eq!(notes[0].contains("lock"), case.mentions_lock, "{notes:?}");
    }
}

#[test]
fn alert_counts_a_last_pod_after_five_minutes_unless_its_replacement_is_known_to_be_slow() {
    struct Case {
        name: &'static str,
        change: fn(&mut Scene),
        counted_from: Option<i64>,
    }
    let cases = [
        Case {
            name: "never ready",
            change: |_| {},
            counted_from: Some(300),
        },
        Case {
            name: "no node joins",
            change: |scene| {
                scene.victim().startup = Startup::Took(250);
                scene.named("new").node = None;
            },
            counted_from: Some(300),
        },
        Case {
            name: "slow held pod",
            change: |scene| scene.victim().startup = Startup::Took(250),
            counted_from: Some(500),
        },
        Case {
            name: "crash despite a slow held pod",
            change: |scene| {
                scene.victim().startup = Startup::Took(250);
                set_failing(scene, true);
            },
            counted_from: Some(300),
        },
        Case {
            name: "minReadySeconds",
            change: |scene| scene.named("new").ready_since = Some(START),
            counted_from: None,
        },
    ];
    for case in cases {
        let scene = unready().with(case.change);
        let is_counted = |second: &i64| {
            has_waited_too_long(
                &scene.workload(),
                &scene.holds[0],
                &scene.pods[0],
                after(*second),
            )
        };
        assert_eq!(
            (0..600).find(is_counted),
            case.counted_from,
            "{}",
            case.name
        );
    }
}

#[test]
fn canceled_drain_ends_the_hold_of_a_last_pod_before_its_timeout() {
    let mut scene = unready();
    reports(&mut scene);

    scene.now = after(400);
    let plan = scene.plan_with(None, Some(Outlook::default()));
    let is_abandoned = |action: &Action| matches!(action, Action::UpdateHold { status, .. } if status.outcome == Some(Outcome::Abandoned));
    assert!(plan.actions().any(is_abandoned), "{plan:?}");
}
