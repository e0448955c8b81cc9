//! Surges that time out, are abandoned, or have their replica count changed by another client.

use super::*;

/// Returns a surge whose surge pod never becomes ready.
fn waiting(victims: &[&'static str]) -> Stage {
    let stage = Stage::surged(victims, 1).with_surge_pod("d", 3);
    stage
        .with(|stage| stage.find("d").expect("pod d should exist").ready_since = None)
        .apply_status_updates()
}

/// Marks the hold as released one second ago with this outcome.
fn mark_released(stage: &mut Stage, index: usize, outcome: &str) {
    let now = stage.now;
    let status = &mut stage.holds[index].status;
    status.phase = Phase::Released;
    status.reason = outcome.into();
    status.released_at = Some(now - jiff::SignedDuration::from_secs(1));
    let uid = stage.holds[index].spec.victim_uid.clone();
    stage.record().awaited.retain(|awaited| *awaited != uid);
}

#[test]
fn surge_ends_only_after_eviction_requests_stop() {
    let at_second = |seconds| waiting(&["a"]).with(|stage| stage.now = after(seconds));
    let abandoned: Expected<'_> = &[
        &["a-auid: Released Abandoned", "event: EvictionReleased"],
        &["Deployment: 3, no record", "event: SurgeEnded"],
    ];
    let requested_again_at = |seconds| {
        at_second(361).with(|stage| stage.holds[0].status.last_requested_at = Some(after(seconds)))
    };
    check(vec![
        (
            "the only request was six minutes ago, and its time was truncated",
            at_second(361),
            abandoned,
        ),
        (
            "the only request was just under six minutes ago",
            at_second(360),
            &[],
        ),
        (
            "the eviction was requested again",
            requested_again_at(1),
            &[],
        ),
        (
            "the cordon ended",
            at_second(300).with(|stage| stage.leaving.retain(|node| *node == "node-a")),
            &[],
        ),
        (
            "the node is being removed, so no request is needed",
            at_second(361).with(|stage| {
                stage.holds[0].spec.trigger = crate::view::hold::HoldTrigger::NodeRemoval;
                stage.cordoned.push("node-a");
                stage.protection.as_mut().unwrap().settings.trigger =
                    crate::policy::Trigger::OnNodeRemoval;
            }),
            &[],
        ),
    ]);

    // Otherwise the stalled hold would be checked earlier.
    let wake_at = |mut stage: Stage| {
        stage.protection.as_mut().unwrap().settings.on_blocked = crate::policy::OnBlocked::Wait;
        stage.plan().wake_at
    };
    assert_eq!(wake_at(at_second(300)), Some(after(361)));
    assert_eq!(wake_at(requested_again_at(100)), Some(after(461)));
}

#[test]
fn surge_lasts_until_released_pod_is_gone_or_abandoned() {
    let expired = waiting(&["a"]).with(|stage| {
        stage.now = after(600);
        stage.holds[0].status.last_requested_at = Some(after(599));
    });
    let still_running = expired
        .clone()
        .with(|stage| mark_released(stage, 0, "Expired"));
    let gone = still_running
        .clone()
        .with(|stage| drop(stage.pods.remove(0)));
    let requests_stopped = still_running
        .clone()
        .with(|stage| stage.now = after(599 + 360));
    check(vec![
        (
            "the deadline passes",
            expired,
            &[&["a-auid: Released Expired", "warning: HandoverFailed"]],
        ),
        (
            "a scale-down would remove the surge pod, so the client must evict",
            still_running,
            &[],
        ),
        (
            "the pod is gone",
            gone,
            &[
                &["a-auid: Completed Expired"],
                &["Deployment: 3, no record", "event: SurgeEnded"],
            ],
        ),
        (
            "eviction requests stopped",
            requests_stopped,
            &[&["Deployment: 3, no record", "event: SurgeEnded"]],
        ),
    ]);
}

#[test]
fn scale_down_removes_released_pod_when_possible() {
    let stage = Stage::surged(&["a"], 1)
        .with_surge_pod("d", 4)
        .with(|stage| mark_released(stage, 0, "Expired"));
    check(vec![(
        "the surge pod is now available",
        stage,
        &[&["Deployment: 3, record"]],
    )]);
}

#[test]
fn deletion_cost_is_removed_if_pod_is_not_evicted() {
    let stage = waiting(&["a"]).with(|stage| {
        mark_released(stage, 0, "Abandoned");
        stage.deployment.surge = None;
        stage.scaled(3);
    });
    let plan = stage.plan_with_live_read();
    let [crate::action::Action::PatchPod { changes, .. }] = &plan.sequences.concat()[..] else {
        panic!("{:?}", describe_plan(&plan));
    };
    assert!(
        changes.len() == 2 && changes.values().all(Option::is_none),
        "{changes:?}"
    );
}

#[test]
fn overwritten_replica_count_is_raised_again_only_once() {
    let scaled_to = |replicas: i32| waiting(&["a"]).with(move |stage| stage.scaled(replicas));
    let overwritten_twice = scaled_to(3).with(|stage| stage.record().renewed = true);
    let given_up: Expected<'_> = &[&[
        "Deployment: no record",
        "a-auid: Released Reverted",
        "warning: HandoverFailed",
    ]];
    check(vec![
        (
            "replicas were reset to the original count",
            scaled_to(3),
            &[&["Deployment: 4, record", "warning: SurgeRenewed"]],
        ),
        (
            "replicas were raised",
            scaled_to(6),
            &[&["Deployment: 7, record", "warning: SurgeRenewed"]],
        ),
        (
            "replicas were lowered",
            scaled_to(1),
            &[&["Deployment: 2, record", "warning: SurgeRenewed"]],
        ),
        (
            "replicas were overwritten a second time",
            overwritten_twice,
            given_up,
        ),
        (
            "no hold needs the surge",
            scaled_to(5).with(|stage| drop(stage.pods.remove(0))),
            &[
                &["a-auid: Released VictimGone", "event: EvictionReleased"],
                &["Deployment: no record", "event: SurgeEnded"],
            ],
        ),
        (
            "replicas were set to zero",
            scaled_to(0),
            &[
                &["a-auid: Released NotNeeded", "event: EvictionReleased"],
                &["Deployment: no record", "event: SurgeEnded"],
            ],
        ),
        (
            "the record and its copy were removed: the hold is reset for a new surge",
            waiting(&["a"]).with(|stage| stage.deployment.surge = None),
            &[
                &["a: patch"],
                &[
                    "Deployment: no record",
                    "a-auid: Active ReplacementNotReady",
                ],
            ],
        ),
        (
            "the record was removed a second time",
            waiting(&["a"]).with(|stage| {
                (stage.deployment.surge, stage.holds[0].status.reverted_at) =
                    (None, Some(stage.now));
            }),
            &[
                &["a: patch"],
                &[
                    "Deployment: no record",
                    "a-auid: Released Reverted",
                    "warning: HandoverFailed",
                ],
            ],
        ),
    ]);
    let renewed =
        scaled_to(6)
            .plan()
            .sequences
            .concat()
            .into_iter()
            .find_map(|action| match action {
                crate::action::Action::Surge { record, .. } => record,
                _ => None,
            });
    let renewed = renewed.expect("the surge should be renewed");
    assert_eq!(
        (renewed.original, renewed.base, renewed.floor, renewed.since),
        (Some(6), 6, 3, after(2))
    );
}

#[test]
fn surge_ends_immediately_when_protection_is_disabled() {
    let released: &[&str] = &["a-auid: Released NotNeeded", "event: EvictionReleased"];
    let restored: &[&str] = &["Deployment: 3, no record", "event: SurgeEnded"];
    let switch_to_restart = |stage: Stage| {
        stage.with(|stage| {
            stage
                .protection
                .as_mut()
                .expect("protection should be set")
                .settings
                .mode = Mode::Restart;
        })
    };
    check(vec![
        (
            "protection was disabled",
            waiting(&["a"]).with(|stage| stage.protection = None),
            &[restored, released],
        ),
        (
            "the strategy is Recreate now",
            waiting(&["a"])
                .with(|stage| stage.deployment.strategy = crate::view::Strategy::Recreate),
            &[released, restored],
        ),
        (
            "switched to Restart: the surge is cleared from the hold first",
            switch_to_restart(waiting(&["a"])),
            &[&[
                "a-auid: Active ReplacementNotReady",
                "Deployment: 3, no record",
                "event: SurgeEnded",
            ]],
        ),
        ("there are no holds", waiting(&[]), &[restored]),
        (
            "there are no holds, nor protection",
            waiting(&[]).with(|stage| stage.protection = None),
            &[restored],
        ),
    ]);
}

#[test]
fn surge_continues_while_its_hold_is_missing_from_cache() {
    let hold_not_cached = waiting(&["a"]).with(|stage| stage.holds.clear());
    let deleted = hold_not_cached.clone().with(|stage| stage.now = after(362));
    check(vec![
        ("the cache may be stale", hold_not_cached, &[]),
        (
            "the hold was deleted",
            deleted,
            &[&["Deployment: 3, no record", "event: SurgeEnded"]],
        ),
    ]);
}

#[test]
fn pod_deleted_during_hold_gets_correct_outcome() {
    let gone = |stage: Stage| stage.with(|stage| drop(stage.pods.remove(0)));
    let served = || gone(Stage::surged(&["a"], 1).with_surge_pod("d", 3));
    let without_surge_pod = || gone(Stage::surged(&["a"], 1));
    let first_action = |stage: Stage| stage.words()[0][0].clone();
    assert_eq!(
        first_action(served()),
        "a-auid: Released HandedOver",
        "enough other pods are available"
    );
    assert_eq!(
        first_action(without_surge_pod()),
        "a-auid: Released VictimGone",
        "another client deleted the pod"
    );
    assert_eq!(
        first_action(without_surge_pod().with(|stage| stage.now = after(600))),
        "a-auid: Released Expired"
    );
    assert_eq!(
        first_action(served().with(|stage| stage.now = after(600))),
        "a-auid: Released HandedOver"
    );
}

#[test]
fn release_message_has_the_kind_of_the_workload() {
    let rollout = Stage::requested(&["a"]).with(|stage| {
        stage.deployment.kind = crate::view::WorkloadKind::Rollout;
        stage.holds[0].spec.workload.kind = "Rollout".into();
    });
    let recreated = rollout
        .clone()
        .with(|stage| stage.deployment.uid = "another-uid".into());
    let rolled_out = rollout.with(|stage| {
        stage.deployment.revision = Some(2);
        stage.sets.push(replica_set("58c6", 2, None));
        stage.pods[0] = pod("d", "58c6", "node-d");
    });

    for (stage, expected) in [
        (recreated, "the pod's Rollout was deleted"),
        (rolled_out, "a rollout has replaced the pod"),
    ] {
        let plan = stage.plan_with_live_read();
        let message = plan.actions().find_map(|action| match action {
            crate::action::Action::UpdateHold { status, .. } => Some(status.message.as_str()),
            _ => None,
        });
        assert_eq!(message, Some(expected));
    }
}
