//! Multiple lanes, and the choice of the best command.

use belay_plan::{Coverage, LaneResult};

use super::*;

#[test]
fn blocked_pool_does_not_prevent_command_in_next_pool() {
    let disk = json!({"spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}});
    let spread = json!({"spec": {"topologySpreadConstraints": [{"maxSkew": 1, "minDomains": 2,
        "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"app": "web"}}}]}});
    let far = json!({"topology.kubernetes.io/zone": "far"});
    for (constraint, reason) in [
        (disk, Reason::VolumeAffinity),
        (spread, Reason::TopologySpread),
    ] {
        let full = json!({"spec": {"limits": {"cpu": "0"}}});
        let plan = (three_nodes().pool("a", &full).pool("0-first", &full))
            .node("held", "0-first", &labelled(&far))
            .pod("web-held", "held", "3", &constraint)
            .with(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
                "spec": {"volumeName": "pv"}}))
            .with(json!({"kind": "PersistentVolume", "metadata": {"name": "pv", "labels": far}}))
            .plan(&by_pool());
        assert_eq!(
            (plan.lanes[0].result, plan.lanes[0].obstacles[0].reason),
            (LaneResult::NothingFound, reason)
        );
        assert_eq!(nodes(&plan), ["n1", "n2"], "{reason:?}");
    }
}

/// Creates nodes from `(name, price, pod CPU)`, plus a node with three free cores that cannot be removed.
fn with_three_free_cores(nodes: &[(&str, &str, &str)]) -> Scene {
    let scene = Scene::default().pool("a", &json!({"spec": {"limits": {"cpu": "0"}}}));
    let scene = scene
        .node("stays", "a", &json!({}))
        .pod("db-1", "stays", "1", &do_not_disrupt());
    nodes.iter().fold(scene, |scene, (node, price, cpu)| {
        let scene = scene.node(node, "a", &priced(price)).pod(
            &format!("web-{node}"),
            node,
            cpu,
            &json!({}),
        );
        scene.change(node, &json!({"status": {"allocatable": {"cpu": cpu}}}))
    })
}

#[test]
fn equal_savings_prefer_command_with_more_nodes() {
    // In floating point, 0.7 + 0.1 is less than 0.8.
    for [large, one, other] in [["0.5", "0.25", "0.25"], ["0.8", "0.7", "0.1"]] {
        let scene = with_three_free_cores(&[
            ("large", large, "3"),
            ("one", one, "2"),
            ("other", other, "1"),
        ]);
        assert_eq!(
            nodes(&scene.plan(&PlanOptions::default())),
            ["one", "other"],
            "{large}"
        );
    }
}

#[test]
fn the_same_cluster_has_the_same_plan_for_a_thousand_shuffles() {
    let scene =
        interleaved_pools()
            .node("a3", "a", &priced("0.2"))
            .pod("x-5", "a3", "1", &json!({}));
    let options = PlanOptions {
        coverage: Coverage::Hybrid,
        ..PlanOptions::default()
    };
    let plan_json = |scene: &Scene| serde_json::to_string(&scene.plan(&options)).unwrap();
    let expected = plan_json(&scene);
    for seed in 0..1_000 {
        assert_eq!(plan_json(&scene.shuffled(seed)), expected, "seed {seed}");
    }
}
