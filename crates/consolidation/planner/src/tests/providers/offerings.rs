//! Capacity reservations, `minValues` and estimated sizes.

use belay_kube_rules::labels::{CAPACITY_TYPE, INSTANCE_TYPE};
use belay_plan::PlanOptions;
use belay_scheduler::testing::Scene;
use serde_json::{Value, json};

use super::{claim_for, execute_budgets, labelled, required, requiring, three_nodes};
use crate::testing::PlanScene as _;
use crate::{pools_without_replacements, refused_pools};

/// Returns the metrics of an instance type with 4 GiB per core, and these prices by capacity type in zone `a`.
fn reported(cores: u64, prices: &[(&str, f64)]) -> Value {
    let offerings: serde_json::Map<String, Value> = prices
        .iter()
        .map(|(capacity_type, price)| {
            (
                (*capacity_type).to_owned(),
                json!({"price": price, "available": true}),
            )
        })
        .collect();
    json!({"cpuCores": cores, "memoryBytes": cores << 32, "offerings": {"a": offerings}})
}

/// Creates one m5.xlarge with the allocatable resources that AWS reports, and the metrics of these instance types.
fn m5_xlarge(capacity_type: &str, requirements: &Value, types: &Value) -> Scene {
    let node = json!({
        "metadata": {"labels": {INSTANCE_TYPE: "m5.xlarge", CAPACITY_TYPE: capacity_type}},
        "status": {"capacity": {"memory": "15155Mi", "pods": "58"},
            "allocatable": {"cpu": "3920m", "memory": "14162Mi", "pods": "58"}},
    });
    let mut scene = Scene::default()
        .pool("a", &requiring(requirements))
        .node("n1", "a", &node);
    scene.metrics = serde_json::from_value(json!({"instanceTypes": types})).unwrap();
    scene
}

#[test]
fn replacement_requires_a_reservation_or_is_priced_without_it() {
    let types = json!({
        "m5.large": reported(2, &[("on-demand", 0.05), ("reserved", 5e-9)]),
        "m5.xlarge": reported(4, &[("on-demand", 0.1), ("reserved", 1e-7)]),
        "m5.4xlarge": reported(16, &[("on-demand", 0.4), ("spot", 0.2), ("reserved", 4e-7)]),
    });
    let listing =
        |values: &[&str]| json!([{"key": CAPACITY_TYPE, "operator": "In", "values": values}]);
    let table = [
        // The node's capacity type, the pool's requirements, the pod's CPU, and the claim's capacity types.
        (
            "on-demand",
            listing(&["reserved", "on-demand"]),
            "3",
            Some("reserved"),
        ),
        (
            "on-demand",
            listing(&["reserved", "spot", "on-demand"]),
            "3",
            Some("reserved"),
        ),
        ("on-demand", listing(&["on-demand"]), "1", Some("on-demand")),
        (
            "on-demand",
            json!([{"key": CAPACITY_TYPE, "operator": "NotIn", "values": ["spot"]}]),
            "1",
            Some("on-demand"),
        ),
        ("on-demand", json!([]), "3", None),
        ("reserved", listing(&["reserved", "on-demand"]), "3", None),
        ("reserved", listing(&["reserved"]), "1", None),
    ];
    for (capacity_type, requirements, cpu, expected) in table {
        let scene =
            m5_xlarge(capacity_type, &requirements, &types).pod("web-1", "n1", cpu, &json!({}));
        let actual = claim_for(&scene, "n1").and_then(|claim| required(&claim, CAPACITY_TYPE));
        assert_eq!(
            actual.as_deref(),
            expected,
            "{capacity_type} {requirements} {cpu}"
        );
    }
}

#[test]
fn spot_replacement_keeps_as_many_types_as_min_values_requires() {
    let mut types = json!({"m5.xlarge": reported(4, &[("spot", 0.1)])});
    for number in 0..25 {
        types[format!("m5.size{number}")] = reported(2, &[("spot", 0.01)]);
    }
    for (min_values, expected) in [(1, 15), (20, 20), (25, 25)] {
        let requirements =
            json!([{"key": INSTANCE_TYPE, "operator": "Exists", "minValues": min_values}]);
        let mut scene =
            m5_xlarge("spot", &requirements, &types).pod("web-1", "n1", "1", &json!({}));
        scene.options.spot_to_spot = true;
        let replacement = scene
            .plan(&PlanOptions::default())
            .command
            .unwrap()
            .replacement
            .unwrap();
        assert_eq!(
            replacement.instance_types.len(),
            expected,
            "minValues: {min_values}"
        );
    }
}

#[test]
fn too_few_known_families_are_reported_and_block_only_replacements() {
    let cause = "NodePool a requires 5 values of karpenter.k8s.aws/instance-family (minValues), but the instance \
                 types that Belay knows have only 1";
    let requirements =
        json!([{"key": "karpenter.k8s.aws/instance-family", "operator": "Exists", "minValues": 5}]);
    let types = json!({"m5.xlarge": reported(4, &[("on-demand", 0.1)])});
    let scene = m5_xlarge("on-demand", &requirements, &types).pod("web-1", "n1", "1", &json!({}));
    let plan = scene.plan(&PlanOptions::default());
    assert!(
        plan.lanes[0].obstacles[0].message.contains(cause),
        "{:?}",
        plan.lanes[0].obstacles
    );
    assert!(
        plan.diagnosis
            .iter()
            .any(|sentence| sentence.starts_with(cause)),
        "{:?}",
        plan.diagnosis
    );
    let scene = scene.node("n2", "a", &labelled(&json!({INSTANCE_TYPE: "m5.xlarge"})));
    assert_eq!(
        scene
            .plan(&PlanOptions::default())
            .command
            .unwrap()
            .decision,
        "Delete"
    );
    let (cluster, pools) = (
        scene.change("a", &execute_budgets()).cluster(),
        ["a".to_owned()],
    );
    assert!(refused_pools(&cluster, &pools).is_empty());
    assert!(
        pools_without_replacements(&cluster, &pools)[0]
            .message
            .starts_with(cause)
    );
    assert!(pools_without_replacements(&three_nodes().cluster(), &pools).is_empty());
}

#[test]
fn estimated_type_has_the_pod_limit_and_reserved_memory_of_aws() {
    let table = [
        // An m5.large allows 29 pods, and an m5.4xlarge has 57,691 MiB.
        ("m5.large", 2, 29, "1Mi", true),
        ("m5.large", 2, 30, "1Mi", false),
        ("m5.4xlarge", 16, 1, "57600Mi", true),
        ("m5.4xlarge", 16, 1, "58200Mi", false),
    ];
    for (name, cores, pods, memory, fits) in table {
        let types = json!({"m5.xlarge": reported(4, &[("on-demand", 0.1)]), name: reported(cores, &[("on-demand", 0.05)])});
        let pod = json!({"spec": {"containers": [{"name": "main", "resources": {"requests": {"memory": memory}}}]}});
        let scene = (0..pods).fold(
            m5_xlarge("on-demand", &json!([]), &types),
            |scene, number| scene.pod(&format!("web-{number}"), "n1", "0", &pod),
        );
        assert_eq!(
            claim_for(&scene, "n1").is_some(),
            fits,
            "{pods} pods of {memory} on {name}"
        );
    }
}
