//! Successful surges, from the first denial to the scale-down.

use super::*;
use crate::action::Action;

#[test]
fn first_hold_starts_surge() {
    let expected: &[&[&str]] = &[&[
        "a-auid: Active AwaitingSurge",
        "event: EvictionHeld",
        "Deployment: 4, record",
        "event: HandoverStarted",
    ]];
    check(vec![("one held pod", Stage::requested(&["a"]), expected)]);
    let plan = Stage::requested(&["a"]).plan();
    let raised = plan
        .sequences
        .concat()
        .into_iter()
        .find_map(|action| match action {
            Action::Surge { record, object, .. } => Some((object.resource_version, record)),
            _ => None,
        });
    assert_eq!(
        raised,
        Some((
            "100".to_owned(),
            Some(SurgeRecord {
                since: after(1),
                awaited: vec!["a-uid".into()],
                ..record()
            })
        ))
    );
}

#[test]
fn replica_count_uses_policy_field_manager() {
    let managers = |manager: Option<&str>| {
        let stage = Stage::requested(&["a"]).with(|stage| {
            let settings = &mut stage
                .protection
                .as_mut()
                .expect("protection should be set")
                .settings;
            settings.field_manager = manager.map(str::to_owned);
        });
        let plan = stage.plan();
        assert!(plan.writes_workload());
        plan.field_manager
    };
    assert_eq!(
        managers(Some("flux-client-side-apply")),
        Some("flux-client-side-apply".to_owned())
    );
    assert_eq!(
        managers(None),
        None,
        "Belay uses its own field manager by default"
    );
}

#[test]
fn rejected_surge_is_reported_in_hold() {
    let stage = Stage::requested(&["a"]).with(|stage| stage.refused = Some("missing permission"));
    let reported = stage
        .plan()
        .sequences
        .concat()
        .into_iter()
        .find_map(|action| match action {
            Action::UpdateHold { status, .. } => Some((status.reason, status.message)),
            _ => None,
        });
    let message = "cannot add a surge replica (retrying): missing permission";
    assert_eq!(
        reported,
        Some(("AwaitingSurge".to_owned(), message.to_owned()))
    );
}

#[test]
fn surge_size_is_hold_count_capped_by_policy() {
    let requested_with_max = |victims: &[&'static str], max_surge| {
        Stage::requested(victims).with(|stage| {
            stage
                .protection
                .as_mut()
                .expect("protection should be set")
                .settings
                .surge_replicas = max_surge;
        })
    };
    let raised = |stage: Stage| {
        let actions = stage.words().concat();
        actions
            .into_iter()
            .find(|word| word.starts_with("Deployment"))
            .expect("the replicas are raised")
    };
    assert_eq!(
        raised(requested_with_max(&["a", "b"], 1)),
        "Deployment: 4, record"
    );
    assert_eq!(
        raised(requested_with_max(&["a", "b"], 2)),
        "Deployment: 5, record"
    );
    assert_eq!(
        raised(requested_with_max(&["a", "b"], 9)),
        "Deployment: 5, record"
    );
    let grown = Stage::surged(&["a", "b"], 1).with(|stage| {
        stage
            .protection
            .as_mut()
            .expect("protection should be set")
            .settings
            .surge_replicas = 2;
    });
    assert_eq!(
        raised(grown.clone()),
        "Deployment: 5, record",
        "more pods are held"
    );
    let action = grown.plan_with_live_read().sequences.concat();
    let written_record = action.iter().find_map(|action| match action {
        Action::Surge { record, .. } => record.clone(),
        _ => None,
    });
    let awaited = vec!["a-uid".into(), "b-uid".into()];
    assert_eq!(
        written_record,
        Some(SurgeRecord {
            surge: 2,
            awaited,
            ..record()
        }),
        "other fields are unchanged"
    );
}

#[test]
fn surge_waits_for_rollout_to_complete() {
    let requested_with = |modify: fn(&mut Stage)| Stage::requested(&["a"]).with(modify);
    let waits = |reason: &'static str| -> Vec<Vec<String>> {
        vec![vec![
            format!("a-auid: Active {reason}"),
            "event: EvictionHeld".into(),
        ]]
    };
    let table = [
        (
            "the newest spec is not observed",
            requested_with(|stage| stage.deployment.generation = 2),
            "RolloutNotObserved",
        ),
        (
            "pods of an older revision are left",
            requested_with(|stage| stage.deployment.status.replicas = 4),
            "ReleaseUnderWay",
        ),
        (
            "the held pod belongs to an older revision, and no newer pod exists",
            requested_with(|stage| {
                stage.deployment.revision = Some(2);
                stage.sets.push(replica_set("58c6", 2, None));
            }),
            "ReplacementNotCreated",
        ),
        (
            "the held pod belongs to an older revision, and newer pods are available",
            requested_with(|stage| {
                stage.deployment.revision = Some(2);
                stage.sets.push(replica_set("58c6", 2, None));
                stage.pods.push(pod("d", "58c6", "node-d"));
            }),
            "ReleaseUnderWay",
        ),
    ];
    for (name, stage, reason) in table {
        assert_eq!(stage.words(), waits(reason), "{name}");
        assert_eq!(
            stage.apply_status_updates().words(),
            [[""; 0]; 0],
            "{name}: a second reconcile writes nothing"
        );
    }
    let one_pod_unready = requested_with(|stage| {
        stage.deployment.status.available = 2;
        stage.pods[2].ready_since = None;
    });
    let started = one_pod_unready
        .plan()
        .sequences
        .concat()
        .into_iter()
        .find_map(|action| match action {
            Action::Surge { record, .. } => record,
            _ => None,
        });
    assert_eq!(
        started.map(|record| record.floor),
        Some(2),
        "an unready pod does not block the handover"
    );
}

#[test]
fn held_pod_gets_lowest_cost_once_surge_is_observed() {
    let stage = Stage::surged(&["a"], 1).with(|stage| {
        stage.values.clear();
        stage.find("a").expect("pod a should exist").scale_down_mark = ScaleDownMark::Free;
        stage.holds[0].status.restarted_at = None;
    });
    let expected: &[&[&str]] = &[
        &["Deployment: record", "a: patch"],
        &["a-auid: Active ReplacementNotCreated"],
    ];
    let changes = stage
        .plan_with_live_read()
        .sequences
        .concat()
        .into_iter()
        .find_map(|action| match action {
            Action::PatchPod { changes, .. } => Some(changes),
            _ => None,
        });
    let changes = changes.expect("the pod is marked");
    assert_eq!(
        changes[&Key::annotation(COST_ANNOTATION)].as_deref(),
        Some("-1048576")
    );
    let record = r#"{"controller.kubernetes.io/pod-deletion-cost":"-1048576"}"#;
    assert_eq!(
        changes[&Key::annotation(MANAGED_ANNOTATION)].as_deref(),
        Some(record)
    );

    let taken = stage.clone().with(|stage| {
        stage.values.insert("a", 7);
        stage.find("a").expect("pod a should exist").scale_down_mark = ScaleDownMark::Taken;
    });
    check(vec![
        ("the pod has no cost", stage, expected),
        ("a user's cost is never changed", taken, &expected[1..]),
    ]);
}

#[test]
fn hold_waits_until_availability_is_restored() {
    let surged_with =
        |modify: fn(&mut Stage)| Stage::surged(&["a"], 1).with_surge_pod("d", 3).with(modify);
    let table = [
        (
            "the surge pod does not exist",
            Stage::surged(&["a"], 1),
            "ReplacementNotCreated",
        ),
        (
            "the surge pod is starting",
            surged_with(|stage| {
                let surge_pod = stage.find("d").expect("pod d should exist");
                (surge_pod.ready_since, surge_pod.phase) = (None, PodPhase::Pending);
            }),
            "ReplacementStarting",
        ),
        (
            "the surge pod is not ready",
            surged_with(|stage| stage.find("d").expect("pod d should exist").ready_since = None),
            "ReplacementNotReady",
        ),
        (
            "within minReadySeconds",
            surged_with(|stage| stage.deployment.min_ready_seconds = 60),
            "ReplacementNotAvailable",
        ),
        (
            "its node is being removed",
            surged_with(|stage| stage.leaving.push("node-d")),
            "ReplacementOnDoomedNode",
        ),
        (
            "another pod is not ready",
            surged_with(|stage| stage.find("b").expect("pod b should exist").ready_since = None),
            "ReplacementNotReady",
        ),
        (
            "another pod is being deleted",
            surged_with(|stage| stage.find("b").expect("pod b should exist").terminating = true),
            "ReplacementNotCreated",
        ),
    ];
    for (name, stage, reason) in table {
        let stage = stage.apply_status_updates();
        assert_eq!(stage.holds[0].status.reason, reason, "{name}");
        assert_eq!(
            stage.words(),
            [[""; 0]; 0],
            "{name}: a second reconcile writes nothing"
        );
        assert!(
            stage.plan().wake_at.is_some_and(|at| at > stage.now),
            "{name}: the hold is requeued"
        );
    }
    let with_min_ready =
        surged_with(|stage| stage.deployment.min_ready_seconds = 60).apply_status_updates();
    assert_eq!(
        with_min_ready.plan().wake_at,
        Some(after(63)),
        "when the surge pod becomes available"
    );
}

#[test]
fn pods_ready_before_surge_count_on_any_node() {
    let stage = Stage::surged(&["a"], 1)
        .with_surge_pod("d", 3)
        .with(|stage| stage.leaving.extend(["node-b", "node-c"]));
    assert_eq!(stage.words()[0][0], "Deployment: 3, record");
}

#[test]
fn last_held_pod_is_removed_by_scale_down() {
    let stage = Stage::surged(&["a"], 1).with_surge_pod("d", 3);
    let expected: &[&[&str]] = &[&["Deployment: 3, record", "a-auid: Released HandedOver"]];
    let written_record = stage
        .plan_with_live_read()
        .sequences
        .concat()
        .into_iter()
        .find_map(|action| match action {
            Action::Surge { record, .. } => record,
            _ => None,
        });
    let released = vec!["a-uid".to_owned()];
    let restored = SurgeRecord {
        surge: 0,
        released,
        ..record()
    };
    assert_eq!(
        written_record,
        Some(restored.clone()),
        "one write releases the pod and restores the replica count"
    );

    let released = stage.clone().with(|stage| {
        stage.deployment.surge = Some(restored.clone());
        stage.deployment.replicas = 3;
        stage.holds[0].status.phase = Phase::Released;
        stage.holds[0].status.reason = "HandedOver".into();
        stage.holds[0].status.released_at = Some(stage.now);
    });
    let hold_update_lost = released
        .clone()
        .with(|stage| stage.holds[0].status.phase = Phase::Active);
    let terminating = released
        .clone()
        .with(|stage| stage.pods[0].terminating = true);
    let gone = released.clone().with(|stage| drop(stage.pods.remove(0)));
    check(vec![
        ("enough other pods are available", stage, expected),
        ("no action while the pod is running", released, &[]),
        (
            "the hold update was lost",
            hold_update_lost,
            &[&["a-auid: Released HandedOver"]],
        ),
        (
            "the pod is terminating",
            terminating,
            &[&["Deployment: no record"]],
        ),
        (
            "the pod is gone",
            gone,
            &[
                &["a-auid: Completed HandedOver"],
                &["Deployment: no record"],
            ],
        ),
    ]);
}

#[test]
fn each_held_pod_is_removed_by_a_scale_down() {
    let first = Stage::surged(&["a", "b"], 1)
        .with_surge_pod("d", 3)
        .with(|stage| {
            stage.values.remove("b");
            stage.find("b").expect("pod b should exist").scale_down_mark = ScaleDownMark::Free;
        });
    let released: &[&[&str]] = &[&["Deployment: 3, record", "a-auid: Released HandedOver"]];
    let left_to_client = first.clone().with(|stage| {
        stage.record().released = vec!["a-uid".into()];
        stage.record().awaited = vec!["b-uid".into()];
        stage.holds[0].status.phase = Phase::Released;
        stage.holds[0].status.reason = "HandedOver".into();
    });
    check(vec![
        (
            "the first pod's replica is removed although the second pod is waiting",
            first,
            released,
        ),
        (
            "a released pod that its client did not evict is removed too",
            left_to_client.apply_status_updates(),
            &[&["Deployment: 3, record"]],
        ),
    ]);
}

#[test]
fn no_scale_down_if_it_would_remove_another_pod() {
    let surged_with =
        |modify: fn(&mut Stage)| Stage::surged(&["a"], 1).with_surge_pod("d", 3).with(modify);
    let released: &[&[&str]] = &[&["Deployment: record", "a-auid: Released HandedOver"]];
    let set_user_cost = |stage: &mut Stage| {
        stage.values.insert("a", 7);
        stage.find("a").expect("pod a should exist").scale_down_mark = ScaleDownMark::Taken;
    };
    check(vec![
        (
            "a user set the held pod's deletion cost",
            surged_with(set_user_cost),
            released,
        ),
        (
            "a user gave another pod a lower cost",
            surged_with(|stage| stage.values.extend([("b", i32::MIN)])),
            released,
        ),
        (
            "another pod has been unready since before the surge",
            surged_with(|stage| {
                stage.record().floor = 2;
                stage.find("b").expect("pod b should exist").ready_since = None;
            }),
            released,
        ),
        (
            "the ReplicaSet has not created all of its pods",
            surged_with(|stage| {
                stage.scaled(5);
                stage.record().surge = 2;
            }),
            &[&["Deployment: record", "a-auid: Released HandedOver"]],
        ),
    ]);
}

#[test]
fn pod_without_pre_stop_hook_is_released_after_endpoints_have_propagated() {
    let stage_at = |ready: i64, now: i64| {
        let stage = Stage::surged(&["a"], 1)
            .with(|stage| stage.deployment.template.lacks_pre_stop_hook = true);
        stage
            .with_surge_pod("d", ready)
            .with(|stage| stage.now = after(now))
    };
    let is_released = |stage: Stage| {
        stage
            .words()
            .concat()
            .iter()
            .any(|action| action.ends_with("Released HandedOver"))
    };
    assert_eq!(
        stage_at(10, 10).plan_with_live_read().wake_at,
        Some(after(13))
    );
    assert!(!is_released(stage_at(10, 12)));
    assert!(is_released(stage_at(10, 13)));
    let near_deadline =
        stage_at(597, 598).with(|stage| stage.holds[0].status.last_requested_at = Some(after(595)));
    assert!(
        is_released(near_deadline),
        "the delay must not make the hold expire"
    );
}

#[test]
fn timeout_restarts_only_when_a_pod_ahead_has_left() {
    use crate::view::hold::Outcome;

    let table = [
        (Outcome::HandedOver, 0, 100, Some(after(705))),
        (Outcome::VictimGone, 0, 100, Some(after(705))),
        (Outcome::Expired, 0, 100, None),
        (Outcome::HandedOver, 2, 100, None),
        (Outcome::HandedOver, 0, 601, None),
    ];
    for (outcome, requested_at, released_at, expected) in table {
        let mut stage = Stage::surged(&["a", "b"], 1);
        stage.now = after(released_at);
        stage.holds[0].spec.requested_at = after(requested_at);
        stage.holds[0].status = stage.holds[0]
            .status
            .released(outcome, String::new(), stage.now);
        let deadline =
            stage
                .plan()
                .sequences
                .concat()
                .into_iter()
                .find_map(|action| match action {
                    Action::UpdateHold { hold, status, .. } if hold.name == stage.holds[1].name => {
                        status.deadline
                    }
                    _ => None,
                });
        assert_eq!(
            deadline, expected,
            "{outcome:?}, requested at {requested_at}, released at {released_at}"
        );
    }
}
