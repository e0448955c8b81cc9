//! The number and pool of new nodes.

use super::*;

const HOST: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";

/// Creates a node group whose only node is full.
fn full_group() -> Scene {
    Scene::default()
        .group_node("a", "general", &json!({}))
        .pod("full-1", "a", "4", &json!({}))
}

fn node_pool(overrides: &Value) -> Scene {
    Scene::default()
        .pool("general", overrides)
        .offer("m8", 8, 0.2, &["a", "b"])
        .offer("m2", 2, 0.05, &["a"])
        .offer("m4", 4, 0.1, &["a"])
}

#[test]
fn existing_nodes_fill_first_and_new_nodes_run_daemon_sets() {
    let scene = Scene::default()
        .group_node("a", "general", &json!({}))
        .daemon_set("agent", "1", &json!({}));
    let report = scene.pending("web", 5, "1500m", &json!({})).fit();
    assert_eq!(
        places(&report),
        [
            "a",
            "a",
            "general (new 1)",
            "general (new 1)",
            "general (new 2)"
        ]
    );
    let nodes = &report.fresh_nodes[0];
    assert_eq!(
        (nodes.count, &*nodes.zones, &*nodes.instance_types),
        (2, &["a".to_owned()][..], &["m4".to_owned()][..])
    );
    assert_eq!(report.pods[2].pending_because[0].reason, Reason::Resources);
    assert!(report.pods[2].because.is_empty());
}

#[test]
fn suitable_instance_types_are_listed_cheapest_first() {
    let report = node_pool(&json!({}))
        .pending("web", 3, "1", &json!({}))
        .fit();
    assert_eq!(report.fresh_nodes[0].instance_types, ["m4", "m8"]);
    assert_eq!(report.fresh_nodes[0].zones, ["a", "b"]);
    let report = node_pool(&json!({}))
        .pending("web", 9, "1", &json!({}))
        .fit();
    assert_eq!(report.fresh_nodes[0].instance_types, ["m8"]);
    assert_eq!(
        report.fresh_nodes[0].nodes[1].instance_types,
        ["m2", "m4", "m8"]
    );
}

#[test]
fn each_pool_reports_why_it_launches_no_node() {
    let taint = json!({"spec": {"template": {"spec": {"taints": [{"key": "gpu", "effect": "NoSchedule"}]}}}});
    let limited = |cpu: &str| spec(json!({"limits": {"cpu": cpu}}));
    let port = json!({"containers": [{"name": "main", "ports": [{"hostPort": 80}]}]});
    let table = [
        (node_pool(&taint), "1", json!({}), "Taints"),
        (
            node_pool(&json!({})),
            "1",
            spec(json!({"nodeSelector": {"team": "x"}})),
            "NodeAffinity",
        ),
        (
            node_pool(&json!({})),
            "1",
            spec(json!({"nodeSelector": {ZONE: "c"}})),
            "NodeAffinity",
        ),
        (node_pool(&json!({})), "9", json!({}), "NoInstanceType"),
        (node_pool(&limited("1")), "1", json!({}), "PoolLimits"),
        (node_pool(&limited("4")), "5", json!({}), "PoolLimits"),
        (node_pool(&limited("1")), "9", json!({}), "NoInstanceType"),
        (
            node_pool(&spec(json!({"replicas": 1}))),
            "1",
            json!({}),
            "PoolLimits",
        ),
        (
            Scene::default().pool("general", &json!({})),
            "1",
            json!({}),
            "NoInstanceType",
        ),
        (
            node_pool(&json!({})).daemon_set("proxy", "0", &port),
            "1",
            spec(port.clone()),
            "HostPorts",
        ),
        (
            node_pool(&json!({})),
            "1",
            required_affinity("cache", "podAffinity", HOST),
            "PodAffinity",
        ),
        (
            node_pool(&json!({})).daemon_set("agent", "0", &json!({})),
            "1",
            required_affinity("agent", "podAntiAffinity", HOST),
            "PodAntiAffinity",
        ),
    ];
    for (scene, cpu, overrides, reason) in table {
        assert_eq!(
            because(&scene.pending("web", 1, cpu, &overrides).fit()),
            [format!("{reason} general")],
            "{cpu} {overrides}"
        );
    }
}

#[test]
fn node_pool_limits_apply_to_all_new_nodes_together() {
    for limits in [json!({"cpu": "16"}), json!({"nodes": "2"})] {
        let report = node_pool(&spec(json!({"limits": limits})))
            .pending("web", 3, "8", &json!({}))
            .fit();
        assert_eq!(places(&report), ["general (new 1)", "general (new 2)", "-"]);
        assert_eq!(because(&report), ["PoolLimits general"]);
    }
}

#[test]
fn inter_pod_affinity_applies_on_new_nodes() {
    let apart = full_group().pending(
        "web",
        3,
        "1",
        &required_affinity("web", "podAntiAffinity", HOST),
    );
    assert_eq!(fresh(&apart.fit()), [("general", 3)]);
    let with_agent = full_group().daemon_set("agent", "1", &json!({})).pending(
        "web",
        1,
        "1",
        &required_affinity("agent", "podAffinity", HOST),
    );
    assert_eq!(fresh(&with_agent.fit()), [("general", 1)]);
    let by_zone = full_group()
        .pending(
            "web",
            2,
            "1",
            &required_affinity("web", "podAntiAffinity", ZONE),
        )
        .fit();
    assert_eq!(
        because(&by_zone),
        ["Resources 1", "PodAntiAffinity general"]
    );
}

#[test]
fn a_group_grows_in_any_zone_in_which_it_has_nodes() {
    let in_b = json!({"metadata": {"labels": {ZONE: "b"}}});
    let scene = full_group()
        .group_node("b", "general", &in_b)
        .pod("full-2", "b", "4", &json!({}));
    let constraint = json!({"maxSkew": 1, "topologyKey": ZONE, "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"app": "web"}}});
    let spread = scene
        .clone()
        .pending(
            "web",
            4,
            "1",
            &spec(json!({"topologySpreadConstraints": [constraint]})),
        )
        .fit();
    assert_eq!(
        places(&spread),
        [
            "general (new 1)",
            "general (new 2)",
            "general (new 1)",
            "general (new 2)"
        ]
    );
    assert_eq!(spread.fresh_nodes[0].nodes[1].zones, ["b"]);
    let elsewhere = scene
        .pending("web", 1, "1", &spec(json!({"nodeSelector": {ZONE: "c"}})))
        .fit();
    assert_eq!(
        because(&elsewhere),
        ["NodeAffinity 2", "NodeAffinity general"]
    );
}

#[test]
fn new_group_node_has_only_reference_node_labels() {
    let fits_with_term = |key: &str, operator: &str| {
        let term = json!({"matchExpressions": [{"key": key, "operator": operator}]});
        let required = json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}});
        full_group()
            .pending(
                "web",
                1,
                "1",
                &spec(json!({"affinity": {"nodeAffinity": required}})),
            )
            .fit()
            .pods[0]
            .fits
    };
    assert!(
        !fits_with_term("karpenter.sh/nodepool", "Exists")
            && fits_with_term("karpenter.sh/nodepool", "DoesNotExist")
    );
    assert!(
        fits_with_term("eks.amazonaws.com/nodegroup", "Exists")
            && !fits_with_term("eks.amazonaws.com/nodegroup", "DoesNotExist")
    );
}

#[test]
fn daemon_set_with_several_terms_applies_in_any_type_order() {
    let type_term = |name: &str| json!({"matchExpressions": [{"key": "node.kubernetes.io/instance-type", "operator": "In", "values": [name]}]});
    let either = json!({"affinity": {"nodeAffinity":
        {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [type_term("x4"), type_term("y4")]}}}});
    for [first, second] in [["x4", "y4"], ["y4", "x4"]] {
        let scene = Scene::default()
            .pool("general", &json!({}))
            .offer(first, 4, 0.1, &["a"])
            .offer(second, 4, 0.1, &["a"]);
        let report = scene
            .daemon_set("agent", "1", &either)
            .pending("web", 2, "2", &json!({}))
            .fit();
        assert_eq!(fresh(&report), [("general", 2)], "{first} before {second}");
        assert_eq!(report.fresh_nodes[0].instance_types, ["x4", "y4"]);
    }
}

#[test]
fn new_node_runs_static_pods_and_daemon_sets_of_late_labels() {
    let mirror = json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}}});
    let scene = Scene::default()
        .pool("general", &json!({}))
        .node(
            "a",
            "general",
            &json!({"metadata": {"labels": {"nvidia.com/gpu.present": "true"}}}),
        )
        .pod("proxy-a", "a", "1", &mirror)
        .daemon_set(
            "driver",
            "1",
            &json!({"nodeSelector": {"nvidia.com/gpu.present": "true"}}),
        );
    assert_eq!(
        fresh(&scene.pending("web", 6, "1", &json!({})).fit()),
        [("general", 2)]
    );
}

#[test]
fn unread_node_pool_copies_its_nodes_and_is_reported() {
    let report = Scene::default()
        .node("a", "general", &json!({}))
        .pending("web", 2, "3", &json!({}))
        .fit();
    assert_eq!(places(&report), ["a", "general (new 1)"]);
    assert!(report.unread.iter().any(|unread| unread.kind == "NodePool"));
}

#[test]
fn group_without_devices_is_preferred() {
    let scene = Scene::with_classes()
        .gpu_node("a", 1)
        .group_node("b", "plain", &json!({}));
    assert_eq!(
        fresh(&scene.pending("web", 3, "4", &json!({})).fit()),
        [("plain", 1)]
    );
}

#[test]
fn new_node_has_own_name_in_all_node_name_labels() {
    let scene = full_group().change(
        "a",
        &json!({"metadata": {"labels": {"topology.topolvm.io/node": "a"}}}),
    );
    let report = scene
        .pending(
            "web",
            3,
            "1",
            &required_affinity("web", "podAntiAffinity", "topology.topolvm.io/node"),
        )
        .fit();
    assert_eq!(fresh(&report), [("general", 3)]);
}
