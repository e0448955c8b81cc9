//! Workloads that would end on one node or in one zone.

use super::*;

/// Creates nodes `n0` and so on. Each pod has the name of its Deployment and a CPU request, and its own revision.
fn cluster(nodes: &[&[(&str, &str)]]) -> Scene {
    let mut scene = Scene::default();
    for (number, pods) in nodes.iter().enumerate() {
        let node = format!("n{number}");
        scene = scene.group_node(&node, "g", &json!({}));
        for (name, cpu) in *pods {
            let pod = format!("{name}-{node}");
            let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": pod, "controller": true});
            let metadata =
                json!({"labels": {"pod-template-hash": node}, "ownerReferences": [owner]});
            scene = scene.pod(&pod, &node, cpu, &json!({"metadata": metadata}));
        }
    }
    scene
}

fn named(savings: &Savings, reason: WarningReason) -> Vec<&str> {
    savings
        .warnings
        .iter()
        .filter(|warning| warning.reason == reason)
        .flat_map(|warning| &warning.objects)
        .map(String::as_str)
        .collect()
}

#[test]
fn workload_remains_on_two_nodes_if_that_costs_the_same() {
    let web = ("web", "1");
    let small = [("a", "900m"), ("b", "900m"), ("c", "900m"), ("d", "900m")];
    let unready = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    let cases: [(_, _, _, &[&str]); 5] = [
        (
            "one node",
            cluster(&[&[web], &[web], &[web]]),
            1,
            &["shop/web"],
        ),
        (
            "not redundant now",
            cluster(&[&[web], &[web]]).change("web-n0", &unready),
            1,
            &[],
        ),
        (
            "another destination",
            cluster(&[&[web, ("a", "1")], &[("b", "1"), ("c", "1")], &[web]]),
            2,
            &[],
        ),
        (
            "another node is removed",
            cluster(&[&[web], &[web], &small]),
            2,
            &[],
        ),
        (
            "no room",
            cluster(&[&[web], &[web], &[("db", "3500m")]]),
            2,
            &["shop/web"],
        ),
    ];
    for (name, scene, nodes, expected) in cases {
        let savings = run(&scene);
        assert_eq!(
            (
                savings.target.nodes.after,
                &*named(&savings, WarningReason::ReducedRedundancy)
            ),
            (nodes, expected),
            "{name}"
        );
    }
}

#[test]
fn full_nodes_of_a_large_cluster_swap_pods() {
    let names: Vec<String> = (0..120).map(|node| format!("app{}", node / 2)).collect();
    let pods: Vec<(&str, &str)> = names.iter().map(|name| (&**name, "200m")).collect();
    let savings = run(&cluster(&pods.chunks(1).collect::<Vec<_>>()));
    assert_eq!(
        (
            savings.target.nodes.after,
            named(&savings, WarningReason::ReducedRedundancy)
        ),
        (6, Vec::new())
    );
    let mut arrivals: BTreeMap<&str, usize> = BTreeMap::new();
    for one in savings.target.steps.iter().flat_map(|step| &step.moves) {
        *arrivals.entry(&one.to).or_default() += 1;
    }
    assert_eq!(arrivals.into_values().collect::<Vec<_>>(), [19; 6]);
}

#[test]
fn every_workload_is_named() {
    let names: Vec<String> = (0..30).map(|number| format!("app{number}")).collect();
    let pods: Vec<(&str, &str)> = names.iter().map(|name| (&**name, "10m")).collect();
    assert_eq!(
        named(
            &run(&cluster(&[&pods, &pods])),
            WarningReason::ReducedRedundancy
        )
        .len(),
        30
    );
}

#[test]
fn workload_that_ends_in_one_zone_is_named() {
    let scene = cluster(&[
        &[("web", "1"), ("a", "2")],
        &[("web", "1"), ("b", "2")],
        &[("web", "1")],
    ]);
    let scene = scene.change(
        "n2",
        &json!({"metadata": {"labels": {"topology.kubernetes.io/zone": "b"}}}),
    );
    assert_eq!(
        named(&run(&scene), WarningReason::LostRedundancy),
        ["shop/web"]
    );
}

#[test]
fn schedulable_control_plane_is_not_a_single_point_of_failure() {
    let role = "node-role.kubernetes.io/control-plane";
    for (taints, is_single) in [
        (json!([]), false),
        (json!([{"key": role, "effect": "NoSchedule"}]), true),
    ] {
        let server = json!({"metadata": {"labels": {role: ""}}, "spec": {"taints": taints}});
        let warnings =
            run(&cluster(&[&[("a", "1")], &[]]).group_node("server", "", &server)).warnings;
        assert_eq!(
            warnings
                .iter()
                .any(|warning| warning.message.contains("single worker")),
            is_single
        );
    }
}

#[test]
fn stateful_set_that_loses_its_quorum_with_one_node_is_named() {
    // The kind, the number of ready pods, and the number of pending ones. Two pods fit on a node.
    let table = [
        ("StatefulSet", 3, 0, &["shop/db"][..]),
        ("ReplicaSet", 3, 0, &[]),
        ("StatefulSet", 5, 0, &[]),
        ("StatefulSet", 5, 1, &["shop/db"]),
    ];
    for (kind, ready, pending, expected) in table {
        let owner =
            json!({"apiVersion": "apps/v1", "kind": kind, "name": "db", "controller": true});
        let member = json!({"metadata": {"ownerReferences": [owner]}});
        let scene = (0..ready).fold(cluster(&vec![&[][..]; ready]), |scene, number| {
            scene.pod(&format!("db-{number}"), &format!("n{number}"), "2", &member)
        });
        let savings = run(&scene.pending("member", pending, "2", &member));
        assert_eq!(
            named(&savings, WarningReason::LostRedundancy),
            expected,
            "{kind} {ready} {pending}"
        );
    }
}
