use serde_json::{Value, json};

use super::*;

fn meta(name: &str, labels: &Value, owner: Option<(&str, &str)>) -> Meta {
    let owners =
        owner.map(|(kind, name)| json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "controller": true}]));
    serde_json::from_value(
        json!({"namespace": "shop", "name": name, "labels": labels, "ownerReferences": owners}),
    )
    .unwrap()
}

#[test]
fn replica_set_in_the_input_takes_precedence_over_its_name() {
    let (hash, none) = (json!({"pod-template-hash": "5d8f"}), json!({}));
    let mut sets = ReplicaSetOwners::default();
    assert!(!sets.add(&meta("adopted-5d8f", &none, Some(("Deployment", "api")))));
    assert!(sets.add(&meta("orphan-5d8f", &none, None)));
    let table = [
        ("ReplicaSet", "adopted-5d8f", &hash, "apps Deployment api"),
        (
            "ReplicaSet",
            "orphan-5d8f",
            &hash,
            "apps ReplicaSet orphan-5d8f",
        ),
        ("ReplicaSet", "web-5d8f", &hash, "apps Deployment web"),
        (
            "ReplicaSet",
            "web-77c",
            &json!({"rollouts-pod-template-hash": "77c"}),
            "argoproj.io Rollout web",
        ),
        ("ReplicaSet", "n042", &hash, "apps Deployment n042"),
        ("ReplicaSet", "web", &none, "apps ReplicaSet web"),
        // A detached pod keeps its hash.
        ("Deployment", "web-5d8f", &hash, "apps Deployment web-5d8f"),
    ];
    for (kind, name, labels, expected) in table {
        let pod = meta("pod", labels, Some((kind, name)));
        let WorkloadRef { group, kind, name } = sets.workload_of(&pod).unwrap();
        assert_eq!(format!("{group} {kind} {name}"), expected);
    }
}
