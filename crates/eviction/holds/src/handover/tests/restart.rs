//! Restart handovers, from the recorded hold to the rollout.

use crate::action::Action;
use crate::testing::{NEW, OLD, Scene, VICTIM, describe_plan, hold, pod, record, replica_set};
use crate::view::handover::HandoverRecord;
use crate::view::hold::{HoldStatus, Phase};
use crate::view::{ObjectRef, PodPhase, Strategy};
use belay_testing::after;

/// Compares each scene's plan with the expected lines. An empty line separates sequences.
fn check(table: Vec<(&str, Scene, &[&str])>) {
    for (name, scene, expected) in table {
        let plan = scene.plan();
        assert_eq!(
            describe_plan(&plan).join(&String::new()),
            expected,
            "{name}"
        );
    }
}

const RESTART: &[&str] = &[
    "web-7d9f-x-web7d9fx: Active AwaitingRestart",
    "event: EvictionHeld",
    "template: slot a, records web-7d9f-x-uid",
    "event: HandoverStarted",
];

#[test]
fn a_steady_workload_is_restarted_once() {
    let active = |modify: fn(&mut Scene)| {
        Scene::restarted().with(|scene| {
            scene.deployment = Scene::quiet().deployment;
            modify(scene);
        })
    };
    check(vec![
        ("RollingUpdate", Scene::requested(), RESTART),
        ("Recreate", Scene::requested().recreated(), RESTART),
        (
            "Recreate, on a node without a removal signal",
            Scene::requested().with(|scene| scene.deployment.strategy = Strategy::Recreate),
            &[
                "web-7d9f-x-web7d9fx: Active AwaitingNodeRemoval",
                "event: EvictionHeld",
            ],
        ),
        (
            "the hold was updated but the restart failed: both are retried, without a duplicate Event",
            active(|_| ()),
            &[RESTART[0], RESTART[2], RESTART[3]],
        ),
        (
            "the template already uses slot a",
            Scene::requested().with(|scene| {
                scene.deployment.slot = Some("a".into());
                scene.sets[0].slot = Some("a".into());
            }),
            &[
                "web-7d9f-x-web7d9fx: Active AwaitingRestart",
                "event: EvictionHeld",
                "template: slot b, records web-7d9f-x-uid",
                "event: HandoverStarted",
            ],
        ),
        (
            "records of other pods are kept",
            Scene::requested().with(|scene| {
                scene.deployment.records = vec![HandoverRecord {
                    victim: "earlier".into(),
                    ..record()
                }];
            }),
            &[
                "web-7d9f-x-web7d9fx: Active AwaitingRestart",
                "event: EvictionHeld",
                "template: slot a, records earlier web-7d9f-x-uid",
                "event: HandoverStarted",
            ],
        ),
    ]);
}

#[test]
fn restart_includes_preconditions_and_record() {
    let scene = Scene::requested().with(|scene| {
        scene.now = after(3);
        scene.protection.as_mut().unwrap().settings.field_manager =
            Some("flux-client-side-apply".into());
    });
    let plan = scene.plan();
    let [
        Action::UpdateHold { hold, status, .. },
        Action::Event(_),
        Action::Event(_),
        patch,
        ..,
    ] = &plan.sequences[0][..]
    else {
        panic!("{plan:?}");
    };
    let expected = ObjectRef {
        namespace: "shop".into(),
        name: "web-7d9f-x-web7d9fx".into(),
        uid: "web-7d9f-x-hold".into(),
        resource_version: "7".into(),
    };
    assert_eq!(hold, &expected);
    assert_eq!(
        status.from_revision,
        Some(1),
        "the revision is recorded before the restart is written"
    );
    assert_eq!(
        status.restarted_at, None,
        "the restart has not been observed yet"
    );
    let deployment = ObjectRef {
        namespace: "shop".into(),
        name: "web".into(),
        uid: "web-uid".into(),
        resource_version: "100".into(),
    };
    let expected = Action::PatchTemplate {
        deployment,
        slot: Some("a".into()),
        records: vec![HandoverRecord {
            restarted_at: after(3),
            ..record()
        }],
        raise_min_ready_from: None,
    };
    assert_eq!(patch, &expected);
    assert_eq!(
        plan.field_manager.as_deref(),
        Some("flux-client-side-apply")
    );
    assert_eq!(
        plan.wake_at,
        Some(after(63)),
        "the hold is requeued for the end of its first step"
    );
}

#[test]
fn eviction_held_event_reports_user_and_deadline() {
    let note = |evictor: &str| {
        let scene = Scene::requested().with(|scene| scene.holds[0].spec.evictor = evictor.into());
        let notes = scene
            .plan()
            .sequences
            .concat()
            .into_iter()
            .find_map(|action| match action {
                Action::Event(event) if event.reason == "EvictionHeld" => {
                    Some((event.note, event.related.expect("the held pod").uid))
                }
                _ => None,
            });
        notes.expect("an EvictionHeld Event")
    };
    let (text, uid) = note("drainer");
    assert_eq!(
        text,
        "Holding eviction of pod web-7d9f-x from node node-1, requested by drainer, while its Deployment replaces it; \
         the hold ends by 14:10:00Z at the latest"
    );
    assert_eq!(uid, "web-7d9f-x-uid");
    assert!(note("").0.contains("requested by an unknown client"));
}

/// Applies the planned status updates to the scene's hold.
fn apply_status_updates(scene: Scene) -> Scene {
    scene.with(|scene| {
        let plan = scene.plan();
        for action in plan.sequences.concat() {
            if let Action::UpdateHold { status, .. } = action {
                scene.holds[0].status = status;
            }
        }
    })
}

#[test]
fn waiting_status_is_written_once() {
    let recreate =
        |scene: Scene| scene.with(|scene| scene.deployment.strategy = Strategy::Recreate);
    let user_rollout = Scene::requested().with(|scene| {
        scene.deployment.revision = Some(2);
        scene.sets.push(replica_set(NEW, 2, None));
    });
    let table = [
        (
            "the restart is not observed",
            Scene::restarted(),
            "RolloutNotObserved",
        ),
        (
            "the replacement is not created",
            Scene::rolling(),
            "ReplacementNotCreated",
        ),
        (
            "the replacement is not created, Recreate",
            recreate(Scene::rolling()),
            "VictimTerminatesFirst",
        ),
        (
            "the replacement starts",
            Scene::starting(),
            "ReplacementNotReady",
        ),
        (
            "the replacement is ready and not yet available",
            Scene::ready_for(1).with(|scene| scene.deployment.min_ready_seconds = 9),
            "ReplacementNotAvailable",
        ),
        (
            "a user's rollout replaces a pod of an old revision: no restart",
            user_rollout,
            "ReplacementNotCreated",
        ),
        (
            "a user's rollout to the pod's revision is in progress: no restart until it completes",
            Scene::requested().with(|scene| scene.deployment.status.replicas = 2),
            "ReleaseUnderWay",
        ),
        (
            "the Deployment controller has not seen the newest spec: no restart",
            Scene::requested().with(|scene| scene.deployment.generation = 2),
            "RolloutNotObserved",
        ),
    ];
    for (name, scene, reason) in table {
        let pending = scene.holds[0].status.phase == Phase::Pending;
        let mut expected = vec![format!("web-7d9f-x-web7d9fx: Active {reason}")];
        expected.extend(pending.then(|| "event: EvictionHeld".to_owned()));
        assert_eq!(describe_plan(&scene.plan()), [expected], "{name}");

        let settled = apply_status_updates(scene);
        assert_eq!(
            describe_plan(&settled.plan()),
            [[""; 0]; 0],
            "{name}: a second reconcile writes nothing"
        );
        assert!(
            settled.plan().wake_at.is_some_and(|at| at > settled.now),
            "{name}: the hold is requeued"
        );
    }
}

#[test]
fn new_leader_keeps_reporting_a_rejected_restart_while_it_retries() {
    let scene = Scene::requested().with(|scene| {
        let status = &mut scene.holds[0].status;
        *status = status.waiting(
            "AwaitingRestart",
            "changes are frozen".to_owned(),
            true,
            after(0),
        );
    });
    assert!(
        scene
            .plan()
            .sequences
            .iter()
            .flatten()
            .any(|action| matches!(action, Action::PatchTemplate { .. }))
    );
    let status = apply_status_updates(scene).holds.remove(0).status;
    assert_eq!(
        (status.is_refused(), &*status.message),
        (true, "changes are frozen")
    );
}

#[test]
fn observed_restart_is_recorded_in_hold() {
    assert_eq!(
        apply_status_updates(Scene::rolling()).holds[0]
            .status
            .restarted_at,
        Some(after(1))
    );
    let stripped = Scene::rolling().with(|scene| scene.deployment.records.clear());
    assert_eq!(
        apply_status_updates(stripped).holds[0].status.restarted_at,
        None,
        "the time is unknown"
    );
}

#[test]
fn requeue_is_at_availability_or_deadline() {
    let soon = Scene::ready_for(4).with(|scene| scene.deployment.min_ready_seconds = 30);
    let late = Scene::ready_for(4).with(|scene| scene.deployment.min_ready_seconds = 3600);
    assert_eq!(
        soon.plan().wake_at,
        Some(after(26)),
        "the replacement counts as available"
    );
    assert_eq!(late.plan().wake_at, Some(after(600)), "the deadline");
    assert_eq!(
        Scene::starting().plan().wake_at,
        Some(after(60)),
        "the end of the progress"
    );
}

#[test]
fn one_restart_replaces_two_held_pods() {
    // A scale-down left two pods of the newest revision for a moment; both are drained.
    let sibling = "web-7d9f-z";
    let mut second = hold(sibling, OLD);
    second.spec.requested_at = after(1);
    let scene = Scene::requested().with(|scene| {
        scene.pods.push(pod(sibling, OLD, "node-1"));
        scene.holds.insert(0, second);
    });
    let expected: [&[&str]; 2] = [
        RESTART,
        &[
            "web-7d9f-z-web7d9fz: Active AwaitingRestart",
            "event: EvictionHeld",
        ],
    ];
    assert_eq!(
        describe_plan(&scene.plan()),
        expected,
        "the older hold triggers the restart"
    );

    let rolling = Scene::rolling().with(|scene| {
        scene.pods.push(pod(sibling, OLD, "node-1"));
        scene.holds.push(hold(sibling, OLD));
    });
    let expected: [&[&str]; 2] = [
        &["web-7d9f-x-web7d9fx: Active ReplacementNotCreated"],
        &[
            "web-7d9f-z-web7d9fz: Active ReplacementNotCreated",
            "event: EvictionHeld",
        ],
    ];
    assert_eq!(
        describe_plan(&rolling.plan()),
        expected,
        "its rollout replaces both"
    );
}

#[test]
fn drained_replacement_restarts_while_old_pod_terminates() {
    // The first pod terminates slowly, and its replacement's node is drained too.
    let scene = Scene::handed_over().with(|scene| {
        scene.leaving.push("node-2");
        scene.deployment.status.updated = 1;
        let mut lingering = pod(VICTIM, OLD, "node-1");
        lingering.terminating = true;
        scene.pods.push(lingering);
        scene.holds[0].status = HoldStatus {
            phase: Phase::Released,
            ..HoldStatus::default()
        };
        let mut second = hold("web-58c6-y", NEW);
        second.spec.requested_at = after(30);
        scene.holds.push(second);
        scene.now = after(31);
    });
    let expected: [&[&str]; 1] = [&[
        "web-58c6-y-web58c6y: Active AwaitingRestart",
        "event: EvictionHeld",
        "template: slot b, records web-7d9f-x-uid web-58c6-y-uid",
        "event: HandoverStarted",
    ]];
    assert_eq!(describe_plan(&scene.plan()), expected);
}

#[test]
fn a_restart_is_never_made_a_third_time() {
    let second = Scene::reverted().with(|scene| {
        scene.deployment.records[0].second_try = true;
        scene.holds[0].status.reverted_at = Some(after(0));
    });
    let second_try_with = |modify: fn(&mut Scene)| second.clone().with(modify);
    let table = [
        ("the record is on the Deployment", second_try_with(|_| ())),
        (
            "the record was removed before the hold recorded the restart, but the revision has increased",
            second_try_with(|scene| scene.deployment.records.clear()),
        ),
        (
            "the hold was deleted and recreated, and the record remains",
            second_try_with(|scene| scene.holds[0].status = HoldStatus::default()),
        ),
    ];
    for (name, scene) in table {
        let actions = describe_plan(&scene.plan()).concat();
        assert!(
            !actions.iter().any(|word| word.starts_with("template")),
            "{name}: {actions:?}"
        );
        assert_eq!(
            actions[0], "web-7d9f-x-web7d9fx: Released Reverted",
            "{name}"
        );
    }
}

#[test]
fn stale_deployment_is_not_restarted_or_seen_as_reverted() {
    // Another controller restarted the Deployment and updated the hold. This controller's Deployment cache is stale.
    let restart_recorded_from = |from_revision| {
        Scene::restarted().with(|scene| {
            scene.deployment = Scene::quiet().deployment;
            scene.holds[0].status.restarted_at = Some(after(1));
            scene.holds[0].status.from_revision = from_revision;
        })
    };
    let waits: &[&str] = &["web-7d9f-x-web7d9fx: Active AwaitingRestart"];
    check(vec![
        (
            "the cache shows the revision before the restart",
            restart_recorded_from(Some(1)),
            waits,
        ),
        (
            "the cache shows an even older revision",
            restart_recorded_from(Some(5)),
            waits,
        ),
        (
            "the hold was recreated and has no revision",
            restart_recorded_from(None),
            waits,
        ),
    ]);
}

#[test]
fn hold_never_restarts_recreated_deployment() {
    let scene = Scene::requested().with(|scene| scene.deployment.uid = "another-web".into());
    let expected: [&[&str]; 1] = [&[
        "web-7d9f-x-web7d9fx: Released VictimGone",
        "event: EvictionReleased",
    ]];
    assert_eq!(describe_plan(&scene.plan()), expected);
}

#[test]
fn cache_order_does_not_affect_plan() {
    let mut scene = Scene::ready_for(1).with(|scene| {
        scene.deployment.min_ready_seconds = 30;
        let starting = scene.replacement().clone();
        scene.pods.push(crate::view::PodView {
            name: "web-58c6-a".into(),
            uid: "a".into(),
            phase: PodPhase::Pending,
            ready_since: None,
            ..starting
        });
        let mut second = hold("web-7d9f-z", OLD);
        second.spec.requested_at = after(-9);
        scene.holds.push(second);
        scene.pods.push(pod("web-7d9f-z", OLD, "node-1"));
    });
    let original_plan = scene.plan();
    scene.pods.reverse();
    scene.holds.reverse();
    scene.sets.reverse();
    assert_eq!(scene.plan(), original_plan);
}

#[test]
fn new_hold_is_reported_on_the_node() {
    let is_on_node = |action: &Action| matches!(action, Action::Event(event) if (event.regarding.kind, &*event.regarding.name) == ("Node", "node-1"));
    let count = |scene: Scene| {
        scene
            .plan()
            .sequences
            .concat()
            .into_iter()
            .filter(is_on_node)
            .count()
    };
    assert_eq!(
        (count(Scene::requested()), count(Scene::starting())),
        (1, 0)
    );
}
