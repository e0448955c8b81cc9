//! Tests for state evaluation that apply to every rule. Each preset has separate tests.

use jiff::SignedDuration;
use serde_json::{Value as Json, json};

use crate::testing::{Scene, preset_rule, rule_of};
use crate::{OnUnknown, RuleSpec, State, StateReason, Verdict};
use belay_holds::view::PodPhase;
use belay_testing::after;

fn span(seconds: i64) -> SignedDuration {
    SignedDuration::from_secs(seconds)
}

/// Returns the state, its reason, and the seconds until it can change.
fn evaluated(scene: &Scene) -> (State, StateReason, Option<i64>) {
    let Verdict {
        state,
        reason,
        changes_at,
    } = scene.evaluate_state();
    (
        state,
        reason,
        changes_at.map(|at| at.duration_since(scene.now).as_secs()),
    )
}

#[test]
fn first_true_expression_wins_and_default_is_idle() {
    for (phase, expected) in [
        ("Done", (State::Done, StateReason::Expression(0), None)),
        ("Busy", (State::Busy, StateReason::Expression(1), None)),
        (
            "Starting",
            (State::Starting, StateReason::Expression(2), None),
        ),
        ("Idle", (State::Idle, StateReason::NoneTrue, None)),
        ("anything", (State::Idle, StateReason::NoneTrue, None)),
    ] {
        assert_eq!(evaluated(&Scene::new(phase)), expected, "{phase}");
    }
    let both = [(State::Busy, "true"), (State::Done, "true")];
    assert_eq!(
        evaluated(&without_owner(&both)),
        (State::Busy, StateReason::Expression(0), None)
    );
    assert_eq!(
        evaluated(&without_owner(&[
            (State::Idle, "true"),
            (State::Busy, "true")
        ])),
        (State::Idle, StateReason::Expression(0), None)
    );
    // Expressions after the first true one are not evaluated.
    assert_eq!(
        evaluated(&without_owner(&[
            (State::Busy, "true"),
            (State::Done, "pod.absent")
        ]))
        .0,
        State::Busy
    );
}

/// Returns a scene whose rule has no owner.
fn without_owner(states: &[(State, &str)]) -> Scene {
    Scene {
        rule: rule_of(states),
        owner: None,
        ..Scene::new("")
    }
}

#[test]
fn linked_pod_makes_pod_busy_despite_idle_owner() {
    let linked = |phase: &str| Scene::new(phase).with(|scene| scene.linked = vec![json!({})]);
    assert_eq!(evaluated(&linked("Idle")).0, State::Busy);
    assert_eq!(
        evaluated(&linked("Done")).0,
        State::Done,
        "the earlier expression wins"
    );
}

#[test]
fn finished_pod_is_done_regardless_of_owner() {
    for phase in [PodPhase::Succeeded, PodPhase::Failed] {
        for owner in ["Busy", "Idle"] {
            let scene = Scene::new(owner).with(|scene| scene.pod.phase = phase);
            assert_eq!(
                evaluated(&scene),
                (State::Done, StateReason::PodFinished, None),
                "{owner} {phase:?}"
            );
        }
        let missing =
            Scene::new("Busy").with(|scene| (scene.pod.phase, scene.owner) = (phase, None));
        assert_eq!(evaluated(&missing).0, State::Done);
    }
}

#[test]
fn unknown_state_follows_on_unknown() {
    let broken = |modify: fn(&mut Scene)| Scene::new("Busy").with(modify);
    let no_status = broken(|scene| scene.owner.as_mut().unwrap().object = json!({}));
    let missing = broken(|scene| scene.owner = None);
    for (on_unknown, state) in [
        (OnUnknown::Busy, State::Busy),
        (OnUnknown::Idle, State::Idle),
    ] {
        for (scene, expected_reason) in [
            (&no_status, "states[0]: no such key: status"),
            (&missing, "missing"),
        ] {
            let scene = scene
                .clone()
                .with(|scene| scene.rule.on_unknown = on_unknown);
            let verdict = scene.evaluate_state();
            assert_eq!(
                (verdict.state, verdict.reason.is_unknown()),
                (state, true),
                "{on_unknown:?} {expected_reason}"
            );
            let reason = match verdict.reason {
                StateReason::OwnerMissing => "missing".to_owned(),
                StateReason::Failed(index, error) => format!("states[{index}]: {error}"),
                other => panic!("{other:?}"),
            };
            assert_eq!(reason, expected_reason);
        }
    }
    // The startup grace does not apply if the state is unknown.
    let idle = no_status.with(|scene| {
        (scene.rule.on_unknown, scene.rule.startup_grace) = (OnUnknown::Idle, span(7200));
    });
    assert_eq!(idle.evaluate_state().state, State::Idle);
}

#[test]
fn unobserved_owner_is_missing_after_grace() {
    for (age, expected) in [
        (0, (State::Starting, StateReason::OwnerNotSeenYet, Some(30))),
        (29, (State::Starting, StateReason::OwnerNotSeenYet, Some(1))),
        (30, (State::Busy, StateReason::OwnerMissing, None)),
        (3600, (State::Busy, StateReason::OwnerMissing, None)),
        // A clock that is behind that of the API server.
        (
            -5,
            (State::Starting, StateReason::OwnerNotSeenYet, Some(35)),
        ),
    ] {
        let scene = Scene::new("Busy").with(|scene| {
            scene.owner = None;
            scene.pod.created = after(-age);
        });
        assert_eq!(evaluated(&scene), expected, "{age} s old");
    }
}

#[test]
fn idle_pod_is_starting_during_startup_grace() {
    let scene = |created: i64, ready: Option<i64>| {
        Scene::new("Idle").with(|scene| {
            scene.rule.startup_grace = span(90);
            scene.pod.created = after(-created);
            scene.pod.ready_since = ready.map(|ready| after(-ready));
        })
    };
    let starting = |seconds| (State::Starting, StateReason::StartupGrace, Some(seconds));
    for (created, ready, expected) in [
        (3600, Some(90), (State::Idle, StateReason::NoneTrue, None)),
        (3600, Some(89), starting(1)),
        (3600, Some(0), starting(90)),
        // A pod that never becomes ready must not be starting forever.
        (89, None, starting(1)),
        (90, None, (State::Idle, StateReason::NoneTrue, None)),
        (3600, None, (State::Idle, StateReason::NoneTrue, None)),
    ] {
        assert_eq!(
            evaluated(&scene(created, ready)),
            expected,
            "created {created} s ago, ready for {ready:?} s"
        );
    }
    // The grace applies only to idle pods.
    for (phase, state) in [
        ("Busy", State::Busy),
        ("Done", State::Done),
        ("Starting", State::Starting),
    ] {
        let scene = scene(10, Some(0)).with(|scene| scene.set_owner_phase(phase));
        assert_eq!(scene.evaluate_state().state, state);
        assert_ne!(scene.evaluate_state().reason, StateReason::StartupGrace);
    }
    // It also applies if an expression makes the pod idle.
    let idle_by_expression = without_owner(&[(State::Idle, "true")]).with(|scene| {
        scene.rule.startup_grace = span(7200);
    });
    assert_eq!(
        evaluated(&idle_by_expression),
        (State::Starting, StateReason::StartupGrace, Some(3600))
    );
}

#[test]
fn rule_that_reads_now_is_reevaluated() {
    let timed = |states: &[(State, &str)]| without_owner(states).evaluate_state().changes_at;
    assert_eq!(
        timed(&[(State::Busy, "now < timestamp('2026-11-30T15:00:00Z')")]),
        Some(after(30))
    );
    assert_eq!(
        timed(&[(State::Busy, "pod.absent"), (State::Done, "now == now")]),
        Some(after(30)),
        "the state is also reevaluated if an expression fails"
    );
    assert_eq!(
        timed(&[(State::Busy, "false"), (State::Done, "now != now")]),
        Some(after(30))
    );
    assert_eq!(timed(&[(State::Busy, "false")]), None);
    // The earlier of the two times is used.
    let grace = without_owner(&[(State::Busy, "now != now")])
        .with(|scene| scene.rule.startup_grace = span(3610));
    assert_eq!(
        evaluated(&grace),
        (State::Starting, StateReason::StartupGrace, Some(10))
    );
    let grace = grace.with(|scene| scene.rule.startup_grace = span(7200));
    assert_eq!(
        evaluated(&grace),
        (State::Starting, StateReason::StartupGrace, Some(30))
    );
}

/// The runner's pod was recreated, and the status still describes the previous pod's job.
#[test]
fn job_written_before_pod_creation_is_ignored() {
    let rule = || RuleSpec {
        states: vec![(
            State::Busy,
            "has(owner.status.job) && owner.status.job != ''".into(),
        )],
        ..crate::testing::worker_rule()
    };
    let scene = |created_millis: i64, written: Option<i64>| {
        Scene::new("").with(|scene| {
            scene.rule = rule();
            let owner = scene.owner.as_mut().unwrap();
            owner.object = json!({"status": {"job": "7", "phase": "Running"}});
            owner
                .written
                .extend(written.map(|at| ("status.job".into(), after(at))));
            scene.pod.created = after(0) + SignedDuration::from_millis(created_millis);
        })
    };
    for (name, created, written, state) in [
        ("written after", 0, Some(1), State::Busy),
        ("written in the same second", 0, Some(0), State::Busy),
        ("written in the second before", 0, Some(-1), State::Idle),
        ("written long before", 0, Some(-86_400), State::Idle),
        ("write time unknown", 0, None, State::Busy),
        // In the create request, the creation time comes from a clock with sub-second precision.
        (
            "create request, written in the same second",
            900,
            Some(0),
            State::Busy,
        ),
        (
            "create request, written in the second before",
            900,
            Some(-1),
            State::Idle,
        ),
    ] {
        assert_eq!(
            scene(created, written).evaluate_state().state,
            state,
            "{name}"
        );
    }
}

#[test]
fn stale_job_removes_only_job_fields() {
    let fields = ["status.a", "status.deep.b", "c", "status.absent.d"];
    let object =
        json!({"status": {"a": 1, "deep": {"b": 2, "kept": 3}, "kept": 4}, "c": 5, "kept": 6});
    let state_for = |text: &str, stale: &[&str]| {
        let scene = Scene::new("").with(|scene| {
            scene.rule.states = vec![(State::Busy, text.into())];
            let rule = scene.rule.owner.as_mut().unwrap();
            rule.job_fields = fields.iter().map(|field| (*field).to_owned()).collect();
            let owner = scene.owner.as_mut().unwrap();
            owner.object = object.clone();
            owner.written = stale
                .iter()
                .map(|field| ((*field).into(), after(-7200)))
                .collect();
        });
        scene.evaluate_state().state
    };
    let has_all_fields =
        "owner == {'status': {'a': 1, 'deep': {'b': 2, 'kept': 3}, 'kept': 4}, 'c': 5, 'kept': 6}";
    let has_only_other_fields = "owner == {'status': {'deep': {'kept': 3}, 'kept': 4}, 'kept': 6}";
    assert_eq!(state_for(has_all_fields, &[]), State::Busy);
    assert_eq!(state_for(has_only_other_fields, &fields), State::Busy);
    assert_eq!(
        state_for("!has(owner.status.a) && has(owner.c)", &["status.a"]),
        State::Busy
    );
}

/// Covers the lifecycle of an Actions Runner Controller runner, with both old and new status fields.
#[test]
fn new_runner_is_starting_until_its_job_appears() {
    let status = |fields: Json| {
        let mut status = json!({"phase": "Running", "ready": true});
        status
            .as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        json!({"metadata": {"name": "r"}, "status": status})
    };
    let runner = |object: Json, ready: i64| {
        let scene = Scene::new("").with(|scene| {
            scene.rule = preset_rule("arc-runner");
            scene.pod.ready_since = Some(after(-ready));
            scene.owner.as_mut().unwrap().object = object;
        });
        scene.evaluate_state().state
    };
    let fresh = || json!({"metadata": {"name": "r"}});
    for (name, object, ready, state) in [
        ("just created", fresh(), 0, State::Starting),
        (
            "the runner is not ready although its pod is",
            json!({"metadata": {}, "status": {"phase": "Pending", "ready": false}}),
            600,
            State::Starting,
        ),
        (
            "no job within startupGrace",
            status(json!({})),
            89,
            State::Starting,
        ),
        (
            "no job after startupGrace",
            status(json!({})),
            90,
            State::Idle,
        ),
        (
            "an immediate job, ARC before 0.13",
            status(json!({"jobRequestId": 1, "workflowRunId": 2})),
            5,
            State::Busy,
        ),
        (
            "a late job, ARC 0.13 and later",
            status(json!({"jobId": "a", "jobRequestId": 1, "workflowRunId": 2})),
            600,
            State::Busy,
        ),
        (
            "the job ended",
            json!({"metadata": {}, "status": {"phase": "Succeeded", "jobId": "a"}}),
            600,
            State::Done,
        ),
    ] {
        assert_eq!(runner(object, ready), state, "{name}");
    }
}
