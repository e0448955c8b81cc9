//! Node groups in a cluster with Karpenter. Karpenter's rules and new nodes do not apply to them.

use serde_json::Value;

use super::*;

/// Creates a node group of two nodes with one small pod each, and a NodePool that can launch nodes in two zones.
fn group(node: &Value, pod: &Value) -> Scene {
    let scene = Scene::default()
        .pool("k", &json!({}))
        .offer("m4", 4, 0.1, &["a", "b"])
        .offer("m8", 8, 0.2, &["a"]);
    ["g1", "g2"].iter().fold(scene, |scene, name| {
        scene
            .group_node(name, "g", node)
            .pod(&format!("web-{name}"), name, "1", pod)
    })
}

fn pending() -> Value {
    json!({"status": {"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]}})
}

fn tainted(key: &str, effect: &str) -> Value {
    json!({"spec": {"taints": [{"key": key, "effect": effect}]}})
}

#[test]
fn group_node_is_deleted_if_kube_scheduler_can_place_its_pods() {
    let none = json!({});
    let spread = |key: &str| {
        json!({"spec": {"topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": key,
            "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"app": "web"}}}]}})
    };
    let with_draining_node = || {
        group(&none, &none).group_node(
            "x",
            "gpu",
            &tainted("ToBeDeletedByClusterAutoscaler", "NoSchedule"),
        )
    };
    let table = [
        (
            "the pods are spread over nodes",
            group(&none, &spread("kubernetes.io/hostname")),
            true,
        ),
        (
            "only Karpenter can use the second zone",
            group(&none, &spread("topology.kubernetes.io/zone")),
            true,
        ),
        (
            "the nodes have a PreferNoSchedule taint",
            group(
                &tainted("DeletionCandidateOfClusterAutoscaler", "PreferNoSchedule"),
                &none,
            ),
            true,
        ),
        (
            "a pending pod needs a Karpenter node",
            group(&none, &none).pod("big-1", "", "6", &pending()),
            true,
        ),
        (
            "Karpenter has a cheaper instance type",
            group(&none, &none).offer("m2", 2, 0.01, &["a"]),
            true,
        ),
        (
            "a pod on a draining node fits nowhere",
            with_draining_node().pod("big-1", "x", "4", &none),
            true,
        ),
        (
            "a pod on a draining node needs the capacity",
            with_draining_node().pod("big-1", "x", "3", &none),
            false,
        ),
    ];
    for (case, scene, is_deleted) in table {
        let command = scene
            .plan(&PlanOptions::default())
            .command
            .map(|one| (one.decision, one.nodes.join(" ")));
        assert_eq!(
            command,
            is_deleted.then(|| ("Delete", "g1".to_owned())),
            "{case}"
        );
    }
}

#[test]
fn pending_pod_on_first_replacement_needs_no_second_node() {
    let scene = three_nodes()
        .offer("m4", 4, 0.1, &["a"])
        .offer("m8", 8, 0.2, &["a"])
        .offer("dear", 8, 2.0, &["a"])
        .offer("m3", 3, 0.07, &["a"]);
    let scene = scene.pool("b", &json!({})).node(
        "b1",
        "b",
        &labelled(&json!({"node.kubernetes.io/instance-type": "dear"})),
    );
    let plan = scene
        .pod("db-1", "b1", "3500m", &json!({}))
        .pod("big-1", "", "4200m", &pending())
        .plan(&by_pool());
    assert_eq!(nodes(&plan), ["b1"]);
    let further = plan
        .further
        .iter()
        .flat_map(|one| &one.replacement)
        .map(|one| &one.instance_types[0]);
    assert_eq!(further.collect::<Vec<_>>(), ["m3"]);
}

#[test]
fn safe_to_evict_false_blocks_unless_pod_is_expendable() {
    for (priority, is_blocked) in [(-10, true), (-11, false)] {
        let annotations = json!({"cluster-autoscaler.kubernetes.io/safe-to-evict": "false"});
        let pod = json!({"metadata": {"annotations": annotations}, "spec": {"priority": priority}});
        assert_eq!(
            group(&json!({}), &pod)
                .plan(&PlanOptions::default())
                .command
                .is_none(),
            is_blocked,
            "{priority}"
        );
    }
}
