//! Nodes that exist for a DaemonSet, a static pod or their disks.

use super::*;

/// Creates two workers with one small pod each, and the empty node `edge` in the same group.
fn cluster(edge: &Value) -> Scene {
    ["a", "b"].iter().fold(
        Scene::default().group_node("edge", "g", edge),
        |scene, node| {
            scene.group_node(node, "g", &json!({})).pod(
                &format!("web-{node}"),
                node,
                "1",
                &json!({}),
            )
        },
    )
}

#[test]
fn node_remains_only_if_it_serves_the_cluster() {
    let none = json!({});
    let on = |nodes: &[&str], edge: &Value, pod: &Value| {
        nodes.iter().fold(cluster(edge), |scene, node| {
            scene.daemon_pod("proxy", node, "0", pod)
        })
    };
    let system = json!({"metadata": {"namespace": "kube-system"}});
    let ingress = json!({"metadata": system["metadata"], "spec": {"containers": [{"name": "main", "ports": [{"hostPort": 443}]}]}});
    let mirror = json!({"metadata": {"namespace": "kube-system", "annotations": {"kubernetes.io/config.mirror": "x"}}});
    let gpu = json!({"status": {"capacity": {"nvidia.com/gpu": "1"}, "allocatable": {"nvidia.com/gpu": "1"}}});
    let volume = |phase: &str| {
        let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["edge"]}]});
        cluster(&none).with(
            json!({"kind": "PersistentVolume", "metadata": {"name": "disk"}, "status": {"phase": phase},
            "spec": {"claimRef": {"namespace": "shop", "name": "data"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}}),
        )
    };
    let cases = [
        (
            "only use",
            on(&["edge"], &none, &none),
            Some("DaemonSet shop/proxy runs on only 1 of 3"),
        ),
        (
            "ingress",
            on(&["edge"], &none, &ingress).pod("api-1", "edge", "1m", &none),
            Some("kube-system/proxy"),
        ),
        (
            "ingress on most nodes",
            on(&["edge", "a"], &none, &ingress),
            Some("only 2 of 3"),
        ),
        (
            "load balancer",
            cluster(&none).pod("lb-edge", "edge", "0", &mirror),
            Some("static pod kube-system/lb"),
        ),
        ("data", volume("Bound"), Some("PersistentVolume disk")),
        ("released volume", volume("Released"), None),
        ("agent", on(&["edge", "a", "b"], &none, &ingress), None),
        ("system agent", on(&["edge"], &none, &system), None),
        ("device plugin", on(&["edge"], &gpu, &none), None),
        (
            "kube-proxy",
            cluster(&none).pod("kube-proxy-edge", "edge", "0", &mirror),
            None,
        ),
    ];
    for (name, scene, expected) in cases {
        let edge = &run(&scene).nodes[2];
        assert_eq!(edge.reason, expected.map(|_| Reason::Dedicated), "{name}");
        assert_contains(
            edge.message.as_deref().unwrap_or_default(),
            expected.unwrap_or_default(),
        );
    }
}

#[test]
fn last_nodes_of_a_taint_or_a_daemon_set_are_named() {
    let tainted =
        json!({"spec": {"taints": [{"key": "project", "value": "x", "effect": "NoSchedule"}]}});
    let owner =
        json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "agent", "controller": true});
    let agent = json!({"metadata": {"namespace": "kube-system", "ownerReferences": [owner]}});
    let warnings = format!(
        "{:?}",
        run(&cluster(&tainted).pod("agent-1", "edge", "0", &agent)).warnings
    );
    assert_contains(&warnings, "all nodes with the taint project=x:NoSchedule");
    assert_contains(&warnings, "all nodes of DaemonSet kube-system/agent");
}

#[test]
fn system_pods_are_not_applications() {
    for (namespace, expected) in [
        ("kube-system", true),
        ("openshift-dns", true),
        ("shop", false),
    ] {
        let scene = pool(&json!({}), 1, "1")
            .change("web-1", &json!({"metadata": {"namespace": namespace}}));
        assert_eq!(
            run(&scene.daemon_pod("agent", "n1", "0", &json!({}))).lacks_applications,
            expected,
            "{namespace}"
        );
    }
}

#[test]
fn pod_that_pins_a_node_is_named_after_the_plan_fills_the_node() {
    let pinned = json!({"spec": {"nodeSelector": {"kubernetes.io/hostname": "edge"}}});
    let scene = cluster(&json!({}))
        .pod("pin-1", "edge", "10m", &pinned)
        .pod("db-1", "a", "2500m", &json!({}));
    assert_contains(
        run(&scene).nodes[2].message.as_deref().unwrap(),
        "pod shop/pin-1 cannot move",
    );
}
