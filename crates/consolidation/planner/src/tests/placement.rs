//! Pod placement: easily missed kube-scheduler rules, and nodes that are being removed.

use belay_plan::{Coverage, LaneResult, ZoneBudget};
use belay_scheduler::scheduler::Destinations;

use super::execute::{executing, with_execute_budget};
use super::*;

/// Creates two nodes with one pod each, so that one node can be removed. The pod on `n1` is smaller.
fn two_nodes(pod: &serde_json::Value, other: &serde_json::Value) -> Scene {
    Scene::default()
        .pool("a", &json!({}))
        .node("n1", "a", &json!({}))
        .node("n2", "a", &json!({}))
        .pod("web-1", "n1", "500m", pod)
        .pod("db-1", "n2", "1", other)
}

#[test]
fn node_with_removal_taint_is_excluded_and_uses_budget() {
    for taint in ["karpenter.sh/disrupted", "ToBeDeletedByClusterAutoscaler"] {
        let removal_taint = json!({"spec": {"taints": [{"key": taint, "effect": "NoSchedule"}]}});
        let one_at_a_time = json!({"spec": {"disruption": {"budgets": [{"nodes": "1"}]}}});
        let scene = two_nodes(&json!({}), &json!({})).pool("b", &one_at_a_time);
        let scene = scene
            .node("b1", "b", &removal_taint)
            .node("b2", "b", &json!({}))
            .pod("api-1", "b2", "1", &json!({}));
        let plan = scene.plan(&PlanOptions {
            coverage: Coverage::NodePool,
            ..PlanOptions::default()
        });
        let excluded = plan
            .excluded
            .iter()
            .find(|one| one.node == "b1")
            .map(|one| one.reason);
        assert_eq!(excluded, Some(Reason::Deleting), "{taint}");
        assert_eq!(
            lane(&plan, "NodePool/b").result,
            LaneResult::NoBudget,
            "{taint}"
        );
    }
}

#[test]
fn placement_respects_kube_scheduler_filters() {
    let by_name = json!({"spec": {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution":
        {"nodeSelectorTerms": [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}]}}}}});
    let port = json!([{"containerPort": 9000, "hostPort": 9000}]);
    let sidecar = json!({"spec": {"initContainers": [{"name": "proxy", "restartPolicy": "Always", "ports": port}]}});
    let disk = json!({"spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}});
    let only_elsewhere = |scene: Scene| scene.offer("m1", 2, 0.01, &["b"]);
    let volume = |scene: Scene| {
        scene
            .with(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
                "spec": {"volumeName": "pv", "accessModes": ["ReadWriteOnce"]}, "status": {"phase": "Bound"}}))
            .with(json!({"kind": "PersistentVolume", "spec": {"accessModes": ["ReadWriteOnce"],
                "csi": {"driver": "x", "volumeHandle": "pv"}},
                "metadata": {"name": "pv", "labels": {"topology.kubernetes.io/zone": "a"}}}))
    };
    // The other pod cannot move. It fills its node in the cases that must require a new node.
    let immovable = |cpu: &str| {
        json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}, "spec": {"containers":
        [{"name": "main", "resources": {"requests": {"cpu": cpu}}}]}})
    };
    let table = [
        (
            "a pod that is bound to its node by name",
            two_nodes(&by_name, &immovable("4")).offer("m1", 2, 0.01, &["a"]),
        ),
        (
            "a volume whose zone is a label",
            only_elsewhere(volume(two_nodes(&disk, &immovable("4")))),
        ),
        ("the host port of a sidecar", {
            let mut other = sidecar.clone();
            belay_scheduler::testing::merge(&mut other, &immovable("1"));
            two_nodes(&sidecar, &other)
        }),
    ];
    for (case, scene) in table {
        let plan = scene.plan(&PlanOptions::default());
        assert_eq!(nodes(&plan), Vec::<&str>::new(), "{case}: {plan:#?}");
    }
}

#[test]
fn later_commands_see_pods_on_the_replacement() {
    let apart = json!({"metadata": {"labels": {"app": "db"}}, "spec": {"affinity": {"podAntiAffinity":
        {"requiredDuringSchedulingIgnoredDuringExecution":
            [{"labelSelector": {"matchLabels": {"app": "db"}}, "topologyKey": "topology.kubernetes.io/zone"}]}}}});
    let zone = |zone: &str, instance_type: &str| json!({"metadata": {"labels": {"topology.kubernetes.io/zone": zone, "node.kubernetes.io/instance-type": instance_type}}});
    let immovable = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
    let scene = Scene::default()
        .pool("a", &json!({}))
        .node("n1", "a", &zone("a", "dear"))
        .node("n2", "a", &zone("b", "m4"))
        .node("n3", "a", &zone("c", "m4"))
        .offer("dear", 4, 0.9, &["a"])
        .offer("m4", 4, 0.1, &["b", "c"])
        .pod("db-1", "n1", "3", &apart)
        .pod("db-2", "n2", "1", &apart)
        .pod("x-1", "n3", "2", &immovable);
    let plan = scene.plan(&PlanOptions::default());
    let db_in_c = plan
        .command
        .iter()
        .chain(&plan.further)
        .flat_map(|command| &command.moves);
    let db_in_c = db_in_c.filter(|one| one.pod.starts_with("shop/db")).count();
    assert_eq!(
        (
            plan.command.as_ref().map(|command| command.decision),
            db_in_c
        ),
        (Some("Replace"), 1),
        "{plan:#?}"
    );
}

#[test]
fn zone_budget_applies_to_node_group() {
    let mut scene = Scene::default();
    for name in ["n1", "n2", "n3", "n4"] {
        scene = scene.group_node(name, "workers", &json!({})).pod(
            &format!("web-{name}"),
            name,
            "100m",
            &json!({}),
        );
    }
    let budget = ZoneBudget {
        node_pool: "workers".to_owned(),
        zone: None,
        nodes: "1".to_owned(),
    };
    assert_eq!(nodes(&scene.plan(&PlanOptions::default())).len(), 3);
    assert_eq!(
        nodes(&scene.plan(&PlanOptions {
            zone_budgets: vec![budget],
            ..PlanOptions::default()
        }))
        .len(),
        1
    );
}

#[test]
fn huge_quantities_do_not_overflow() {
    let disk = json!({"status": {"allocatable": {"ephemeral-storage": "9000P"}, "capacity": {"ephemeral-storage": "9000P"}}});
    let mut scene = Scene::default()
        .pool("a", &json!({}))
        .offer("m4", 4, 0.1, &["a"]);
    for number in 0..12 {
        let name = format!("n{number:02}");
        scene =
            scene
                .node(&name, "a", &disk)
                .pod(&format!("web-{name}"), &name, "100m", &json!({}));
    }
    let huge = json!({"spec": {"nodeName": "", "containers": [{"name": "main", "resources": {"requests": {"memory": "9000Pi"}}}]},
        "status": {"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]}});
    let plan = scene
        .pod("huge-1", "", "1", &huge)
        .plan(&PlanOptions::default());
    assert_eq!(
        (
            nodes(&plan).len(),
            plan.command.as_ref().map(|command| command.decision)
        ),
        (11, Some("Delete"))
    );
}

#[test]
fn anti_affinity_is_assumed_if_namespaces_are_unread() {
    for (key, value, removed_count) in [
        ("kubernetes.io/metadata.name", "shop", 0),
        ("team", "x", 0),
        ("kubernetes.io/metadata.name", "other", 1),
    ] {
        let apart = json!({"spec": {"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [
            {"topologyKey": "kubernetes.io/hostname", "labelSelector": {}, "namespaceSelector": {"matchLabels": {key: value}}}]}}}});
        assert_eq!(
            nodes(&two_nodes(&apart, &json!({})).plan(&PlanOptions::default())).len(),
            removed_count,
            "{key}: {value}"
        );
    }
}

#[test]
fn obstacle_reports_the_blocking_rule() {
    let scene = || two_nodes(&json!({}), &do_not_disrupt());
    let settling = scene().pool(
        "a",
        &json!({"spec": {"disruption": {"consolidateAfter": "1h"}}}),
    );
    let disk = json!({"spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}});
    let own_pool = json!({"spec": {"nodeSelector": {"karpenter.sh/nodepool": "a"}}});
    let full = scene()
        .node("n3", "a", &json!({}))
        .pod("db-2", "n3", "4", &do_not_disrupt());
    let table = [
        (
            scene().group_node("n2", "g", &json!({})),
            "fits on n2, but that node is in another pool",
        ),
        (
            settling.change(
                "claim-n2",
                &json!({"status": {"lastPodEventTime": "2026-12-24T11:59:00Z"}}),
            ),
            "is still within its consolidateAfter period",
        ),
        (
            full.change("n2", &json!({"spec": {"unschedulable": true}})),
            "n2 is cordoned",
        ),
        (
            scene()
                .pod("db-2", "n2", "3", &json!({}))
                .group_node("g1", "g", &json!({}))
                .group_node("g2", "g", &json!({}))
                .change("web-1", &own_pool),
            "the pod requests 500m cpu",
        ),
        (
            scene().change("web-1", &disk),
            "PersistentVolumeClaim data is missing from the input",
        ),
    ];
    for (scene, expected) in table {
        let plan = scene.plan(&PlanOptions {
            destinations: Destinations::NodePool,
            ..PlanOptions::default()
        });
        assert!(
            plan.lanes[0].obstacles[0].message.contains(expected),
            "{expected}: {:?}",
            plan.lanes[0].obstacles
        );
    }
}

#[test]
fn each_node_whose_replacement_is_not_cheaper_has_its_obstacle() {
    let scene = two_nodes(&json!({}), &json!({}))
        .pod("x-1", "n1", "3", &json!({}))
        .pod("x-2", "n2", "3", &json!({}));
    let plan = scene.plan(&PlanOptions::default());
    let not_cheaper = plan.lanes[0]
        .obstacles
        .iter()
        .filter(|one| one.reason == Reason::NotCheaper);
    assert_eq!(
        not_cheaper
            .map(|one| one.nodes.join(" "))
            .collect::<Vec<_>>(),
        ["n1", "n2"]
    );
}

#[test]
fn drained_pod_with_local_volume_blocks_no_other_node() {
    let disk = json!({"spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}});
    let here = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n3"]}]});
    let scene = (three_nodes().change("web-3", &disk))
        .change("n3", &json!({"metadata": {"deletionTimestamp": belay_scheduler::testing::NOW}}))
        .with(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
            "spec": {"volumeName": "pv"}}))
        .with(json!({"kind": "PersistentVolume", "metadata": {"name": "pv"},
            "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [here]}}}}));
    for kinds in [&[][..], &["PersistentVolumeClaim"]] {
        assert_eq!(
            nodes(&scene.clone().without(kinds).plan(&PlanOptions::default())),
            ["n1"],
            "without {kinds:?}"
        );
    }
}

#[test]
fn pods_that_share_a_disk_are_not_separated() {
    for (access_mode, topology_key, expected) in [
        ("ReadWriteMany", None, &["n1"][..]),
        ("ReadWriteOnce", None, &[]),
        ("ReadWriteOnce", Some("kubernetes.io/os"), &[]),
        ("ReadWriteOnce", Some("kubernetes.io/hostname"), &["n1"]),
    ] {
        let terms = topology_key.map(
            |key| json!({"topologyKey": key, "labelSelector": {"matchLabels": {"uses": "data"}}}),
        );
        let disk = json!({"metadata": {"labels": {"uses": "data"}}, "spec": {
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
            "affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms.as_slice()}}}});
        let keep = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
        let scene = two_nodes(&disk, &keep)
            .pod("scanner-1", "n1", "500m", &disk)
            .with(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
                "spec": {"volumeName": "pv", "accessModes": [access_mode]}, "status": {"phase": "Bound"}}))
            .with(json!({"kind": "PersistentVolume", "metadata": {"name": "pv"},
                "spec": {"csi": {"driver": "disk.example.com"}}}));
        let scene = with_execute_budget(scene);
        for search in [Search::Full, Search::Prefixes] {
            let options = PlanOptions {
                search,
                ..executing()
            };
            let case = format!("{access_mode} {topology_key:?} {search:?}");
            assert_eq!(nodes(&scene.plan(&options)), expected, "{case}");

            let validated = validate(
                &scene.cluster(),
                &options,
                &["n1".to_owned()],
                &ExpectedReplacement::ExistingNodes,
            );
            assert_eq!(validated.is_ok(), !expected.is_empty(), "{case}");
        }
    }
}
