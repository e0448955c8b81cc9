//! Tests for reconciling the holds of one pod: activation, owner deletion, release and completion.

use jiff::SignedDuration;

use crate::reconcile::{Input, NodeDrain, Plan, reconcile};
use crate::testing::{Scene, format_plan, hold};
use crate::{OnBusy, OnIdle};
use belay_holds::action::Action;
use belay_holds::view::PodPhase;
use belay_holds::view::hold::{HoldReason, HoldStatus, HoldView, Outcome, Phase};
use belay_testing::after;

const BUSY: &str = "w-pod1-busy";
const RETIRE: &str = "w-pod1-retire";
const NODE_EVENT: &str = "node event: EvictionHeld";
const NOTHING: [[&str; 0]; 0] = [];

/// Returns a busy worker with a pending hold.
fn pending() -> Scene {
    Scene::busy_for(60).holding(HoldReason::Busy, 0)
}

/// Returns a busy worker with an active hold.
fn held() -> Scene {
    pending().with(Scene::settle)
}

/// Returns an idle worker with a pending `Retire` hold, on a cordoned node.
fn retired() -> Scene {
    retired_without_cordon().with(|scene| scene.node = NodeDrain::Cordoned)
}

fn retired_without_cordon() -> Scene {
    Scene::settled("Idle")
        .with(|scene| scene.rule.on_idle = OnIdle::DeleteOwner)
        .holding(HoldReason::Retire, 0)
}

fn status(scene: &Scene) -> &HoldStatus {
    &scene.holds.first().expect("the hold is still there").status
}

/// Returns the plan for the holds of a pod that no longer exists.
fn without_pod(holds: &[HoldView], seconds: i64) -> Plan {
    let input = Input {
        governed: None,
        existing_uid: None,
        siblings: 0,
        holds: holds.iter().collect(),
        node: NodeDrain::None,
        history_ttl: SignedDuration::from_hours(1),
        now: after(seconds),
    };
    reconcile(&input, None)
}

fn updated(plan: &Plan) -> HoldStatus {
    match plan.sequences.iter().flatten().next() {
        Some(Action::UpdateHold { status, .. }) => status.clone(),
        other => panic!("{other:?}"),
    }
}

fn note(plan: &Plan) -> String {
    let event = plan
        .sequences
        .iter()
        .flatten()
        .find_map(|action| match action {
            Action::Event(event) => Some(event),
            _ => None,
        });
    event.expect("an Event").note.clone()
}

#[test]
fn activating_hold_emits_event() {
    let mut scene = pending();
    let plan = scene.reconcile_once();
    assert_eq!(
        format_plan(&plan),
        [[
            format!("{BUSY}: Active Busy"),
            "event: EvictionHeld".into(),
            NODE_EVENT.into()
        ]]
    );
    assert_eq!(
        note(&plan),
        "Holding eviction requested by drainer while the pod's state is Busy, until 20:00:00Z at the latest"
    );
    assert_eq!(
        status(&scene).message,
        "the pod is busy (busy rule worker, states[1])"
    );
    assert_eq!(format_plan(&scene.plan()), NOTHING);
    assert!(
        scene.plan().wake_at <= Some(after(6 * 3600)),
        "the hold must be requeued by its deadline"
    );
}

#[test]
fn node_event_specifies_pod_cause_and_deadline() {
    for (scene, awaited) in [
        (pending(), "the pod is busy (busy rule worker, states[1])"),
        (
            retired(),
            "waiting for the deletion of Runner w to remove the pod",
        ),
    ] {
        let plan = scene.plan();
        let Some(Action::Event(event)) = plan.sequences.iter().flatten().last() else {
            panic!("{plan:?}")
        };
        assert_eq!(
            (
                &*event.namespace,
                event.regarding.kind,
                &*event.regarding.name
            ),
            ("", "Node", "node-1")
        );
        assert_eq!(event.regarding.field.as_deref(), Some("pods[ci/w]"));
        assert_eq!(
            event.note,
            format!("Holding eviction of pod ci/w until 20:00:00Z at the latest: {awaited}")
        );
    }
}

#[test]
fn warns_if_eviction_client_may_time_out() {
    let autoscaler = "system:serviceaccount:kube-system:cluster-autoscaler";
    let scene = pending().with(|scene| scene.holds[0].spec.evictor = autoscaler.into());
    let plan = scene.plan();
    assert_eq!(
        format_plan(&plan),
        [[
            format!("{BUSY}: Active Busy"),
            "event: EvictionHeld".into(),
            "warning: DrainMayNotWait".into(),
            NODE_EVENT.into()
        ]]
    );
    let unnamed = pending().with(|scene| scene.holds[0].spec.evictor.clear());
    assert!(
        note(&unnamed.plan()).starts_with("Holding eviction requested by an unknown client while")
    );
}

#[test]
fn hold_status_shows_pod_state() {
    let mut scene = held();
    for (phase, reason, message) in [
        (
            "Starting",
            "Starting",
            "the pod is starting (busy rule worker, states[2])",
        ),
        (
            "Busy",
            "Busy",
            "the pod is busy (busy rule worker, states[1])",
        ),
        (
            "Idle",
            "Idle",
            "the pod is not busy; waiting for the client to retry the eviction",
        ),
        (
            "Busy",
            "Busy",
            "the pod is busy (busy rule worker, states[1])",
        ),
        (
            "Done",
            "Done",
            "the pod is not busy; waiting for the client to retry the eviction",
        ),
    ] {
        scene.set_owner_phase(phase);
        let actions = format_plan(&scene.reconcile_once());
        assert!(
            actions.contains(&vec![format!("{BUSY}: Active {reason}")]),
            "{phase}: {actions:?}"
        );
        assert_eq!(status(&scene).message, message);
        assert_eq!(
            format_plan(&scene.plan()),
            NOTHING,
            "{phase}: a second reconcile writes nothing"
        );
        if phase == "Done" {
            break;
        }
    }
    let mut scene = held();
    scene.owner = None;
    scene.reconcile_once();
    assert_eq!(
        (&*status(&scene).reason, status(&scene).phase),
        ("Unknown", Phase::Active)
    );
    assert_eq!(
        status(&scene).message,
        "the pod's owner was not found, so the pod is treated as busy (busy rule worker, onUnknown)"
    );
}

#[test]
fn hold_expires_at_deadline_with_event() {
    let mut scene = held().at(6 * 3600 - 120);
    assert_eq!(format_plan(&scene.plan()), NOTHING);
    scene.holds[0].spec.deadline = after(6 * 3600 - 119);
    assert_eq!(scene.plan().wake_at, Some(after(6 * 3600 - 119)));
    let mut scene = scene.at(6 * 3600 - 119);
    let plan = scene.reconcile_once();
    assert_eq!(
        format_plan(&plan),
        [[
            format!("{BUSY}: Released Expired"),
            "warning: HoldExpired".into()
        ]]
    );
    assert_eq!(
        note(&plan),
        "Hold released: timed out waiting for the job to finish (maxBusy of busy rule worker)"
    );
    assert_eq!(
        (status(&scene).outcome, status(&scene).released_at),
        (Some(Outcome::Expired), Some(scene.now))
    );
    assert_eq!(format_plan(&scene.plan()), NOTHING, "a release is final");
    // The hold stays released while the job continues.
    for second in [6 * 3600 - 118, 7 * 3600] {
        let mut scene = scene.clone().at(second);
        scene.settle();
        assert_eq!(
            (status(&scene).phase, status(&scene).outcome),
            (Phase::Released, Some(Outcome::Expired))
        );
    }
    // A hold that is still pending at its deadline also expires.
    let late = pending().with(|scene| scene.holds[0].spec.deadline = after(0));
    assert_eq!(
        format_plan(&late.plan()),
        [[
            format!("{BUSY}: Released Expired"),
            "warning: HoldExpired".into()
        ]]
    );
}

#[test]
fn hold_of_deleted_pod_completes_with_outcome() {
    let hold_with = |reason: HoldReason,
                     phase: Phase,
                     status_reason: &str,
                     outcome: Option<Outcome>| HoldView {
        status: HoldStatus {
            phase,
            reason: status_reason.into(),
            outcome,
            ..HoldStatus::default()
        },
        ..hold(reason, after(0))
    };
    for (name, hold, expected) in [
        (
            "idle when last seen",
            hold_with(HoldReason::Busy, Phase::Active, "Idle", None),
            Outcome::JobEnded,
        ),
        (
            "done when last seen",
            hold_with(HoldReason::Busy, Phase::Active, "Done", None),
            Outcome::JobEnded,
        ),
        (
            "busy when last seen",
            hold_with(HoldReason::Busy, Phase::Active, "Busy", None),
            Outcome::VictimGone,
        ),
        (
            "unknown when last seen",
            hold_with(HoldReason::Busy, Phase::Active, "Unknown", None),
            Outcome::VictimGone,
        ),
        (
            "never reconciled",
            hold_with(HoldReason::Busy, Phase::Pending, "", None),
            Outcome::VictimGone,
        ),
        (
            "expired before",
            hold_with(
                HoldReason::Busy,
                Phase::Released,
                "Expired",
                Some(Outcome::Expired),
            ),
            Outcome::Expired,
        ),
        (
            "retired",
            hold_with(HoldReason::Retire, Phase::Active, "OwnerRetiring", None),
            Outcome::Retired,
        ),
        (
            "retired too late",
            hold_with(
                HoldReason::Retire,
                Phase::Released,
                "Expired",
                Some(Outcome::Expired),
            ),
            Outcome::Expired,
        ),
    ] {
        let plan = without_pod(std::slice::from_ref(&hold), 100);
        assert_eq!(
            format_plan(&plan),
            [[format!("{}: Completed {}", hold.name, expected.as_str())]],
            "{name}"
        );
        let status = updated(&plan);
        assert_eq!(
            (status.outcome, status.completed_at),
            (Some(expected), Some(after(100))),
            "{name}"
        );
        let message = match expected {
            Outcome::Expired => &hold.status.message,
            _ => "pod w no longer exists",
        };
        assert_eq!(status.message, message, "{name}");
        assert!(status.released_at.is_some(), "{name}");
        // A new pod with the same name does not inherit the hold.
        let recreated = Scene::busy_for(60).with(|scene| {
            scene.pod.uid = "pod-2".into();
            scene.holds = vec![hold.clone()];
        });
        let actions = format_plan(&recreated.at(100).plan());
        assert_eq!(
            actions,
            [[format!("{}: Completed {}", hold.name, expected.as_str())]],
            "{name}, pod recreated"
        );
    }
}

#[test]
fn finished_job_completes_hold_as_job_ended() {
    let mut scene = held().with(|scene| scene.set_owner_phase("Done"));
    scene.settle();
    let plan = without_pod(&scene.holds, 30);
    assert_eq!(updated(&plan).outcome, Some(Outcome::JobEnded));
}

#[test]
fn completed_hold_is_deleted_after_ttl() {
    let mut hold = hold(HoldReason::Busy, after(0));
    hold.status = HoldStatus {
        phase: Phase::Completed,
        outcome: Some(Outcome::JobEnded),
        completed_at: Some(after(100)),
        ..HoldStatus::default()
    };
    let plan = without_pod(std::slice::from_ref(&hold), 100 + 3599);
    assert_eq!(
        (format_plan(&plan), plan.wake_at),
        (Vec::new(), Some(after(100 + 3600)))
    );
    let plan = without_pod(std::slice::from_ref(&hold), 100 + 3600);
    assert_eq!(format_plan(&plan), [[format!("{BUSY}: delete")]]);
}

#[test]
fn hold_is_deleted_after_an_idle_minute() {
    let mut scene = held().with(|scene| scene.set_owner_phase("Idle"));
    scene.reconcile_once();
    scene.reconcile_once();
    let scene = scene.at(59);
    assert!(
        !format_plan(&scene.plan())
            .iter()
            .flatten()
            .any(|word| word.contains("delete"))
    );
    assert!(scene.plan().wake_at <= Some(after(60)));
    let mut scene = scene.at(60);
    scene.settle();
    assert!(scene.holds.is_empty());
    assert_eq!(
        (scene.memory.clone(), scene.plan().wake_at),
        (None, None),
        "no memory or requeue should remain"
    );
}

/// A starting pod is held, so its eviction client has had no chance to evict it.
#[test]
fn time_in_starting_does_not_count_toward_idle_minute() {
    let mut scene = Scene::settled("Starting").holding(HoldReason::Busy, 0);
    scene.settle();
    scene.set_owner_phase("Idle");

    for (second, expected_holds) in [(90, 1), (149, 1), (150, 0)] {
        scene.now = after(second);
        scene.settle();
        assert_eq!(scene.holds.len(), expected_holds, "after {second} s");
    }
}

#[test]
fn controller_restart_resets_idle_minute() {
    let mut scene = held().with(|scene| scene.set_owner_phase("Idle"));
    scene.reconcile_once();
    let mut scene = scene.at(59).with(|scene| scene.memory = None);
    scene.settle();
    let mut scene = scene.at(118);
    scene.settle();
    assert_eq!(scene.holds.len(), 1);
    let mut scene = scene.at(119);
    scene.settle();
    assert!(scene.holds.is_empty());
}

#[test]
fn released_hold_of_idle_pod_is_deleted() {
    for phase in [Phase::Released, Phase::Completed] {
        let mut scene = Scene::settled("Idle")
            .holding(HoldReason::Busy, 0)
            .with(|scene| {
                scene.holds[0].status = HoldStatus {
                    phase,
                    reason: "Expired".into(),
                    outcome: Some(Outcome::Expired),
                    released_at: Some(after(0)),
                    ..HoldStatus::default()
                };
            });
        scene.settle();
        let mut scene = scene.at(60);
        scene.settle();
        assert!(
            scene.holds.is_empty(),
            "{phase:?}: the next job must get a new hold"
        );
    }
}

/// A job that is killed with its pod did not finish.
#[test]
fn state_of_terminating_pod_is_ignored() {
    let mut scene = held().with(|scene| {
        scene.pod.terminating = true;
        scene.set_owner_phase("Done");
    });
    assert_eq!(format_plan(&scene.reconcile_once()), NOTHING);
    let final_status = updated(&without_pod(&scene.holds, 60));
    assert_eq!(final_status.outcome, Some(Outcome::VictimGone));
    // The job of a pod that succeeded did finish.
    let mut scene = held().with(|scene| {
        scene.pod.terminating = true;
        scene.pod.phase = PodPhase::Succeeded;
    });
    scene.reconcile_once();
    assert_eq!(
        updated(&without_pod(&scene.holds, 60)).outcome,
        Some(Outcome::JobEnded)
    );
}

/// A client that rarely retries may find the worker busy with a new job each time. The hold keeps one deadline.
#[test]
fn consecutive_jobs_do_not_extend_hold() {
    let mut scene = held();
    for second in [20, 40, 60, 80] {
        scene.set_owner_phase("Idle");
        let mut idle = scene.clone().at(second);
        idle.settle();
        idle.set_owner_phase("Busy");
        let mut busy = idle.at(second + 10);
        busy.settle();
        assert_eq!(busy.holds.len(), 1, "{second}");
        assert_eq!(busy.holds[0].spec.deadline, after(6 * 3600));
        scene = busy;
    }
}

/// Two watches deliver the pod, and one can be ahead. If no rule selects the pod for longer, its labels or the rules
/// have changed.
#[test]
fn hold_of_unselected_pod_completes_after_grace() {
    let hold = hold(HoldReason::Busy, after(0));
    let plan = |seconds| {
        let uid = hold.spec.victim_uid.clone();
        let input = Input {
            governed: None,
            existing_uid: Some(&uid),
            siblings: 0,
            holds: vec![&hold],
            node: NodeDrain::None,
            history_ttl: SignedDuration::from_hours(1),
            now: after(seconds),
        };
        reconcile(&input, None)
    };
    assert_eq!(format_plan(&plan(299)), NOTHING);
    assert_eq!(plan(299).wake_at, Some(after(300)));
    assert_eq!(
        format_plan(&plan(300)),
        [[format!("{BUSY}: Completed NotNeeded")]]
    );
    assert_eq!(
        updated(&plan(300)).message,
        "pod w is no longer selected by a busy rule"
    );
}

#[test]
fn shared_or_terminating_owner_is_not_deleted() {
    let scene = retired();
    let rule = scene.compiled();
    let plan = |siblings| {
        let input = Input {
            governed: Some((&rule, scene.state_inputs())),
            existing_uid: Some(&scene.pod.uid),
            siblings,
            holds: scene.holds.iter().collect(),
            node: scene.node,
            history_ttl: SignedDuration::from_hours(1),
            now: scene.now,
        };
        reconcile(&input, None)
    };
    assert_eq!(
        format_plan(&plan(1)),
        NOTHING,
        "the owner's other pods may be busy"
    );
    assert!(
        format_plan(&plan(0))
            .concat()
            .iter()
            .any(|word| word.ends_with(": delete"))
    );
    let owner_terminating =
        retired().with(|scene| scene.owner.as_mut().expect("the owner").terminating = true);
    assert_eq!(
        format_plan(&owner_terminating.plan()),
        [[format!("{RETIRE}: Active OwnerRetiring"), NODE_EVENT.into()]],
        "already being deleted"
    );
}

#[test]
fn hold_is_released_when_rule_stops_holding() {
    let mut scene = held().with(|scene| scene.rule.on_busy = OnBusy::Allow);
    let plan = scene.reconcile_once();
    assert_eq!(
        format_plan(&plan),
        [[
            format!("{BUSY}: Released NotNeeded"),
            "event: EvictionReleased".into()
        ]]
    );
    assert_eq!(
        note(&plan),
        "Hold released: busy rule worker no longer holds busy pods"
    );
    // The same applies if the rule stops deleting owners.
    let mut scene = retired().with(|scene| scene.rule.on_idle = OnIdle::Allow);
    let plan = scene.reconcile_once();
    assert_eq!(
        format_plan(&plan),
        [[
            format!("{RETIRE}: Released NotNeeded"),
            "event: EvictionReleased".into()
        ]]
    );
    assert_eq!(
        note(&plan),
        "Hold released: busy rule worker no longer deletes the owners of idle pods"
    );
}

#[test]
fn the_owner_is_deleted_once() {
    let mut scene = retired();
    let plan = scene.reconcile_once();
    let expected = [
        "Runner.ci.example w runner-1: delete".to_owned(),
        format!("{RETIRE}: Active OwnerRetiring"),
        "event: OwnerRetired".into(),
        NODE_EVENT.into(),
    ];
    assert_eq!(format_plan(&plan), [expected]);
    assert_eq!(
        note(&plan),
        "Deleted Runner w instead of evicting its idle pod, so that no job is lost (eviction requested by drainer)"
    );
    assert_eq!(
        status(&scene).message,
        "waiting for the deletion of Runner w to remove the pod"
    );
    // The hold waits for the owner's finalizer, regardless of the pod's state.
    for phase in ["Idle", "Busy", "Idle", "Done"] {
        scene.set_owner_phase(phase);
        scene.settle();
        assert_eq!(
            (&*status(&scene).reason, status(&scene).phase),
            ("OwnerRetiring", Phase::Active),
            "{phase}"
        );
        scene.now += SignedDuration::from_secs(100);
    }
    // A restarted controller does not delete the owner again.
    scene.memory = None;
    assert!(
        !format_plan(&scene.plan())
            .iter()
            .flatten()
            .any(|word| word.contains("delete"))
    );
    let plan = without_pod(&scene.holds, 1000);
    assert_eq!(updated(&plan).outcome, Some(Outcome::Retired));
}

/// Deletion and status update are one sequence. If the deletion fails, the update is skipped and both are retried.
#[test]
fn owner_is_deleted_before_status_update() {
    let plan = retired().plan();
    let kinds: Vec<_> = plan.sequences[0]
        .iter()
        .map(|action| match action {
            Action::DeleteOwner { owner, .. } => {
                assert_eq!(
                    (&*owner.name, &*owner.uid, &*owner.resource_version),
                    ("w", "runner-1", "")
                );
                "delete"
            }
            Action::UpdateHold { .. } => "status",
            Action::Event(_) => "event",
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(kinds, ["delete", "status", "event", "event"]);
}

#[test]
fn retire_hold_expires_with_event() {
    let mut scene = retired().with(Scene::settle).at(6 * 3600);
    let plan = scene.reconcile_once();
    assert_eq!(
        format_plan(&plan),
        [[
            format!("{RETIRE}: Released Expired"),
            "warning: HoldExpired".into()
        ]]
    );
    assert_eq!(
        note(&plan),
        "Hold released: timed out waiting for the deletion of the pod's owner"
    );
}

#[test]
fn owner_is_deleted_only_on_a_node_with_a_removal_signal() {
    for node in [NodeDrain::None, NodeDrain::Unknown] {
        let mut scene = retired_without_cordon().with(|scene| scene.node = node);
        assert_eq!(
            format_plan(&scene.reconcile_once()),
            [[format!("{RETIRE}: Active AwaitingNodeRemoval")]]
        );
        assert_eq!(format_plan(&scene.plan()), NOTHING);

        scene.node = NodeDrain::Cordoned;
        let actions = format_plan(&scene.plan());
        assert_eq!(actions[0][0], "Runner.ci.example w runner-1: delete");
    }
}

#[test]
fn retire_hold_without_a_removal_signal_expires() {
    let mut scene = retired_without_cordon().with(Scene::settle).at(6 * 3600);
    assert_eq!(
        note(&scene.reconcile_once()),
        "Hold released: timed out waiting for the node to be cordoned"
    );

    // The descheduler retries every five minutes, and must find the release.
    let scene = scene.at(6 * 3600 + 5 * 60).with(Scene::settle);
    assert_eq!(status(&scene).phase, Phase::Released);
    let scene = scene.at(7 * 3600).with(Scene::settle);
    assert_eq!(scene.holds, []);
}

#[test]
fn job_ends_a_retire_hold_that_awaits_a_removal_signal() {
    let mut scene = retired_without_cordon().with(Scene::settle);
    scene.set_owner_phase("Busy");
    scene.settle();
    assert_eq!(scene.holds, []);
}

#[test]
fn holds_are_reconciled_in_stable_order() {
    let mut scene = pending().holding(HoldReason::Retire, 5);
    scene.node = NodeDrain::Cordoned;
    scene.rule.on_idle = OnIdle::DeleteOwner;
    let expected = [
        vec![
            "Runner.ci.example w runner-1: delete".to_owned(),
            format!("{RETIRE}: Active OwnerRetiring"),
            "event: OwnerRetired".into(),
            NODE_EVENT.into(),
        ],
        vec![
            format!("{BUSY}: Active Busy"),
            "event: EvictionHeld".into(),
            NODE_EVENT.into(),
        ],
    ];
    assert_eq!(format_plan(&scene.plan()), expected);
    scene.holds.reverse();
    assert_eq!(format_plan(&scene.plan()), expected);
}

#[test]
fn hold_remains_while_pod_is_terminating() {
    for phase in ["Busy", "Idle"] {
        let mut scene = held().with(|scene| scene.pod.terminating = true);
        scene.set_owner_phase(phase);
        scene.settle();
        let mut scene = scene.at(600);
        scene.settle();
        assert_eq!(scene.holds.len(), 1, "{phase}");
    }
}

/// A user who can create holds must not gain the controller's permission to delete objects.
#[test]
fn only_the_actual_owner_is_deleted() {
    type Bend = fn(&mut Scene);
    for (name, modify) in [
        (
            "another object of the kind",
            (|scene| scene.holds[0].spec.workload.uid = "runner-2".into()) as Bend,
        ),
        ("another kind", |scene| {
            scene.holds[0].spec.workload.kind = "RunnerSet".into();
        }),
        ("another group", |scene| {
            scene.holds[0].spec.workload.group = "apps".into();
        }),
        ("the hold has no workload", |scene| {
            scene.holds[0].spec.workload = belay_holds::view::hold::WorkloadRef::default();
        }),
        ("the pod's owner is missing", |scene| scene.owner = None),
        ("a cluster-scoped owner", |scene| {
            scene.owner.as_mut().unwrap().namespace = "".into();
        }),
    ] {
        let scene = retired().with(modify);
        let actions = format_plan(&scene.plan());
        assert!(
            !actions.iter().flatten().any(|word| word.contains("delete")),
            "{name}: {actions:?}"
        );
        assert!(
            scene.plan().wake_at <= Some(after(6 * 3600)),
            "{name}: the hold still expires"
        );
    }
}

#[test]
fn deadline_of_the_node_ends_the_hold_and_the_hints() {
    for (deadline, is_protected) in [(1, true), (0, false)] {
        let mut scene = held().with(|scene| {
            scene.node = NodeDrain::Terminating {
                deadline: after(deadline),
            }
        });
        assert_eq!(
            format_plan(&scene.plan())
                .concat()
                .contains(&"warning: NodeTerminating".to_owned()),
            !is_protected
        );
        scene.settle();
        assert_eq!(
            status(&scene).outcome,
            (!is_protected).then_some(Outcome::Expired)
        );
        assert_eq!(
            scene
                .marks()
                .contains(&"karpenter.sh/do-not-disrupt=true".to_owned()),
            is_protected
        );
        assert_eq!(scene.plan().wake_at == Some(after(deadline)), is_protected);
    }
}

#[test]
fn status_names_the_exited_containers_of_a_busy_pod() {
    let scene = pending()
        .with(|scene| scene.pod.exited_containers = vec!["work".into()])
        .with(Scene::settle);
    assert!(
        status(&scene)
            .message
            .contains("containers have exited: work"),
        "{}",
        status(&scene).message
    );
}
