use serde_json::json;

use super::*;

#[test]
fn null_fields_default_and_unknown_fields_are_dropped() {
    let pod: Pod = serde_json::from_value(json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": "web-1", "namespace": "shop", "creationTimestamp": null, "labels": null,
            "annotations": {"karpenter.sh/do-not-disrupt": "true", "token": "secret"}, "managedFields": []},
        "spec": {"containers": [{"name": "web", "image": "x", "env": [{"name": "A", "value": "secret"}],
            "resources": {"requests": {"cpu": 2, "memory": "1Gi"}}}], "tolerations": null, "affinity": null},
    }))
    .unwrap();
    assert_eq!(
        pod.spec.containers[0].resources.requests["cpu"],
        Quantity::from_units(2)
    );
    assert_eq!(pod.spec.affinity, Affinity::default());
    let serialized = serde_json::to_string(&Object::from(pod)).unwrap();
    assert!(
        serialized.contains("do-not-disrupt") && !serialized.contains("secret"),
        "{serialized}"
    );
}

#[test]
fn serialized_node_round_trips() {
    let node: Node = serde_json::from_value(json!({
        "metadata": {"name": "n1", "labels": {"a": "b"}, "creationTimestamp": "2026-12-24T00:00:00Z"},
        "spec": {"providerID": "x://1", "taints": [{"key": "a", "effect": "NoSchedule"}]},
        "status": {"allocatable": {"cpu": "3920m", "memory": "16323120Ki"},
            "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": "2026-12-24T00:00:00Z"}]},
    }))
    .unwrap();
    let serialized = serde_json::to_value(&node).unwrap();
    assert_eq!(serde_json::from_value::<Node>(serialized).unwrap(), node);
}
