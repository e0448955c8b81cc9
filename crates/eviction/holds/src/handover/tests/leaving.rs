//! Proactive handovers.

use jiff::{SignedDuration, Timestamp};
use proptest::prelude::*;

use crate::action::Action;
use crate::handover::plan::{Input, Plan};
use crate::handover::reconcile::reconcile;
use crate::handover::{HandoverRules, Workload};
use crate::node_removal::NodeRemoval;
use crate::policy::{Mode, Trigger};
use crate::testing::{OLD, Scene, VICTIM, describe_plan, hold, pod};
use crate::view::Strategy;
use crate::view::hold::{HoldTrigger, HoldView, Outcome, Phase};
use belay_testing::{START, after, runner};

/// A scene with the removal state of `node-1`.
#[derive(Clone)]
struct Case {
    scene: Scene,
    node: Option<NodeRemoval>,
    rules: HandoverRules,
}

fn removal_since(since: Timestamp) -> NodeRemoval {
    NodeRemoval {
        by: "cordoned".into(),
        since,
        soft: false,
        notice: None,
        deadline: None,
        grace_deadline: None,
        node_created_at: Timestamp::UNIX_EPOCH,
        traits: <_>::default(),
        only_cordoned: false,
        groups: <_>::default(),
        tainted_by: None,
    }
}

/// Returns a case with `trigger: OnDoom`, in which the pod's node has been cordoned for a minute.
fn cordoned() -> Case {
    let mut scene = Scene::quiet();
    scene.protection.as_mut().unwrap().settings.trigger = Trigger::OnNodeRemoval;
    Case {
        scene,
        node: Some(removal_since(after(-60))),
        rules: HandoverRules::default(),
    }
}

/// Returns a proactive hold for the pod.
fn proactive_hold() -> HoldView {
    let mut hold = hold(VICTIM, OLD);
    hold.spec.trigger = HoldTrigger::NodeRemoval;
    hold.spec.evictor = String::new();
    hold
}

impl Case {
    fn with(mut self, modify: impl FnOnce(&mut Self)) -> Self {
        modify(&mut self);
        self
    }

    fn scaling(self) -> Self {
        self.with(|case| case.scene.protection.as_mut().unwrap().settings.mode = Mode::Scale)
    }

    fn soft(self) -> Self {
        self.with(|case| case.node.as_mut().unwrap().soft = true)
    }

    fn plan(&self) -> Plan {
        let scene = &self.scene;
        let node_removals = self
            .node
            .iter()
            .map(|removal| ("node-1", removal))
            .collect();
        let workload = Workload {
            node_removals,
            ..scene.workload()
        };
        let pod_for = |hold: &HoldView| {
            scene
                .pods
                .iter()
                .find(|pod| *pod.uid == *hold.spec.victim_uid)
        };
        reconcile(&Input {
            preflight: None,
            trials: &[],
            workload: Some(&workload),
            protection: scene.protection.as_ref(),
            holds: scene
                .holds
                .iter()
                .map(|hold| (hold, pod_for(hold)))
                .collect(),
            live: None,
            refused: None,
            rules: &self.rules,
            now: scene.now,
            outlook: None,
        })
    }

    /// Returns the deadlines of the holds that the plan creates.
    fn deadlines(&self) -> Vec<Timestamp> {
        let plan = self.plan();
        let created = plan
            .sequences
            .iter()
            .flatten()
            .filter_map(|action| match action {
                Action::CreateHold { spec, .. } => Some(spec.deadline),
                _ => None,
            });
        created.collect()
    }
}

#[test]
fn node_removal_starts_handover_of_serving_pod() {
    let started = vec![vec!["web-7d9f-x: hold, Doom", "event: NodeAboutToGo"]];
    let nothing: Vec<Vec<&str>> = Vec::new();
    let table = vec![
        ("cordoned long enough", cordoned(), &started),
        (
            "a policy that waits for evictions",
            cordoned().with(|case| {
                case.scene.protection.as_mut().unwrap().settings.trigger = Trigger::OnEviction;
            }),
            &nothing,
        ),
        (
            "no protection",
            cordoned().with(|case| case.scene.protection = None),
            &nothing,
        ),
        (
            "a node that is not being removed",
            cordoned().with(|case| case.node = None),
            &nothing,
        ),
        (
            "a soft signal, Restart",
            cordoned()
                .soft()
                .with(|case| case.rules.soft_signals = true),
            &nothing,
        ),
        (
            "a soft signal, Scale, not enabled",
            cordoned().soft().scaling(),
            &nothing,
        ),
        (
            "a soft signal, Scale",
            cordoned()
                .soft()
                .scaling()
                .with(|case| case.rules.soft_signals = true),
            &started,
        ),
        ("a hard signal, Scale", cordoned().scaling(), &started),
        (
            "Belay's own taint",
            cordoned().with(|case| case.node.as_mut().unwrap().by = "Belay".into()),
            &nothing,
        ),
        (
            "a paused Deployment",
            cordoned().with(|case| case.scene.deployment.paused = true),
            &nothing,
        ),
        (
            "a Recreate Deployment, Scale",
            cordoned().scaling().with(|case| {
                case.scene.deployment.strategy = Strategy::Recreate;
            }),
            &nothing,
        ),
        (
            "a pod that does not serve",
            cordoned().with(|case| case.scene.victim().ready_since = None),
            &nothing,
        ),
        (
            "a terminating pod",
            cordoned().with(|case| case.scene.victim().terminating = true),
            &nothing,
        ),
        (
            "a busy pod",
            cordoned().with(|case| case.scene.victim().has_busy_hints = true),
            &nothing,
        ),
        (
            "a pod elsewhere",
            cordoned().with(|case| case.scene.victim().node = Some("node-2".into())),
            &nothing,
        ),
        (
            "a pod that a rollout has already replaced",
            cordoned().with(|case| {
                let settings = case.scene.protection.clone();
                case.scene = Scene {
                    protection: settings,
                    holds: Vec::new(),
                    ..Scene::ready_for(10)
                };
            }),
            &nothing,
        ),
    ];
    for (name, case, expected) in table {
        assert_eq!(describe_plan(&case.plan()), *expected, "{name}");
    }
}

#[test]
fn pod_gets_no_new_hold_until_previous_one_completes() {
    for phase in [
        Phase::Pending,
        Phase::Active,
        Phase::Released,
        Phase::Completed,
    ] {
        let mut case = cordoned();
        let mut hold = proactive_hold();
        hold.status.phase = phase;
        case.scene.holds.push(hold);
        assert_eq!(
            case.deadlines().len(),
            usize::from(phase == Phase::Completed),
            "{phase:?}"
        );
    }
}

#[test]
fn several_pods_of_one_workload_begin_together() {
    let case = cordoned().scaling().with(|case| {
        case.scene.deployment.replicas = 2;
        case.scene.pods.push(pod("web-7d9f-a", OLD, "node-1"));
    });
    let actions = describe_plan(&case.plan());
    assert_eq!(
        actions.iter().map(|step| &*step[0]).collect::<Vec<_>>(),
        ["web-7d9f-a: hold, Doom", "web-7d9f-x: hold, Doom"]
    );
}

#[test]
fn signal_must_be_stable_before_handover_starts() {
    let case = cordoned().with(|case| case.node = Some(removal_since(after(-29))));
    let plan = case.plan();
    assert_eq!((plan.sequences.len(), plan.wake_at), (0, Some(after(1))));
    assert_eq!(
        cordoned()
            .with(|case| case.node = Some(removal_since(after(-30))))
            .deadlines(),
        [after(600)]
    );
}

#[test]
fn notice_period_skips_stability_wait() {
    let with_notice = |since, seconds| {
        let notice = Some(SignedDuration::from_secs(seconds));
        cordoned().with(|case| {
            case.node = Some(NodeRemoval {
                notice,
                ..removal_since(since)
            });
        })
    };
    assert_eq!(
        with_notice(START, 90).deadlines(),
        [after(90)],
        "starts immediately, capped by the notice period"
    );
    assert_eq!(
        with_notice(START, 3600).deadlines(),
        [after(600)],
        "capped by the policy"
    );
    assert_eq!(
        with_notice(after(-90), 90).deadlines(),
        [],
        "the notice period has already ended"
    );
}

#[test]
fn requested_hold_expires_with_notice_period() {
    let mut case = cordoned();
    case.scene.holds.push(hold(VICTIM, OLD));
    case.node = Some(NodeRemoval {
        notice: Some(SignedDuration::from_secs(90)),
        ..removal_since(START)
    });
    let plan = case.plan();
    let records = plan
        .sequences
        .iter()
        .flatten()
        .find_map(|action| match action {
            Action::PatchTemplate { records, .. } => Some(records.clone()),
            _ => None,
        });
    assert_eq!(records.unwrap()[0].deadline, after(90));
    case.scene.now = after(80);
    case.scene.holds[0].spec.requested_at = after(50);
    assert_eq!(case.plan().wake_at, Some(after(90)));
    case.scene.now = after(90);
    assert_eq!(
        describe_plan(&case.plan())[0],
        [
            "web-7d9f-x-web7d9fx: Released Expired",
            "warning: HandoverFailed"
        ]
    );
}

#[test]
fn proactive_hold_restarts_without_eviction_held_event() {
    let mut case = cordoned();
    case.scene.holds.push(proactive_hold());
    let actions = describe_plan(&case.plan());
    assert_eq!(
        actions,
        [[
            "web-7d9f-x-web7d9fx: Active AwaitingRestart",
            "template: slot a, records web-7d9f-x-uid",
            "event: HandoverStarted"
        ]]
    );
}

#[test]
fn hold_is_deleted_if_signal_clears_before_handover() {
    let withdrawn = ["web-7d9f-x-web7d9fx: delete", "event: NodeStays"];
    let actions_without_signal = |modify: &dyn Fn(&mut Case)| {
        let mut case = cordoned();
        case.scene.holds.push(proactive_hold());
        case.node = None;
        modify(&mut case);
        describe_plan(&case.plan()).concat()
    };
    assert_eq!(actions_without_signal(&|_| {}), withdrawn);
    assert_eq!(
        actions_without_signal(&|case| case.scene.holds[0].status.phase = Phase::Active),
        withdrawn,
        "no restart has started"
    );
    assert_eq!(
        actions_without_signal(&|case| case.node = Some(NodeRemoval {
            soft: true,
            ..removal_since(START)
        })),
        withdrawn,
        "only a soft signal remains"
    );
    let is_kept = |modify: &dyn Fn(&mut Case)| {
        actions_without_signal(modify)
            .iter()
            .all(|word| !word.contains("delete"))
    };
    assert!(
        is_kept(&|case| case.node = Some(removal_since(START))),
        "the signal is back"
    );
    assert!(
        is_kept(&|case| case.scene.holds[0].status.last_requested_at = Some(START)),
        "eviction was requested"
    );
    assert!(
        is_kept(&|case| case.scene.holds[0].spec.trigger = HoldTrigger::Eviction),
        "an eviction created the hold"
    );
    assert!(
        is_kept(&|case| case.scene.holds[0].status.from_revision = Some(1)),
        "a restart may be written"
    );
    assert!(
        is_kept(&|case| case.scene.holds[0].status.phase = Phase::Released),
        "already released"
    );
    assert!(
        is_kept(&|case| case.scene.victim().terminating = true),
        "the pod is terminating"
    );
    assert!(
        is_kept(&|case| case.scene.protection = None),
        "without protection, the hold is released instead"
    );
}

#[test]
fn failed_proactive_handover_prevents_further_ones() {
    for (outcome, should_start) in [
        (Outcome::Expired, false),
        (Outcome::Failed, false),
        (Outcome::Reverted, false),
        (Outcome::Abandoned, false),
        (Outcome::HandedOver, true),
        (Outcome::VictimGone, true),
    ] {
        let mut case = cordoned();
        let mut former = proactive_hold();
        former.name = "former".into();
        former.spec.victim_uid = "former-uid".into();
        former.spec.victim_node = "node-0".into();
        former.status.phase = Phase::Completed;
        former.status.outcome = Some(outcome);
        case.scene.holds.push(former.clone());
        assert_eq!(!case.deadlines().is_empty(), should_start, "{outcome:?}");
        case.scene.holds[0].spec.trigger = HoldTrigger::Eviction;
        assert_eq!(
            case.deadlines().len(),
            1,
            "{outcome:?} of a requested eviction must not prevent a handover"
        );
        case.scene.holds[0].spec.victim_node = "node-1".into();
        assert_eq!(
            case.deadlines().is_empty(),
            outcome == Outcome::HandedOver,
            "only a replacement on the same node prevents another handover"
        );
    }
}

#[test]
fn replacement_on_same_node_is_skipped_until_signal_clears() {
    let mut former = proactive_hold();
    former.spec.victim_uid = "former-uid".into();
    (former.status.phase, former.status.outcome) = (Phase::Completed, Some(Outcome::HandedOver));
    former.status.completed_at = Some(after(10));
    // One day later, with a controller that first observed the signal a minute ago.
    let mut case =
        cordoned().with(|case| (case.scene.now, case.scene.holds) = (after(86_400), vec![former]));
    case.node = Some(removal_since(after(86_340)));
    assert_eq!(describe_plan(&case.plan()), [[""; 0]; 0]);

    let plan_without_signal = case.clone().with(|case| case.node = None).plan();
    let [Action::UpdateHold { status, .. }] = &plan_without_signal.sequences.concat()[..] else {
        panic!("{plan_without_signal:?}")
    };
    case.scene.holds[0].status = status.clone();
    assert_eq!(case.deadlines().len(), 1);
}

/// Generates a node's signal (none, soft or hard) and its duration in seconds.
fn signal_periods() -> impl proptest::strategy::Strategy<Value = (Option<bool>, i64)> {
    (proptest::option::of(any::<bool>()), 1..30_i64)
}

proptest! {
    #![proptest_config(runner(512))]

    /// Each hard signal is shorter than the stability period, and is followed by a soft signal or none.
    #[test]
    fn flapping_signals_start_no_handover(
        pattern in proptest::collection::vec(signal_periods(), 1..40),
        scales in any::<bool>(),
    ) {
        let mut case = cordoned();
        if scales {
            case = case.scaling();
        }
        case.node = None;
        let mut last = None;
        for (soft, seconds) in pattern {
            // Two consecutive hard signals would be one long signal.
            let soft = if last == Some(Some(false)) && soft == Some(false) { None } else { soft };
            last = Some(soft);
            let now = case.scene.now;
            let judged = soft.map(|soft| NodeRemoval { by: "a signal".into(), soft, ..NodeRemoval::default() });
            case.node = judged.map(|judged| NodeRemoval::observe(case.node.as_ref(), judged, now));
            prop_assert_eq!(case.deadlines(), []);
            // Reconcile again just before the signal changes.
            case.scene.now = now + SignedDuration::from_secs(seconds) - SignedDuration::from_millis(1);
            prop_assert_eq!(case.deadlines(), []);
            case.scene.now = now + SignedDuration::from_secs(seconds);
        }
    }

    /// For any sequence of signals and reconciles, a pod never gets two holds or two restarts, and a soft signal never
    /// triggers a restart.
    #[test]
    fn no_pod_gets_two_holds(
        pattern in proptest::collection::vec((proptest::option::of(any::<bool>()), 1..120_i64), 1..30),
        soft_signals in any::<bool>(),
    ) {
        let mut case = cordoned();
        case.rules.soft_signals = soft_signals;
        case.node = None;
        let mut restarts = 0;
        for (soft, seconds) in pattern {
            let now = case.scene.now;
            let judged = soft.map(|soft| NodeRemoval { by: "a signal".into(), soft, ..NodeRemoval::default() });
            case.node = judged.map(|judged| NodeRemoval::observe(case.node.as_ref(), judged, now));
            case.scene.now = now + SignedDuration::from_secs(seconds);
            for _ in 0..2 {
                let is_hard = case.node.as_ref().is_some_and(|node| !node.soft);
                for action in case.plan().sequences.concat() {
                    match action {
                        Action::CreateHold { spec, .. } => {
                            prop_assert!(is_hard, "a soft signal triggered a restart");
                            prop_assert!(case.scene.holds.is_empty(), "the pod got a second hold");
                            case.scene.holds.push(HoldView { spec, ..proactive_hold() });
                        }
                        Action::DeleteHold { .. } => case.scene.holds.clear(),
                        Action::UpdateHold { status, .. } => case.scene.holds[0].status = status,
                        Action::PatchTemplate { slot, records, .. } => {
                            restarts += 1;
                            case.scene.deployment.slot = slot;
                            case.scene.deployment.records = records;
                            case.scene.deployment.generation += 1;
                        }
                        _ => {}
                    }
                }
            }
        }
        prop_assert!(restarts <= 1, "{restarts} restarts");
    }
}

#[test]
fn deadline_shortened_by_notice_survives_leader_change() {
    let deadlines = |case: &Case| {
        let updates =
            case.plan()
                .sequences
                .concat()
                .into_iter()
                .filter_map(|action| match action {
                    Action::UpdateHold { status, .. } => Some(status.deadline),
                    _ => None,
                });
        updates.collect::<Vec<_>>()
    };
    let with_notice = |scene: Scene, since| {
        let node = NodeRemoval {
            notice: Some(SignedDuration::from_secs(90)),
            ..removal_since(since)
        };
        Case {
            scene,
            node: Some(node),
            rules: HandoverRules::default(),
        }
    };
    assert_eq!(
        deadlines(&with_notice(Scene::requested(), START)),
        [Some(after(90))],
        "in the hold's first status update"
    );
    let mut waiting = Scene::restarted();
    let actions = Case {
        node: None,
        ..with_notice(waiting.clone(), START)
    }
    .plan()
    .sequences
    .concat();
    if let Some(Action::UpdateHold { status, .. }) = actions.first() {
        waiting.holds[0].status = status.clone();
    }
    assert_eq!(
        deadlines(&Case {
            node: None,
            ..with_notice(waiting.clone(), START)
        }),
        [],
        "nothing changed"
    );
    assert_eq!(
        deadlines(&with_notice(waiting.clone(), START)),
        [Some(after(90))],
        "in a separate write"
    );
    // The hold's view now has the shorter deadline. The next leader observes the notice later.
    waiting.holds[0].status.deadline = Some(after(90));
    waiting.holds[0].spec.deadline = after(90);
    waiting.now = after(80);
    let next = with_notice(waiting, after(60));
    assert_eq!(
        (deadlines(&next), next.plan().wake_at),
        (vec![Some(after(90))], Some(after(90))),
        "the stored deadline still applies"
    );
}
