use super::*;

#[test]
fn a_rollout_is_complete_when_every_replica_is_new_and_available() {
    let complete = json!({ "observedGeneration": 2, "replicas": 2, "updatedReplicas": 2, "availableReplicas": 2 });
    for (case, change, expected) in [
        ("complete", json!({}), true),
        ("stale status", json!({ "observedGeneration": 1 }), false),
        ("old replicas remain", json!({ "replicas": 3 }), false),
        (
            "too few replicas are updated",
            json!({ "updatedReplicas": 1 }),
            false,
        ),
        (
            "a replica is not available yet",
            json!({ "availableReplicas": 1 }),
            false,
        ),
    ] {
        let mut status = complete.clone();
        merge(&mut status, &change);
        let deployment: Deployment = serde_json::from_value(json!({
            "metadata": { "generation": 2 },
            "spec": { "replicas": 2, "selector": {}, "template": {} },
            "status": status,
        }))
        .unwrap();
        assert_eq!(ensure_complete(&deployment).is_ok(), expected, "{case}");
    }
}
