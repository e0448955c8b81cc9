use belay_holds::node_affinity::{ROLLOUT_HASH_LABEL, TEMPLATE_HASH_LABEL};
use serde_json::json;

use super::*;

#[test]
fn workload_is_derived_from_controlling_replica_set() {
    let owner =
        |kind, name, controller| json!({"kind": kind, "name": name, "controller": controller});
    let set = owner("ReplicaSet", "web-a", true);
    let rollout = belay_holds::view::WorkloadKind::Rollout.qualified("web");
    let table = [
        (TEMPLATE_HASH_LABEL, json!([set]), Some("web")),
        (ROLLOUT_HASH_LABEL, json!([set]), Some(&*rollout)),
        (
            TEMPLATE_HASH_LABEL,
            json!([owner("ReplicaSet", "other-a", false), set]),
            Some("web"),
        ),
        (
            TEMPLATE_HASH_LABEL,
            json!([owner("Job", "web-a", true)]),
            None,
        ),
        (TEMPLATE_HASH_LABEL, json!(null), None),
        ("other", json!([set]), None),
    ];
    for (label, owners, expected) in table {
        let pod =
            json!({"metadata": {"labels": {label: "a"}, "ownerReferences": owners}, "spec": {}});
        let parsed = serde_json::from_value(pod.clone()).unwrap();
        assert_eq!(workload(&parsed).as_deref(), expected, "{pod}");
    }
}
