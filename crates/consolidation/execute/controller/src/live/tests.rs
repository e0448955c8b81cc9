use belay_kube_rules::taints::DISRUPTED;
use serde_json::json;

use super::*;

#[test]
fn workload_is_the_same_for_all_revisions_and_only_some_pods_are_steerable() {
    let hash = || json!({"pod-template-hash": "5d8f"});
    let table = [
        (
            "ReplicaSet",
            "web-5d8f",
            hash(),
            json!({}),
            "Deployment/web",
        ),
        (
            "ReplicaSet",
            "web-77c",
            json!({"rollouts-pod-template-hash": "77c"}),
            json!({}),
            "Rollout/web",
        ),
        ("ReplicaSet", "web", hash(), json!({}), "ReplicaSet/web"),
        (
            "StatefulSet",
            "db",
            json!({}),
            json!({"schedulerName": "default-scheduler"}),
            "StatefulSet/db",
        ),
        (
            "ReplicaSet",
            "web-5d8f",
            hash(),
            json!({"schedulerName": "volcano"}),
            "",
        ),
        (
            "Job",
            "gpu",
            json!({}),
            json!({"resourceClaims": [{"name": "gpu"}]}),
            "",
        ),
        (
            "Job",
            "scratch",
            json!({}),
            json!({"volumes": [{"name": "tmp", "ephemeral": {}}]}),
            "",
        ),
        (
            "Job",
            "train",
            json!({}),
            json!({"schedulingGates": [{"name": "example.com/quota"}]}),
            "",
        ),
    ];
    for (kind, name, labels, spec, expected) in table {
        let owner =
            json!({"apiVersion": "apps/v1", "kind": kind, "name": name, "controller": true});
        let pod = json!({"metadata": {"name": "p", "labels": labels, "ownerReferences": [owner]}, "spec": spec});
        let view = pod_view(&serde_json::from_str(&pod.to_string()).unwrap());
        assert!(!view.workload.is_empty(), "{pod}");
        assert_eq!(
            if view.is_steerable {
                &view.workload
            } else {
                ""
            },
            expected,
            "{pod}"
        );
    }
}

#[test]
fn pod_that_tolerates_karpenters_taint_is_not_evicted() {
    let table = [
        (json!({"operator": "Exists"}), false),
        (json!({"key": DISRUPTED, "effect": "NoSchedule"}), false),
        (json!({"operator": "Exists", "effect": "NoExecute"}), true),
        (json!({"key": DISRUPTED, "value": "other"}), true),
        (json!({"key": "team", "operator": "Exists"}), true),
    ];
    for (toleration, expected) in table {
        let pod = json!({"metadata": {"name": "p"}, "spec": {"tolerations": [toleration]}});
        assert_eq!(
            is_evictable(&serde_json::from_str(&pod.to_string()).unwrap()),
            expected,
            "{toleration}"
        );
    }
}
