//! Labels that a provider sets, and labels that the NodeClaim must have.

use belay_kube_rules::labels::{INSTANCE_TYPE, ZONE};
use belay_scheduler::testing::Scene;
use serde_json::{Value, json};

use super::{claim_for, labelled, required, requiring, too_large};

const COMPUTE_TYPE: &str = "eks.amazonaws.com/compute-type";

fn terms(key: &str, operator: &str, value: &str) -> Value {
    json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": key, "operator": operator, "values": [value]}]}]})
}

/// Labels the node, and gives its pod a node affinity for the same key.
fn selecting(key: &str, on_node: &str, operator: &str, value: &str) -> Scene {
    let affinity =
        json!({"requiredDuringSchedulingIgnoredDuringExecution": terms(key, operator, value)});
    too_large()
        .change("n1", &labelled(&json!({key: on_node})))
        .change(
            "web-1",
            &json!({"spec": {"affinity": {"nodeAffinity": affinity}}}),
        )
}

#[test]
fn node_claim_has_every_required_label_that_the_provider_does_not_set() {
    let table = [
        ("node.kubernetes.io/role", true),
        ("kubernetes.azure.com/ebpf-dataplane", true),
        ("kubernetes.azure.com/os-sku", false),
        ("karpenter.k8s.aws/capacity-reservation-type", false),
        ("topology.k8s.aws/zone-id", false),
        ("beta.kubernetes.io/os", false),
    ];
    for (key, is_labeled) in table {
        let scene = too_large().change(
            "a",
            &requiring(&json!([{"key": key, "operator": "In", "values": ["x"]}])),
        );
        let claim = claim_for(&scene, "n1").unwrap();
        assert_eq!(claim.labels.contains_key(key), is_labeled, "{key}");
        assert_eq!(required(&claim, key).as_deref(), Some("x"), "{key}");
    }
}

#[test]
fn label_that_a_pod_only_avoids_gets_no_value() {
    for key in [COMPUTE_TYPE, "kubernetes.azure.com/agentpool"] {
        let claim = claim_for(&selecting(key, "auto", "NotIn", "fargate"), "n1").unwrap();
        assert_eq!(claim.labels.get(key), None, "{key}");
    }
}

#[test]
fn replacement_has_the_provider_labels_of_the_pool_nodes() {
    let table = [
        // The key, the node's value, the claim's requirement for that key, and the claim's zones.
        (COMPUTE_TYPE, "auto", None, "a b"),
        ("kubernetes.azure.com/os-sku", "Ubuntu", None, "a b"),
        ("kubernetes.azure.com/mode", "user", Some("user"), "a b"),
        (
            "kubernetes.azure.com/scalesetpriority",
            "regular",
            None,
            "a b",
        ),
        ("topology.k8s.aws/zone-id", "euw1-az1", None, "a"),
    ];
    for (key, value, requirement, zones) in table {
        let claim = claim_for(&selecting(key, value, "In", value), "n1").expect(key);
        assert_eq!(required(&claim, key).as_deref(), requirement, "{key}");
        assert_eq!(required(&claim, ZONE).as_deref(), Some(zones), "{key}");
        assert_eq!(claim.labels.get(key), None, "{key}");
        assert_eq!(
            claim_for(&selecting(key, value, "In", "other"), "n1"),
            None,
            "{key}"
        );
    }
}

#[test]
fn azure_disk_without_a_zone_attaches_to_a_replacement_in_zone_0() {
    let key = "topology.disk.csi.azure.com/zone";
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    let scene = too_large()
        .offer("d2", 2, 0.06, &["0"])
        .offer("m4-regional", 4, 0.1, &["0"])
        .change("n1", &labelled(&json!({ZONE: "0", key: "", INSTANCE_TYPE: "m4-regional"})))
        .change("web-1", &json!({"spec": {"volumes": volumes}}))
        .with(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
            "spec": {"volumeName": "disk"}, "status": {"phase": "Bound"}}))
        .with(json!({"kind": "PersistentVolume", "metadata": {"name": "disk"},
            "spec": {"nodeAffinity": {"required": terms(key, "In", "")}}}));
    assert_eq!(
        required(&claim_for(&scene, "n1").unwrap(), ZONE).as_deref(),
        Some("0")
    );
}
