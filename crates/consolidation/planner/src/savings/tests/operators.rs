//! Pods and PodDisruptionBudgets that an operator manages.

use belay_kube_rules::operators::Operator;
use belay_messages::{Reason, WarningReason};
use serde_json::{Value, json};

use super::{assert_contains, pool, run, warning};

fn instance_manager(annotations: &Value) -> Value {
    let owner = json!({"apiVersion": "longhorn.io/v1beta2", "kind": "InstanceManager", "name": "m", "controller": true});
    json!({"metadata": {"ownerReferences": [owner], "annotations": annotations}})
}

#[test]
fn storage_node_remains_unless_its_operator_allows_the_removal() {
    let with_managers = |annotations: Value| {
        ["n1", "n2"]
            .iter()
            .fold(pool(&json!({}), 2, "100m"), |scene, node| {
                scene.pod(
                    &format!("manager-{node}"),
                    node,
                    "100m",
                    &instance_manager(&annotations),
                )
            })
    };
    let nodes = run(&with_managers(json!({}))).nodes;
    assert!(
        nodes
            .iter()
            .all(|node| node.reason == Some(Reason::Dedicated)),
        "{nodes:?}"
    );
    assert!(
        nodes[0].autoscaler.as_ref().unwrap().removes,
        "Karpenter does not know about the data"
    );

    let savings = run(&with_managers(
        json!({"cluster-autoscaler.kubernetes.io/safe-to-evict": "true"}),
    ));
    let moved: Vec<&str> = savings
        .target
        .steps
        .iter()
        .flat_map(|step| &step.moves)
        .map(|one| &*one.pod)
        .collect();
    assert!(
        matches!(moved[..], [pod] if pod.starts_with("shop/web-")),
        "{moved:?}"
    );
    assert_contains(
        warning(&savings, WarningReason::LostRedundancy),
        "every Longhorn volume has a healthy replica",
    );
}

#[test]
fn fix_does_not_edit_a_budget_that_an_operator_manages() {
    let cases = [
        (
            "pg-primary",
            "cnpg.io/cluster",
            Operator::CloudNativePg.profile().fix,
        ),
        (
            "instance-manager-1",
            "longhorn.io/component",
            Operator::Longhorn.profile().fix,
        ),
        ("web", "team", "lower minAvailable"),
        (
            "web",
            "argocd.argoproj.io/instance",
            "Argo CD Application x manages the budget",
        ),
        (
            "web",
            "eks.amazonaws.com/component",
            "allow a disruption. The budget belongs to the platform (EKS)",
        ),
    ];
    for (name, label, expected) in cases {
        let budget = json!({"kind": "PodDisruptionBudget",
            "metadata": {"name": name, "namespace": "shop", "labels": {label: "x"}},
            "spec": {"minAvailable": 2, "selector": {"matchLabels": {"app": "web"}}}});
        let savings = serde_json::to_value(run(&pool(&json!({}), 2, "100m").with(budget))).unwrap();
        assert_contains(savings["blockers"][0]["fix"].as_str().unwrap(), expected);
    }
}
