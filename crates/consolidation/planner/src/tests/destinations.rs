//! Nodes that have free capacity, but must not receive the pods of a removed node.

use super::*;

#[test]
fn capacity_is_reserved_for_a_pending_pod_next_to_its_static_volume() {
    // Each simulation first places the pending pod on n3, the only node with a volume, which leaves no capacity there.
    let kept = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
    let on_n3 = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n3"]}]});
    let scene = (Scene::default().pool("a", &json!({"spec": {"limits": {"cpu": "0"}}})))
        .node("n1", "a", &json!({}))
        .node("n2", "a", &json!({}))
        .node("n3", "a", &json!({}))
        .pod("web-1", "n1", "2500m", &json!({}))
        .pod("web-2", "n2", "2500m", &json!({}))
        .pod("cache-1", "n3", "1", &kept)
        .with(json!({"kind": "StorageClass", "metadata": {"name": "ssd"},
            "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}))
        .with(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "x", "namespace": "shop"},
            "spec": {"storageClassName": "ssd", "accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": "10Gi"}}}}))
        .with(json!({"kind": "PersistentVolume", "metadata": {"name": "pv1"},
            "spec": {"storageClassName": "ssd", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "10Gi"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [on_n3]}}}}));
    let removes_nodes = |scene: &Scene| scene.plan(&PlanOptions::default()).command.is_some();
    assert!(removes_nodes(&scene));
    let mounting =
        json!({"spec": {"volumes": [{"name": "x", "persistentVolumeClaim": {"claimName": "x"}}]}});
    assert!(!removes_nodes(&scene.pending("db", 1, "3", &mounting)));
}

#[test]
fn no_pod_moves_to_devices_of_a_starting_node() {
    let gpu = json!({"nvidia.com/gpu": "1"});
    let scene = Scene::default()
        .group_node("old", "gpu", &json!({"status": {"allocatable": gpu}}))
        .pod(
            "train-1",
            "old",
            "0",
            &json!({"spec": {"containers": [{"name": "main", "resources": {"requests": gpu}}]}}),
        )
        .group_node(
            "new",
            "gpu",
            &json!({"metadata": {"creationTimestamp": "2026-12-24T11:58:00Z"}}),
        )
        .pod(
            "web-1",
            "new",
            "1",
            &json!({"spec": {"nodeSelector": {"kubernetes.io/hostname": "new"}}}),
        );
    assert!(scene.plan(&PlanOptions::default()).command.is_none());
}

#[test]
fn non_workers_are_ignored_and_only_control_plane_nodes_receive_pods() {
    let label = |key: &str, value: &str| json!({"metadata": {"labels": {key: value}}});
    let virtual_taint = json!({"spec": {"taints": [{"key": "virtual-kubelet.io/provider", "effect": "NoSchedule"}]}});
    let table = [
        (
            label("node-role.kubernetes.io/master", ""),
            "control plane",
            true,
        ),
        (
            label("node-role.kubernetes.io/controlplane", "true"),
            "control plane",
            true,
        ),
        (
            label("eks.amazonaws.com/compute-type", "fargate"),
            "Fargate",
            false,
        ),
        (label("type", "virtual-kubelet"), "virtual", false),
        (virtual_taint, "virtual", false),
    ];
    for (node, kind, receives_pods) in table {
        let mut scene = Scene::default().group_node("a", "", &json!({}));
        scene.objects[0]["metadata"]["labels"] = json!({"kubernetes.io/hostname": "a"});
        let scene = scene.change("a", &node).group_node("b", "g", &json!({}));
        let scene = scene.pod(
            "web-1",
            "b",
            "1",
            &json!({"spec": {"tolerations": [{"operator": "Exists"}]}}),
        );
        let cluster = scene.cluster();
        let first = cluster.nodes.iter().next().unwrap();
        assert!(first.ignored_because.unwrap().contains(kind), "{node}");
        assert_eq!(first.pool, None, "{node}");
        assert_eq!(
            scene.plan(&PlanOptions::default()).command.is_some(),
            receives_pods,
            "{node}"
        );
    }
}
