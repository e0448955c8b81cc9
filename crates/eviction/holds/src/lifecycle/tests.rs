//! Tests for each stage of an Eviction of the pod `web-7d9f-x`, with Belay as a responder.

mod entries;

use jiff::{SignedDuration, Timestamp};

use super::respond::{EvictionAnswer, Input, Plan};
use super::{EvictionView, ResponderStatus, State, has_begun, respond, withdrawn};
use crate::action::Action;
use crate::answer::{Allowed, Answer, Held};
use crate::policy::Unsupported;
use crate::testing::{OLD, Scene, VICTIM, hold};
use crate::view::ObjectRef;
use crate::view::hold::{HoldReason, HoldSpec, HoldTrigger, HoldView, Outcome, Phase};
use crate::view::surge::SurgeRecord;
use belay_testing::{START, after};

/// Returns an Eviction for which Belay has been the active responder since [`START`].
fn active() -> EvictionView {
    EvictionView {
        object: ObjectRef {
            namespace: "shop".into(),
            name: "ev".into(),
            uid: "ev-uid".into(),
            resource_version: "5".into(),
        },
        pod: VICTIM.into(),
        pod_uid: format!("{VICTIM}-uid"),
        requesters: "acme.io/upgrade".into(),
        state: Some(State::Active),
        reported: ResponderStatus {
            started: Some(START),
            ..ResponderStatus::default()
        },
        failed: false,
        evicted: false,
    }
}

/// Returns the active Eviction after `message` was reported at `seconds`.
fn reported(seconds: i64, message: &str) -> EvictionView {
    let mut eviction = active();
    eviction.reported.heartbeat = Some(after(seconds));
    eviction.reported.expected = Some(after(600));
    eviction.reported.message = message.into();
    eviction
}

/// Returns the pod's active hold.
fn active_hold(message: &str) -> HoldView {
    let mut hold = hold(VICTIM, OLD);
    hold.spec.trigger = HoldTrigger::EvictionRequest;
    hold.status.phase = Phase::Active;
    hold.status.message = message.into();
    hold
}

fn released(outcome: Outcome) -> HoldView {
    let hold = active_hold("");
    HoldView {
        status: hold.status.released(
            outcome,
            "replacement web-58c6-y is available".into(),
            after(30),
        ),
        ..hold
    }
}

fn held() -> EvictionAnswer {
    let answer = Answer::Hold(Held {
        victim: VICTIM.into(),
        reason: "AwaitingRestart",
        awaited: "Deployment web is about to be restarted to replace it".into(),
        message: String::new(),
        deadline: after(600),
        retry_after_seconds: None,
        is_write_rejected: false,
        template: None,
    });
    EvictionAnswer {
        answer,
        record: Some(hold(VICTIM, OLD).spec),
    }
}

fn run_responder(
    eviction: &EvictionView,
    holds: &[&HoldView],
    decision: Option<&EvictionAnswer>,
    now: Timestamp,
) -> Plan {
    respond(&Input {
        eviction,
        holds,
        begun: false,
        decision,
        now,
    })
}

/// Formats a plan with one line per action.
fn format_plan(plan: &Plan) -> Vec<Vec<String>> {
    crate::testing::describe_plan(&crate::handover::Plan {
        sequences: plan.sequences.clone(),
        ..Default::default()
    })
}

/// Returns the report in the plan's only sequence.
fn report(plan: &Plan) -> &crate::action::ResponderUpdate {
    match plan.sequences.as_slice() {
        [sequence] => match sequence.last() {
            Some(Action::Respond { eviction, report }) => {
                assert_eq!(
                    (&*eviction.uid, &*eviction.resource_version),
                    ("ev-uid", "5")
                );
                report
            }
            other => panic!("no report: {other:?}"),
        },
        other => panic!("not one sequence: {other:?}"),
    }
}

#[test]
fn activation_creates_hold_and_then_reports() {
    assert!(
        run_responder(&active(), &[], None, after(1)).needs_answer,
        "the pod must be evaluated first"
    );
    let plan = run_responder(&active(), &[], Some(&held()), after(1));
    assert_eq!(
        format_plan(&plan),
        [[format!("{VICTIM}: hold, EvictionRequest")]]
    );
    assert_eq!(
        plan.wake_at,
        Some(after(31)),
        "the hold is reported once it is observed"
    );
    let Action::CreateHold { namespace, spec } = &plan.sequences[0][0] else {
        panic!("{plan:?}")
    };
    let as_recorded = HoldSpec {
        trigger: HoldTrigger::EvictionRequest,
        ..hold(VICTIM, OLD).spec
    };
    assert_eq!((&**namespace, spec), ("shop", &as_recorded));
    let created = HoldView {
        status: crate::view::hold::HoldStatus::default(),
        ..active_hold("")
    };
    let plan = run_responder(&active(), &[&created], None, after(1));
    let report = report(&plan);
    assert_eq!(
        report.message,
        "created an EvictionHold; waiting for the Belay controller to process it"
    );
    assert_eq!(
        (report.heartbeat, report.expected, report.completed),
        (Some(after(1)), Some(after(600)), None)
    );
    assert_eq!(plan.wake_at, Some(after(121)));
}

#[test]
fn completes_if_hold_cannot_be_created_for_30_seconds() {
    let earlier_busy_hold = HoldView {
        spec: HoldSpec {
            reason: HoldReason::Busy,
            ..active_hold("").spec
        },
        ..released(Outcome::Expired)
    };
    let table = [
        ("since activation", active(), None, 29, false),
        ("since activation", active(), None, 30, true),
        (
            "since the last report",
            reported(100, "starting"),
            None,
            129,
            false,
        ),
        (
            "since the last report",
            reported(100, "starting"),
            None,
            130,
            true,
        ),
        (
            "since the previous hold ended",
            active(),
            Some(&earlier_busy_hold),
            59,
            false,
        ),
        (
            "since the previous hold ended",
            active(),
            Some(&earlier_busy_hold),
            60,
            true,
        ),
    ];
    for (name, eviction, hold, now, should_complete) in table {
        let holds: Vec<&HoldView> = hold.into_iter().collect();
        let plan = run_responder(&eviction, &holds, Some(&held()), after(now));
        assert_eq!(
            format_plan(&plan),
            [[format!("{VICTIM}: hold, EvictionRequest")]],
            "{name}: creation is tried first"
        );
        let completed = match plan.fallback.as_slice() {
            [Action::Respond { report, .. }] => report.completed,
            _ => None,
        };
        assert_eq!(
            completed,
            should_complete.then(|| after(now)),
            "{name} at {now}"
        );
    }
}

#[test]
fn progress_is_reported_at_most_every_20_seconds() {
    let hold = active_hold("replacement web-58c6-y is starting");
    let table = [
        ("nothing reported yet", active(), 3, Some(3), 123),
        (
            "changed, before 20 s",
            reported(3, "restarting"),
            22,
            None,
            23,
        ),
        (
            "changed, after 20 s",
            reported(3, "restarting"),
            23,
            Some(23),
            143,
        ),
        (
            "unchanged, no heartbeat due",
            reported(3, "replacement web-58c6-y is starting"),
            122,
            None,
            123,
        ),
        (
            "unchanged, heartbeat due",
            reported(3, "replacement web-58c6-y is starting"),
            123,
            Some(123),
            243,
        ),
    ];
    for (name, eviction, now, heartbeat, wake) in table {
        let plan = run_responder(&eviction, &[&hold], None, after(now));
        assert!(!plan.needs_answer, "{name}");
        assert_eq!(plan.wake_at, Some(after(wake)), "{name}");
        match heartbeat {
            Some(at) => {
                let report = report(&plan);
                assert_eq!(
                    (report.heartbeat, report.completed),
                    (Some(after(at)), None),
                    "{name}"
                );
                assert_eq!(
                    report.message, "replacement web-58c6-y is starting",
                    "{name}"
                );
            }
            None => assert_eq!(plan.sequences, Vec::<Vec<_>>::new(), "{name}"),
        }
    }
}

#[test]
fn pending_hold_keeps_last_message() {
    let mut pending = active_hold("");
    pending.status.phase = Phase::Pending;
    let plan = run_responder(
        &reported(1, "Deployment web is about to be restarted"),
        &[&pending],
        None,
        after(60),
    );
    assert_eq!((plan.sequences.len(), plan.wake_at), (0, Some(after(121))));
}

#[test]
fn release_reports_completion_with_outcome() {
    let decision = EvictionAnswer {
        answer: Answer::Allow(Allowed::Released),
        record: None,
    };
    for outcome in [
        Outcome::HandedOver,
        Outcome::Expired,
        Outcome::NotNeeded,
        Outcome::JobEnded,
    ] {
        let hold = released(outcome);
        let eviction = reported(29, "replacement web-58c6-y is starting");
        assert!(
            run_responder(&eviction, &[&hold], None, after(30)).needs_answer,
            "the pod may need another hold"
        );
        let plan = run_responder(&eviction, &[&hold], Some(&decision), after(30));
        let report = report(&plan);
        assert_eq!(
            (report.completed, report.heartbeat, report.expected),
            (Some(after(30)), None, None)
        );
        assert_eq!(
            report.message,
            format!("{}: replacement web-58c6-y is available", outcome.as_str())
        );
    }
}

#[test]
fn unheld_pod_completes_with_reason() {
    let table = [
        (
            Allowed::NotProtected,
            "NotProtected: Belay is not holding this pod",
        ),
        (
            Allowed::IgnoredEvictor,
            "IgnoredEvictor: Belay is not holding this pod",
        ),
        (
            Allowed::Unsupported(Unsupported::Paused),
            "Paused: not protected (Paused): the Deployment is paused and cannot roll out a replacement pod; run \
             `kubectl rollout resume` to restore protection, or set handover: Auto",
        ),
    ];
    for (reason, message) in table {
        let plan = run_responder(
            &active(),
            &[],
            Some(&EvictionAnswer {
                answer: Answer::Allow(reason),
                record: None,
            }),
            after(1),
        );
        assert_eq!(
            (report(&plan).completed, &*report(&plan).message),
            (Some(after(1)), message)
        );
    }
}

#[test]
fn waits_briefly_for_unknown_pod() {
    for reason in [Allowed::UnknownPod, Allowed::NotSynced] {
        let decision = EvictionAnswer {
            answer: Answer::Allow(reason),
            record: None,
        };
        let plan = run_responder(&active(), &[], Some(&decision), after(9));
        assert_eq!((plan.sequences.len(), plan.wake_at), (0, Some(after(10))));
        assert!(
            report(&run_responder(&active(), &[], Some(&decision), after(10)))
                .completed
                .is_some()
        );
    }
}

#[test]
fn reports_only_while_active() {
    let hold = active_hold("replacement web-58c6-y is starting");
    let active_with = |modify: fn(&mut EvictionView)| {
        let mut eviction = active();
        modify(&mut eviction);
        eviction
    };
    let table = [
        (
            "not a responder",
            active_with(|eviction| eviction.state = None),
        ),
        (
            "Belay is not activated yet",
            active_with(|eviction| eviction.state = Some(State::Inactive)),
        ),
        (
            "Belay was interrupted",
            active_with(|eviction| eviction.state = Some(State::Interrupted)),
        ),
        (
            "the eviction was canceled",
            active_with(|eviction| eviction.state = Some(State::Canceled)),
        ),
        (
            "Belay has completed",
            active_with(|eviction| eviction.state = Some(State::Completed)),
        ),
        (
            "completion reported",
            active_with(|eviction| eviction.reported.completed = Some(START)),
        ),
        ("failed", active_with(|eviction| eviction.failed = true)),
        ("evicted", active_with(|eviction| eviction.evicted = true)),
    ];
    for (name, eviction) in table {
        assert_eq!(
            run_responder(&eviction, &[&hold], None, after(900)),
            Plan::default(),
            "{name}"
        );
        assert_eq!(
            run_responder(&eviction, &[], None, after(900)),
            Plan::default(),
            "{name}"
        );
    }
}

#[test]
fn reported_times_are_whole_seconds_and_monotonic() {
    let behind = after(-5) + SignedDuration::from_millis(700);
    let mut eviction = active();
    let hold = active_hold("starting");
    let plan = run_responder(&eviction, &[&hold], None, behind);
    assert_eq!(
        report(&plan).heartbeat,
        Some(START),
        "the evictionrequest-controller's clock is ahead"
    );
    eviction.reported.heartbeat = Some(after(3));
    let decision = EvictionAnswer {
        answer: Answer::Allow(Allowed::NotProtected),
        record: None,
    };
    let plan = run_responder(
        &eviction,
        &[],
        Some(&decision),
        after(2) + SignedDuration::from_millis(700),
    );
    assert_eq!(report(&plan).completed, Some(after(3)));
    let mut late = hold;
    late.spec.deadline = after(10) + SignedDuration::from_millis(300);
    let plan = run_responder(
        &active(),
        &[&late],
        None,
        after(1) + SignedDuration::from_millis(900),
    );
    assert_eq!(
        (report(&plan).heartbeat, report(&plan).expected),
        (Some(after(1)), Some(after(10)))
    );
    let plan = run_responder(&active(), &[&late], None, after(11));
    assert_eq!(
        report(&plan).expected,
        None,
        "the API server rejects an expected time in the past"
    );
}

#[test]
fn message_is_truncated_to_api_limit() {
    let hold = active_hold(&"ä".repeat(5000));
    let plan = run_responder(&active(), &[&hold], None, after(1));
    assert_eq!(report(&plan).message.chars().count(), 4000);
    let plan = run_responder(
        &reported(1, &report(&plan).message.clone()),
        &[&hold],
        None,
        after(30),
    );
    assert_eq!(
        plan.sequences.len(),
        0,
        "a truncated message is not a change"
    );
}

#[test]
fn busy_pod_is_evaluated_on_every_reconcile() {
    let mut busy = active_hold("the pod is not busy; waiting for the client to retry the eviction");
    busy.spec.reason = HoldReason::Busy;
    assert!(run_responder(&active(), &[&busy], None, after(1)).needs_answer);
    let mut still_held = held();
    still_held.record = None;
    let plan = run_responder(&active(), &[&busy], Some(&still_held), after(1));
    assert_eq!(
        report(&plan).message,
        "Deployment web is about to be restarted to replace it"
    );
    let idle = EvictionAnswer {
        answer: Answer::Allow(Allowed::Idle),
        record: None,
    };
    let plan = run_responder(
        &reported(1, "Runner w is busy"),
        &[&busy],
        Some(&idle),
        after(2),
    );
    assert_eq!(
        (report(&plan).completed, &*report(&plan).message),
        (Some(after(2)), "Idle: Belay is not holding this pod")
    );
    let handover = active_hold("replacement web-58c6-y is starting");
    for holds in [[&busy, &handover], [&handover, &busy]] {
        let plan = run_responder(&active(), &holds, None, after(1));
        assert_eq!(report(&plan).message, "replacement web-58c6-y is starting");
    }
    let mut other = handover.clone();
    other.spec.victim_uid = "another".into();
    assert!(
        run_responder(&active(), &[&other], None, after(1)).needs_answer,
        "the hold of another pod of that name"
    );
}

#[test]
fn last_request_is_refreshed_while_eviction_is_requested() {
    let count_refreshes = |eviction: &EvictionView, hold: &HoldView, begun: bool, seconds: i64| {
        let plan = respond(&Input {
            eviction,
            holds: &[hold],
            begun,
            decision: None,
            now: after(seconds),
        });
        format_plan(&plan)
            .into_iter()
            .flatten()
            .filter(|word| word.ends_with("asked for"))
            .count()
    };
    let mut refreshed = active_hold("starting");
    refreshed.status.last_requested_at = Some(after(100));
    let mut responder_completed = active();
    responder_completed.state = Some(State::Completed);
    let mut cancelled = active();
    cancelled.state = Some(State::Canceled);
    let mut evicted = active();
    evicted.evicted = true;
    let mut completed = released(Outcome::HandedOver);
    completed.status.phase = Phase::Completed;
    let table = [
        (
            "the hold was created recently",
            active(),
            active_hold("starting"),
            true,
            119,
            0,
        ),
        (
            "the hold was created two minutes ago",
            active(),
            active_hold("starting"),
            true,
            120,
            1,
        ),
        (
            "the hold was refreshed recently",
            active(),
            refreshed.clone(),
            true,
            219,
            0,
        ),
        (
            "the hold was refreshed two minutes ago",
            active(),
            refreshed,
            true,
            220,
            1,
        ),
        (
            "the handover has not started",
            active(),
            active_hold("starting"),
            false,
            500,
            0,
        ),
        (
            "the pod is released and still exists",
            responder_completed,
            released(Outcome::HandedOver),
            true,
            500,
            1,
        ),
        (
            "the eviction was canceled",
            cancelled,
            active_hold("starting"),
            true,
            500,
            0,
        ),
        (
            "the pod was evicted",
            evicted,
            released(Outcome::HandedOver),
            true,
            500,
            0,
        ),
        ("the hold is completed", active(), completed, true, 500, 0),
    ];
    for (name, eviction, hold, begun, seconds, expected) in table {
        assert_eq!(
            count_refreshes(&eviction, &hold, begun, seconds),
            expected,
            "{name}"
        );
    }
}

#[test]
fn withdrawn_request_deletes_unstarted_hold() {
    let cancelled = EvictionView {
        state: Some(State::Canceled),
        ..active()
    };
    let failed = EvictionView {
        failed: true,
        ..active()
    };
    let interrupted = EvictionView {
        state: Some(State::Interrupted),
        ..active()
    };
    let for_other_pod = EvictionView {
        pod_uid: "another".into(),
        ..active()
    };
    let responder_hold = active_hold("a rollout is under way");
    let hold_with = |modify: fn(&mut HoldView)| {
        let mut hold = responder_hold.clone();
        modify(&mut hold);
        hold
    };
    let table: [(&str, Option<&EvictionView>, HoldView, bool, bool); 10] = [
        (
            "the Eviction was canceled",
            Some(&cancelled),
            responder_hold.clone(),
            false,
            true,
        ),
        (
            "the Eviction failed",
            Some(&failed),
            responder_hold.clone(),
            false,
            true,
        ),
        (
            "the Eviction was deleted",
            None,
            responder_hold.clone(),
            false,
            true,
        ),
        (
            "the Eviction is for another pod",
            Some(&for_other_pod),
            responder_hold.clone(),
            false,
            true,
        ),
        (
            "the Eviction is still requested",
            Some(&active()),
            responder_hold.clone(),
            false,
            false,
        ),
        (
            "interrupted; later responders call the webhook",
            Some(&interrupted),
            responder_hold.clone(),
            false,
            false,
        ),
        (
            "the handover has started",
            Some(&cancelled),
            responder_hold.clone(),
            true,
            false,
        ),
        (
            "the hold is released",
            Some(&cancelled),
            released(Outcome::HandedOver),
            false,
            false,
        ),
        (
            "also requested by another client",
            Some(&cancelled),
            hold_with(|hold| hold.status.last_requested_at = Some(START)),
            false,
            false,
        ),
        (
            "a drain's hold",
            Some(&cancelled),
            hold_with(|hold| hold.spec.trigger = HoldTrigger::Eviction),
            false,
            false,
        ),
    ];
    for (name, eviction, hold, begun, expected) in table {
        let evictions: Vec<_> = eviction.into_iter().collect();
        let sequences = withdrawn(&evictions, &[&hold], |_| begun);
        let expected: Vec<Vec<String>> = if expected {
            vec![vec![
                format!("{}: delete", hold.name),
                "event: EvictionWithdrawn".into(),
            ]]
        } else {
            Vec::new()
        };
        assert_eq!(
            format_plan(&Plan {
                sequences,
                ..Plan::default()
            }),
            expected,
            "{name}"
        );
    }
}

#[test]
fn handover_starts_with_its_first_write() {
    let responder_hold = active_hold("");
    let quiet = Scene::requested();
    assert!(
        !has_begun(&responder_hold, Some(&quiet.workload())) && !has_begun(&responder_hold, None)
    );
    let about_to_restart = HoldView {
        status: Scene::restarted().holds[0].status.clone(),
        ..responder_hold.clone()
    };
    assert!(
        has_begun(&about_to_restart, Some(&quiet.workload())),
        "the hold's status is written before the restart"
    );
    assert!(
        has_begun(&responder_hold, Some(&Scene::restarted().workload())),
        "the restart's record"
    );
    let surging = |awaited: &str| {
        Scene::requested().with(|scene| {
            scene.deployment.surge = Some(SurgeRecord {
                workload: "web-uid".into(),
                original: Some(1),
                base: 1,
                floor: 1,
                surge: 1,
                since: START,
                renewed: false,
                awaited: vec![awaited.to_owned()],
                released: Vec::new(),
                revision: None,
            });
        })
    };
    let victim = responder_hold.spec.victim_uid.as_str();
    assert!(
        has_begun(&responder_hold, Some(&surging(victim).workload())),
        "the surge's record"
    );
    assert!(
        !has_begun(&responder_hold, Some(&surging("another").workload())),
        "a surge for another pod"
    );
}
