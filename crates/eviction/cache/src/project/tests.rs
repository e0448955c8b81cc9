mod stored;

use serde_json::{Value, json};

use super::rollout::rollout;
use super::*;
use crate::testing;

fn read<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

#[test]
fn template_fingerprint_ignores_only_restarts() {
    let fingerprint = |metadata: Value, image: &str| {
        let template = json!({"metadata": metadata, "spec": {"containers": [{"image": image}]}});
        replica_set(&read(
            json!({"metadata": {}, "spec": {"template": template}}),
        ))
        .template_fingerprint
    };
    let first = fingerprint(json!({"labels": {"pod-template-hash": "1"}}), "good");
    let restarted =
        json!({"labels": {"pod-template-hash": "2"}, "annotations": {"belay.dev/restart": "a"}});
    assert_eq!(fingerprint(restarted.clone(), "good"), first);
    assert_ne!(fingerprint(restarted, "bad"), first);
    assert_ne!(
        fingerprint(json!({"annotations": {"checksum/config": "7"}}), "good"),
        first
    );
    assert_ne!(
        fingerprint(json!({"labels": {"version": "7"}}), "good"),
        first
    );
}

#[test]
fn surge_is_read_from_label_if_rollback_changed_record() {
    let at = |second, revision| SurgeRecord {
        since: Timestamp::from_second(second).unwrap(),
        revision,
        ..testing::surge(Some(3))
    };
    let copy = RaisedField::Replicas.label(&at(50, None));
    for (name, record, label, expected) in [
        (
            "the record and its copy agree",
            Some(at(50, Some(4))),
            &*copy,
            Some((50, 1)),
        ),
        ("the record is gone", None, &copy, Some((50, 1))),
        (
            "an earlier record is restored during a surge",
            Some(at(9, Some(1))),
            &copy,
            Some((50, 1)),
        ),
        (
            "an earlier record is restored without a surge",
            Some(at(9, Some(1))),
            "",
            Some((9, 0)),
        ),
        (
            "the copy was stripped",
            Some(at(50, Some(5))),
            "",
            Some((50, 1)),
        ),
        (
            "a record from a Belay version that writes no copy",
            Some(at(9, None)),
            "",
            Some((9, 1)),
        ),
        (
            "a record without a revision, and an older copy",
            Some(at(70, None)),
            &copy,
            Some((70, 1)),
        ),
        (
            "a copy of the autoscaler's surge",
            None,
            "minimum.3.3.1.50",
            None,
        ),
        (
            "a days-old copy without a record",
            None,
            "replicas.3.3.1.9",
            Some((9, 0)),
        ),
        ("a damaged copy", None, "replicas.0.3.1.50", None),
    ] {
        let record = record.as_ref().map(surge::render).unwrap_or_default();
        let annotations = json!({surge::SURGE_ANNOTATION: record, DEPLOYMENT_REVISION: "5"});
        let (workload_surge, _) = surges(
            &read(json!({"annotations": annotations, "labels": {SURGE_LABEL: label}})),
            Timestamp::from_second(172_840).unwrap(),
        );
        assert_eq!(
            workload_surge.map(|parsed| (parsed.since.as_second(), parsed.surge)),
            expected,
            "{name}"
        );
    }
}

#[test]
fn days_old_autoscaler_surge_copy_has_zero_surge() {
    for (label, surge) in [("minimum.3.3.1.50", 1), ("minimum.3.3.1.9", 0)] {
        let now = Timestamp::from_second(172_840).unwrap();
        let (_, copy) = surges(&read(json!({"labels": {SURGE_LABEL: label}})), now);
        assert_eq!(copy.map(|copy| copy.surge), Some(surge), "{label}");
    }
}

#[test]
fn karpenter_taint_toleration_matches_kubernetes() {
    for (toleration, expected) in [
        (json!({"operator": "Exists"}), true),
        (json!({"operator": "Exists", "effect": "NoSchedule"}), true),
        (json!({"key": "karpenter.sh/disrupted"}), true),
        (
            json!({"key": "karpenter.sh/disrupted", "value": "true"}),
            false,
        ),
        (json!({"operator": "Exists", "effect": "NoExecute"}), false),
        (json!({"key": "gpu", "operator": "Exists"}), false),
    ] {
        assert_eq!(
            read::<Toleration>(toleration.clone()).tolerates_disruption(),
            expected,
            "{toleration}"
        );
    }
}

#[test]
fn claim_is_exclusive_unless_an_access_mode_is_shared() {
    for (requested, bound, expected) in [
        ("ReadWriteOnce", "ReadWriteOnce", true),
        ("ReadWriteOncePod", "ReadWriteOncePod", true),
        ("ReadWriteOnce", "ReadWriteMany", false),
        ("ReadOnlyMany", "ReadOnlyMany", false),
    ] {
        let object = json!({"metadata": {}, "spec": {"accessModes": [requested]}, "status": {"accessModes": [bound]}});
        assert_eq!(
            claim(&read(object)).is_exclusive,
            expected,
            "{requested}, {bound}"
        );
    }
}

#[test]
fn rollout_between_revisions_projects_to_paused_deployment() {
    for (stable, paused) in [("new", false), ("old", true)] {
        let annotations = json!({ROLLOUT_REVISION: "2", DEPLOYMENT_REVISION: "9"});
        let view = rollout(&read(json!({
            "metadata": {"name": "web", "generation": 7, "annotations": annotations},
            "spec": {"replicas": 8, "workloadRef": {"name": "web"}, "strategy": {"blueGreen": {}}},
            "status": {"observedGeneration": "7", "stableRS": stable, "currentPodHash": "new"},
        })))
        .0;
        assert_eq!(
            (
                view.paused,
                view.is_observed(),
                view.revision,
                view.replicas
            ),
            (paused, true, Some(2), 8)
        );
        assert_eq!(
            (&*view.query, view.strategy.max_unavailable_pods(8)),
            (ROLLOUT_HASH_LABEL, Some(0))
        );
    }
}

#[test]
fn pod_that_belay_made_unready_is_treated_as_ready() {
    let started = Timestamp::constant(10, 0);
    let made_unready = Timestamp::constant(100, 0);
    for (reason, is_own) in [(UNREADY_REASON, true), ("ReadinessGatesNotReady", false)] {
        let object = json!({"metadata": {}, "status": {"phase": "Running", "conditions": [
            {"type": "Ready", "status": "False", "reason": reason, "lastTransitionTime": made_unready},
            {"type": "ContainersReady", "status": "True", "lastTransitionTime": started},
        ]}});
        let view = pod(&serde_json::from_value(object).unwrap(), false);
        assert_eq!(view.ready_since, is_own.then_some(started));
        assert_eq!(
            view.shutdown.made_unready_at(),
            is_own.then_some(made_unready)
        );
    }
}

#[test]
fn replica_set_may_delete_pods_until_its_status_shows_the_scale_down() {
    let failed_delete =
        json!([{"type": "ReplicaFailure", "status": "True", "reason": "FailedDelete"}]);
    for (status, may_delete_pods, unavailable_replicas) in [
        (json!({}), false, 0),
        (
            json!({"observedGeneration": 1, "replicas": 1, "availableReplicas": 1}),
            true,
            0,
        ),
        (
            json!({"observedGeneration": 2, "replicas": 2, "availableReplicas": 2, "conditions": failed_delete}),
            true,
            0,
        ),
        (json!({"observedGeneration": 2, "replicas": 1}), false, 1),
    ] {
        let object =
            json!({"metadata": {"generation": 2}, "spec": {"replicas": 1}, "status": status});
        let view = replica_set(&serde_json::from_value(object).unwrap());
        assert_eq!(view.may_delete_pods, may_delete_pods, "{status}");
        assert_eq!(view.unavailable_replicas, unavailable_replicas, "{status}");
        assert_eq!(view.failure, None);
    }
}

#[test]
fn node_shows_who_cordoned_it_and_whether_it_is_an_aws_spot_instance() {
    let traits = |provider: &str| {
        let owner = |manager: &str, field: &str| json!({"manager": manager, "fieldsV1": {"f:spec": {field: {}}}});
        let object = json!({
            "metadata": {
                "name": "node-1",
                "labels": {"karpenter.sh/capacity-type": "spot", "karpenter.sh/nodepool": "default"},
                "managedFields": [owner("kubelet", "f:providerID"), owner("kubectl", "f:unschedulable")],
            },
            "spec": {"providerID": provider, "unschedulable": true},
        });
        node(&serde_json::from_value(object).unwrap()).traits
    };

    let expected = NodeTraits {
        is_aws_spot: true,
        is_in_node_group: true,
        cordon_manager: Some("kubectl".into()),
    };
    assert_eq!(traits("aws:///eu-west-1a/i-1"), expected);
    assert!(!traits("azure:///subscriptions/1").is_aws_spot);
}
