//! Release, completion and deletion of holds.

use crate::action::Action;
use crate::policy::OnFailure;
use crate::testing::{OLD, Scene, VICTIM, describe_plan, hold, pod};
use crate::view::hold::{HoldStatus, Outcome, Phase};
use crate::view::{IntOrPercent, Strategy};
use belay_testing::after;

/// Returns the scene just after the release at its deadline.
fn expired(scene: Scene) -> Scene {
    let mut scene = at_second(600, scene);
    scene.holds[0].status.last_requested_at = Some(scene.now);
    assert_eq!(describe_plan(&scene.plan()).concat(), EXPIRED);
    scene.apply(scene.plan());
    scene
}

/// Asserts the planned status and Event reasons for a scene's only hold.
fn check_actions(table: Vec<(&str, Scene, &[&str])>) {
    for (name, scene, expected) in table {
        assert_eq!(describe_plan(&scene.plan()).concat(), expected, "{name}");
    }
}

const HANDED_OVER: &[&str] = &["web-7d9f-x-web7d9fx: Released HandedOver"];
const VICTIM_GONE: &[&str] = &[
    "web-7d9f-x-web7d9fx: Released VictimGone",
    "event: EvictionReleased",
];
const NOT_NEEDED: &[&str] = &[
    "web-7d9f-x-web7d9fx: Released NotNeeded",
    "event: EvictionReleased",
];
const EXPIRED: &[&str] = &[
    "web-7d9f-x-web7d9fx: Released Expired",
    "warning: HandoverFailed",
];
const REVERTED: &[&str] = &[
    "web-7d9f-x-web7d9fx: Released Reverted",
    "warning: HandoverFailed",
];

const UNDONE: &str = "template: slot none, records web-7d9f-x-uid undone";

fn at_second(seconds: i64, scene: Scene) -> Scene {
    scene.with(|scene| scene.now = after(seconds))
}

fn roll_back(scene: Scene) -> Scene {
    scene.with(|scene| scene.protection.as_mut().unwrap().settings.on_failure = OnFailure::RollBack)
}

fn recreate(scene: Scene) -> Scene {
    scene.with(|scene| scene.deployment.strategy = Strategy::Recreate)
}

#[test]
fn hold_is_released_when_pod_is_replaced() {
    let terminating = |scene: Scene| scene.with(|scene| scene.victim().terminating = true);
    check_actions(vec![
        (
            "the replacement is available",
            Scene::ready_for(0),
            HANDED_OVER,
        ),
        (
            "the replacement is available at the deadline",
            at_second(600, Scene::ready_for(0)),
            HANDED_OVER,
        ),
        (
            "the replacement is available, and the hold was never reconciled",
            Scene::ready_for(0).with(|s| s.holds = vec![hold(VICTIM, OLD)]),
            HANDED_OVER,
        ),
        (
            "the rollout deletes the pod",
            terminating(Scene::ready_for(0)),
            HANDED_OVER,
        ),
        (
            "Recreate deletes the pod first",
            recreate(terminating(Scene::rolling())),
            HANDED_OVER,
        ),
        (
            "Recreate deletes the pod, which is observed before the restart",
            recreate(terminating(
                Scene::restarted().with(|scene| scene.deployment = Scene::quiet().deployment),
            )),
            HANDED_OVER,
        ),
        (
            "the pod is gone after the rollout",
            Scene::handed_over(),
            HANDED_OVER,
        ),
        (
            "a user's rollout replaced the pod",
            Scene::handed_over().with(|scene| {
                scene.deployment.records.clear();
                scene.deployment.slot = None;
                scene.sets[1].slot = None;
                scene.holds = vec![hold(VICTIM, OLD)];
            }),
            HANDED_OVER,
        ),
    ]);
}

#[test]
fn a_hold_ends_when_there_is_nothing_to_wait_for() {
    let requested_with = |modify: fn(&mut Scene)| Scene::requested().with(modify);
    check_actions(vec![
        (
            "another client deleted the pod",
            requested_with(|scene| scene.victim().terminating = true),
            VICTIM_GONE,
        ),
        (
            "the pod is gone",
            requested_with(|scene| scene.pods.clear()),
            VICTIM_GONE,
        ),
        (
            "the pod with this name has a different UID",
            requested_with(|scene| scene.victim().uid = "another-uid".into()),
            VICTIM_GONE,
        ),
        (
            "protection was disabled",
            requested_with(|scene| scene.protection = None),
            NOT_NEEDED,
        ),
        (
            "the Deployment was scaled to zero",
            requested_with(|scene| scene.deployment.replicas = 0),
            NOT_NEEDED,
        ),
        (
            "another client deleted the pod before its replacement was available",
            Scene::starting().with(|scene| scene.victim().terminating = true),
            VICTIM_GONE,
        ),
    ]);
}

#[test]
fn open_hold_continues_when_workload_becomes_unsupported() {
    let changes: [fn(&mut Scene); 2] = [
        |scene| scene.deployment.paused = true,
        |scene| {
            scene.deployment.strategy = Strategy::RollingUpdate {
                max_surge: IntOrPercent::Int(0),
                max_unavailable: IntOrPercent::Int(1),
            }
        },
    ];
    let blocked = &[
        "web-7d9f-x-web7d9fx: Active HandoverBlocked",
        "event: EvictionHeld",
        "warning: HandoverBlocked",
    ];
    for modify in changes {
        check_actions(vec![
            (
                "nothing can be restarted",
                Scene::requested().with(modify),
                blocked,
            ),
            (
                "the replacement starts",
                Scene::starting().with(modify),
                &["web-7d9f-x-web7d9fx: Active ReplacementNotReady"],
            ),
            (
                "the replacement is available",
                Scene::ready_for(0).with(modify),
                HANDED_OVER,
            ),
            (
                "the replacement never becomes available",
                at_second(600, Scene::starting().with(modify)),
                EXPIRED,
            ),
        ]);
    }
    let two_replicas = Scene::starting().with(|scene| scene.deployment.replicas = 2);
    check_actions(vec![(
        "a second pod of the old revision serves",
        two_replicas.with(|scene| scene.pods.push(pod("z", OLD, "node-3"))),
        HANDED_OVER,
    )]);
}

#[test]
fn a_hold_ends_when_its_deployment_is_gone() {
    use crate::handover::HandoverRules;
    use crate::handover::plan::Input;
    use crate::handover::reconcile::reconcile;
    let scene = Scene::requested();
    let plan = reconcile(&Input {
        preflight: None,
        trials: &[],
        workload: None,
        protection: None,
        holds: vec![(&scene.holds[0], None)],
        live: None,
        refused: None,
        rules: &HandoverRules::default(),
        now: scene.now,
        outlook: None,
    });
    assert_eq!(describe_plan(&plan).concat(), VICTIM_GONE);
}

#[test]
fn reverted_restart_is_retried_only_once() {
    let second_try = Scene::reverted().with(|scene| scene.deployment.records[0].second_try = true);
    let record_removed = Scene::reverted().with(|scene| scene.deployment.records.clear());
    let restarted_again = &[
        "web-7d9f-x-web7d9fx: Active AwaitingRestart",
        "template: slot a, records web-7d9f-x-uid",
        "warning: RestartRenewed",
    ];
    check_actions(vec![
        (
            "the restart was reverted once",
            Scene::reverted(),
            restarted_again,
        ),
        (
            "the restart was reverted once, and its record was removed",
            record_removed.clone(),
            restarted_again,
        ),
        (
            "the hold shows an earlier revert",
            record_removed.with(|scene| scene.holds[0].status.reverted_at = Some(after(0))),
            REVERTED,
        ),
        (
            "the record shows an earlier revert",
            second_try.clone(),
            REVERTED,
        ),
        (
            "the restart was reverted twice, and the reverting rollout is in progress",
            second_try.with(|scene| scene.deployment.status.replicas = 2),
            REVERTED,
        ),
        (
            "a rollout is observed without its ReplicaSet: Recreate deletes the old pods first",
            recreate(Scene::reverted().with(|scene| scene.deployment.status.updated = 0)),
            &["web-7d9f-x-web7d9fx: Active RolloutNotObserved"],
        ),
        (
            "the latest spec is not observed yet",
            Scene::reverted().with(|scene| scene.deployment.generation = 4),
            &["web-7d9f-x-web7d9fx: Active RolloutNotObserved"],
        ),
    ]);
}

#[test]
fn a_hold_expires_at_its_deadline_and_not_before() {
    check_actions(vec![
        (
            "no leader ever reconciled the hold",
            at_second(600, Scene::requested()),
            EXPIRED,
        ),
        (
            "the replacement never becomes available",
            at_second(600, Scene::starting()),
            EXPIRED,
        ),
        (
            "Recreate, and the pod does not terminate",
            recreate(at_second(600, Scene::rolling())),
            EXPIRED,
        ),
        (
            "the deadline passed long ago",
            at_second(6000, Scene::starting()),
            EXPIRED,
        ),
        (
            "the pod was evicted and replaced while no controller was running",
            at_second(
                600,
                Scene::requested().with(|scene| scene.victim().uid = "another-uid".into()),
            ),
            EXPIRED,
        ),
    ]);
    for seconds in [0, 599] {
        let actions = describe_plan(&at_second(seconds, Scene::starting()).plan()).concat();
        assert_eq!(
            actions,
            ["web-7d9f-x-web7d9fx: Active ReplacementNotReady"],
            "after {seconds} s"
        );
    }
}

#[test]
fn a_failed_handover_is_rolled_back_once_after_the_release() {
    let rolled_back: &[&str] = &[
        "web-7d9f-x-web7d9fx: Released Expired",
        "template: slot none, records web-7d9f-x-uid undone",
        "warning: HandoverRolledBack",
    ];
    let already_rolled_back = |scene: Scene| {
        roll_back(scene).with(|scene| scene.deployment.records[0].rolled_back = true)
    };
    check_actions(vec![
        (
            "the deadline passed",
            roll_back(expired(Scene::starting())),
            rolled_back,
        ),
        (
            "onFailure: Release does not change the template",
            expired(Scene::starting()),
            &[],
        ),
        (
            "there is no restart to roll back",
            roll_back(expired(Scene::requested())),
            &[],
        ),
        (
            "another client changed the slot",
            roll_back(expired(Scene::starting()))
                .with(|scene| scene.deployment.slot = Some("b".into())),
            &[],
        ),
        (
            "the Deployment was replaced, so its revision is unknown",
            roll_back(expired(Scene::starting())).with(|scene| scene.deployment.revision = None),
            &[],
        ),
        (
            "the Deployment controller has not observed a newer spec",
            roll_back(expired(Scene::starting())).with(|scene| scene.deployment.generation = 3),
            &[],
        ),
        (
            "a user's rollout after the restart is not reverted",
            roll_back(expired(Scene::starting())).with(|scene| {
                scene.deployment.revision = Some(3);
                scene
                    .sets
                    .push(crate::testing::replica_set("user", 3, Some("a")));
            }),
            &[],
        ),
        (
            "already rolled back",
            already_rolled_back(expired(Scene::reverted())),
            &[],
        ),
        (
            "the hold did not expire",
            roll_back(Scene::starting())
                .with(|scene| scene.holds[0].status.phase = Phase::Released),
            &[],
        ),
    ]);
}

fn released(scene: Scene) -> Scene {
    scene.with(|scene| {
        scene.holds[0].status = HoldStatus {
            phase: Phase::Released,
            outcome: Some(Outcome::HandedOver),
            released_at: Some(after(0)),
            ..HoldStatus::default()
        };
    })
}

#[test]
fn hold_completes_when_pod_is_gone_and_workload_available() {
    const COMPLETED: &[&str] = &["web-7d9f-x-web7d9fx: Completed "];
    let gone = |scene: Scene| released(scene).with(|scene| drop(scene.pods.remove(0)));
    check_actions(vec![
        ("the pod still exists", released(Scene::ready_for(0)), &[]),
        (
            "the pod is terminating",
            released(Scene::ready_for(0)).with(|scene| scene.victim().terminating = true),
            &[],
        ),
        (
            "the pod is gone, its replacement is available",
            gone(Scene::ready_for(0)),
            COMPLETED,
        ),
        (
            "the pod is gone, its replacement is starting",
            gone(Scene::starting()),
            &[],
        ),
        (
            "the pod is gone, no replacement exists",
            gone(Scene::restarted()),
            &[],
        ),
        (
            "the replacement never becomes available",
            at_second(600, gone(Scene::starting())),
            COMPLETED,
        ),
        (
            "the Deployment is scaled to zero",
            gone(Scene::starting()).with(|scene| scene.deployment.replicas = 0),
            COMPLETED,
        ),
        (
            "a pod with the same name and a different UID is a replacement",
            released(Scene::requested()).with(|scene| scene.victim().uid = "another-uid".into()),
            COMPLETED,
        ),
    ]);
    assert_eq!(
        gone(Scene::starting()).plan().wake_at,
        Some(after(600)),
        "ten minutes after the release"
    );
    let available_soon =
        gone(Scene::ready_for(3)).with(|scene| scene.deployment.min_ready_seconds = 10);
    assert_eq!(available_soon.plan().wake_at, Some(after(7)));
    assert_eq!(describe_plan(&available_soon.plan()), [[""; 0]; 0]);
}

#[test]
fn completed_hold_is_deleted_after_history_ttl() {
    let completed = |scene: Scene| {
        scene.with(|scene| {
            scene.holds[0].status.phase = Phase::Completed;
            scene.holds[0].status.completed_at = Some(after(10));
        })
    };
    let thirty_days = 3_600 * 24 * 30;
    check_actions(vec![
        (
            "the TTL has not passed",
            at_second(3609, completed(Scene::handed_over())),
            &[],
        ),
        (
            "the TTL has passed",
            at_second(3610, completed(Scene::handed_over())),
            &["web-7d9f-x-web7d9fx: delete"],
        ),
        (
            "the pod was not evicted",
            at_second(thirty_days, completed(Scene::ready_for(0))),
            &["web-7d9f-x-web7d9fx: delete"],
        ),
        (
            "the pod with this name has a different UID",
            at_second(
                thirty_days,
                completed(Scene::quiet().with(|scene| scene.holds = vec![hold(VICTIM, OLD)])),
            )
            .with(|scene| scene.victim().uid = "another-uid".into()),
            &["web-7d9f-x-web7d9fx: delete"],
        ),
    ]);
    assert_eq!(
        completed(Scene::handed_over()).plan().wake_at,
        Some(after(3610))
    );
}

#[test]
fn holds_end_independently() {
    let scene = Scene::handed_over().with(|scene| {
        scene.pods.push(pod("web-7d9f-z", OLD, "node-1"));
        scene.holds.push(hold("web-7d9f-z", OLD));
        scene.holds.push(crate::view::hold::HoldView {
            status: HoldStatus {
                phase: Phase::Completed,
                completed_at: Some(after(-9000)),
                ..HoldStatus::default()
            },
            ..hold("web-0000-w", "0000")
        });
    });
    let expected: [&[&str]; 3] = [
        &["web-0000-w-web0000w: delete"],
        &["web-7d9f-x-web7d9fx: Released HandedOver"],
        &["web-7d9f-z-web7d9fz: Released HandedOver"],
    ];
    assert_eq!(describe_plan(&scene.plan()), expected);
}

#[test]
fn eviction_at_deadline_is_not_reported_as_handover() {
    // The client retried at the deadline, and the webhook allowed the eviction before the controller reconciled.
    let evicted = at_second(600, Scene::starting()).with(|scene| scene.victim().terminating = true);
    let gone = at_second(601, Scene::starting()).with(|scene| drop(scene.pods.remove(0)));
    let served =
        at_second(600, Scene::ready_for(0)).with(|scene| scene.victim().terminating = true);
    check_actions(vec![
        (
            "the pod is terminating, no pod is available",
            evicted,
            EXPIRED,
        ),
        ("the pod is gone, no pod is available", gone, EXPIRED),
        (
            "the pod is terminating, its replacement is available",
            served,
            HANDED_OVER,
        ),
    ]);
}

/// Returns a scene in which the hold has expired and the replacement pod is unschedulable.
fn expired_unschedulable() -> Scene {
    Scene::starting().with(|scene| {
        scene.holds[0].status.phase = Phase::Released;
        scene.holds[0].status.outcome = Some(Outcome::Expired);
        scene.holds[0].status.reason = "Expired".into();
        scene.holds[0].status.released_at = Some(after(0));
        scene.replacement().node = None;
        scene.replacement().unschedulable = true;
    })
}

#[test]
fn unschedulable_restart_is_rolled_back_after_release() {
    const WITHDRAWN: &[&str] = &[
        "web-7d9f-x-web7d9fx: Released Expired",
        UNDONE,
        "warning: HandoverRolledBack",
    ];
    check_actions(vec![
        (
            "the pod still exists, and the rollout is stuck",
            expired_unschedulable(),
            WITHDRAWN,
        ),
        (
            "protection was disabled",
            expired_unschedulable().with(|scene| scene.protection = None),
            WITHDRAWN,
        ),
        (
            "the replacement is scheduled",
            expired_unschedulable().with(|scene| scene.replacement().node = Some("node-2".into())),
            &[],
        ),
        (
            "the replacement is not marked unschedulable",
            expired_unschedulable().with(|scene| scene.replacement().unschedulable = false),
            &[],
        ),
        (
            "a user started a rollout",
            expired_unschedulable().with(|scene| scene.deployment.revision = Some(3)),
            &[],
        ),
        (
            "already rolled back",
            expired_unschedulable().with(|scene| scene.deployment.records[0].rolled_back = true),
            &[],
        ),
        (
            "Recreate adds no node affinity",
            recreate(expired_unschedulable()),
            &[],
        ),
    ]);
}

#[test]
fn rollback_retry_does_not_change_status() {
    let retry = expired_unschedulable().with(|scene| {
        let Action::UpdateHold { status, .. } = scene.plan().sequences.concat().swap_remove(0)
        else {
            panic!("the first action should update the hold");
        };
        scene.holds[0].status = status;
    });
    let Action::UpdateHold { status, .. } = retry.plan().sequences.concat().swap_remove(0) else {
        panic!("the first action should update the hold");
    };
    assert_eq!(status, retry.holds[0].status);
}

#[test]
fn rollback_policy_applies_after_eviction_at_deadline() {
    let late = expired(Scene::starting().with(|scene| scene.victim().terminating = true));
    check_actions(vec![
        (
            "onFailure: Release does not change the template",
            late.clone(),
            &[],
        ),
        (
            "onFailure: RollBack restores the template",
            roll_back(late),
            &[
                "web-7d9f-x-web7d9fx: Released Expired",
                UNDONE,
                "warning: HandoverRolledBack",
            ],
        ),
    ]);
}

#[test]
fn failed_restart_is_rolled_back_when_the_previous_template_recovers_first() {
    const WITHDRAWN: &[&str] = &[
        "web-7d9f-x-web7d9fx: Released Expired",
        UNDONE,
        "warning: HandoverRolledBack",
    ];
    let serving =
        expired_unschedulable().with(|scene| scene.replacement().node = Some("node-2".into()));
    let overtaken = serving
        .clone()
        .with(|scene| scene.pods[0] = pod("web-7d9f-z", OLD, "node-3"));
    check_actions(vec![
        ("the held pod is still serving", serving, &[]),
        (
            "its ReplicaSet has replaced it",
            overtaken.clone(),
            WITHDRAWN,
        ),
        (
            "that pod is not ready either",
            overtaken
                .clone()
                .with(|scene| scene.pods[0].ready_since = None),
            &[],
        ),
        (
            "the replacement is ready too, and waits for minReadySeconds",
            overtaken.with(|scene| {
                scene.deployment.min_ready_seconds = 60;
                scene.replacement().ready_since = Some(after(0));
            }),
            &[],
        ),
    ]);
}
