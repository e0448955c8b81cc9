//! Choosing a replacement from the known instance types.

use serde_json::Value;

use super::*;

fn replacement(scene: &Scene) -> Vec<String> {
    let command = scene.plan(&PlanOptions::default()).command;
    command
        .and_then(|command| command.replacement)
        .map(|one| one.instance_types)
        .unwrap_or_default()
}

/// Creates one m5.xlarge with a small pod, in a NodePool with these requirements.
fn too_large(requirements: &Value) -> Scene {
    Scene::default()
        .pool(
            "a",
            &json!({"spec": {"template": {"spec": {"requirements": requirements}}}}),
        )
        .node(
            "n1",
            "a",
            &labelled(&json!({"node.kubernetes.io/instance-type": "m5.xlarge"})),
        )
        .pod("web-1", "n1", "500m", &json!({}))
}

fn with_types(scene: Scene) -> Scene {
    scene
        .offer("m5.xlarge", 4, 0.2, &["a"])
        .offer("m5.large", 2, 0.1, &["a"])
        .offer("t3.small", 1, 0.02, &["a"])
}

#[test]
fn provider_label_requirements_restrict_instance_types() {
    let table = [
        ("karpenter.k8s.aws/instance-category", "In", "m"),
        ("karpenter.k8s.aws/instance-family", "NotIn", "t3"),
        ("karpenter.k8s.aws/instance-generation", "Gt", "4"),
        ("karpenter.k8s.aws/instance-size", "NotIn", "small"),
        ("karpenter.k8s.aws/instance-cpu", "Gt", "1"),
        ("karpenter.k8s.aws/instance-memory", "Gt", "4096"),
        ("eks.amazonaws.com/instance-category", "In", "m"),
        ("karpenter.kwok.sh/instance-family", "In", "m5"),
        ("karpenter.kwok.sh/instance-size", "In", "large"),
        ("karpenter.kwok.sh/instance-cpu", "In", "2"),
        ("karpenter.kwok.sh/instance-memory", "In", "8Gi"),
    ];
    for (key, operator, value) in table {
        let scene = with_types(too_large(
            &json!([{"key": key, "operator": operator, "values": [value]}]),
        ));
        assert_eq!(replacement(&scene), ["m5.large"], "{key}");
    }
}

#[test]
fn unknown_replacement_label_is_reported() {
    let key = "karpenter.k8s.aws/instance-network-bandwidth";
    let scene = with_types(too_large(
        &json!([{"key": key, "operator": "In", "values": ["750"]}]),
    ));
    let expected = format!("whether instance type t3.small meets the requirement on label {key}.");
    assert_diagnosis_contains(&scene.plan(&PlanOptions::default()), &expected);
}

#[test]
fn type_without_label_rejects_pod_that_selects_it() {
    let disk = json!({"karpenter.k8s.aws/instance-local-nvme": "150"});
    let cheap =
        json!({"eks-node-viewer/instance-price": "0.01", "karpenter.k8s.aws/instance-cpu": "4"});
    let scene = too_large(&json!([])).change("n1", &labelled(&disk));
    let scene = scene
        .node("n2", "a", &labelled(&cheap))
        .pod("db-1", "n2", "4", &do_not_disrupt());
    assert_eq!(replacement(&scene), ["m4"]);
    assert!(
        replacement(&scene.change("web-1", &json!({"spec": {"nodeSelector": disk}}))).is_empty()
    );
}

fn with_metrics(mut scene: Scene, is_available: bool) -> Scene {
    let reported = |cores: u64, price: f64| {
        json!({"cpuCores": cores, "memoryBytes": cores << 32,
            "offerings": {"a": {"on-demand": {"price": price, "available": is_available}}}})
    };
    let types = json!({"m5.xlarge": reported(4, 0.192), "m5.large": reported(2, 0.096), "m6g.large": reported(2, 0.077)});
    scene.metrics = serde_json::from_value(json!({"instanceTypes": types})).unwrap();
    scene
}

#[test]
fn metrics_allow_same_family_replacement_with_warning() {
    let scene = with_metrics(too_large(&json!([])), true);
    assert_eq!(replacement(&scene), ["m5.large"]);
    let plan = scene.plan(&PlanOptions::default());
    assert_diagnosis_contains(&plan, "Allocatable resources of m5.large are estimated");
    assert_eq!(
        plan.command.unwrap().savings_per_hour,
        Some(HourlyPrice::new(0.096))
    );
    assert_eq!(
        replacement(&with_types(scene)),
        ["t3.small", "m5.large"],
        "explicit types override metrics"
    );
}

#[test]
fn unavailable_or_too_small_metrics_type_is_not_used() {
    let reserved = json!({"status": {"allocatable": {"cpu": "2400m"}}});
    assert!(replacement(&with_metrics(too_large(&json!([])), false)).is_empty());
    assert!(
        replacement(&with_metrics(
            too_large(&json!([])).change("n1", &reserved),
            true
        ))
        .is_empty()
    );
}

#[test]
fn replacement_fits_daemon_pods_of_unread_daemon_sets() {
    let daemon = json!({"metadata": {"ownerReferences": [{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "logs"}]}});
    assert_eq!(
        replacement(&with_types(too_large(&json!([]))).pod("logs-1", "n1", "1", &daemon)),
        ["m5.large"]
    );
}

#[test]
fn type_has_smallest_allocatable_and_every_os_of_its_nodes() {
    let linux = json!([{"key": "kubernetes.io/os", "operator": "In", "values": ["linux"]}]);
    let scene = [("n2", "linux"), ("n3", "windows")].iter().fold(
        too_large(&linux),
        |scene, (node, system)| {
            let labels =
                json!({"kubernetes.io/os": system, "eks-node-viewer/instance-price": "0.01"});
            scene.node(node, "a", &labelled(&labels)).pod(
                &format!("db-{node}"),
                node,
                "4",
                &do_not_disrupt(),
            )
        },
    );
    assert_eq!(replacement(&scene), ["m4"]);
    assert!(
        replacement(&scene.change("n2", &json!({"status": {"allocatable": {"cpu": "400m"}}})))
            .is_empty()
    );
}

#[test]
fn balanced_policy_is_skipped_without_prices() {
    let scene = three_nodes().pool(
        "a",
        &json!({"spec": {"disruption": {"consolidationPolicy": "Balanced"}}}),
    );
    let plan = scene
        .offer("other", 1, 0.1, &["a"])
        .plan(&PlanOptions::default());
    assert_eq!(nodes(&plan), ["n1", "n2"]);
    assert_diagnosis_contains(&plan, "Balanced was not applied");
}

#[test]
fn metrics_from_another_region_are_not_used() {
    let scene = too_large(&json!([])).change(
        "n1",
        &labelled(&json!({"topology.kubernetes.io/zone": "far"})),
    );
    assert!(replacement(&with_metrics(scene, true)).is_empty());
}
