//! Nominated pods, attachment limits, declared features and pod-level resizes.

use belay_kube_rules::labels::INSTANCE_TYPE;
use belay_messages::Reason;
use belay_plan::{Plan, PlanOptions};
use belay_scheduler::testing::Scene;
use serde_json::{Value, json};

use super::{claim_for, labelled, nodes, required, too_large};
use crate::testing::PlanScene as _;
use crate::tests::do_not_disrupt;

/// Creates two 4-core nodes. Only `n1` can be removed, and its 2-core pod fits on `n2`.
fn pair() -> Scene {
    let scene = Scene::default()
        .pool("a", &json!({}))
        .node("n1", "a", &json!({}))
        .node("n2", "a", &do_not_disrupt());
    scene
        .pod("web-1", "n1", "2", &json!({}))
        .pod("db-1", "n2", "1", &json!({}))
}

fn planned(scene: &Scene) -> Plan {
    scene.plan(&PlanOptions::default())
}

#[test]
fn nominated_pod_blocks_its_node_and_uses_capacity_there() {
    let table = [
        ("n1", "1", false),
        ("n2", "1", true),
        ("n2", "2", false),
        ("gone", "2", true),
    ];
    for (node, cpu, is_removed) in table {
        let pod = json!({"status": {"phase": "Pending", "nominatedNodeName": node}});
        let plan = planned(&pair().pod("new-1", "", cpu, &pod));
        assert_eq!(nodes(&plan) == ["n1"], is_removed, "{cpu} cores on {node}");
        let nominated = plan
            .excluded
            .iter()
            .find(|one| one.reason == Reason::Nominated);
        assert_eq!(nominated.map_or("gone", |one| one.node.as_str()), node);
    }
}

fn csi_node(name: &str, limit: i32) -> Value {
    json!({"kind": "CSINode", "metadata": {"name": name},
        "spec": {"drivers": [{"name": "ebs.csi.aws.com", "allocatable": {"count": limit}}]}})
}

fn with_volume(scene: Scene, name: &str) -> Scene {
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}]);
    scene
        .pod(name, "n1", "100m", &json!({"spec": {"volumes": volumes}}))
        .with(
            json!({"kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"volumeName": name}, "status": {"phase": "Bound"}}),
        )
        .with(
            json!({"kind": "PersistentVolume", "metadata": {"name": name},
            "spec": {"csi": {"driver": "ebs.csi.aws.com", "volumeHandle": name}}}),
        )
}

#[test]
fn replacement_has_the_attachment_limit_of_its_type_or_pool() {
    let table = [
        // The limit on n1, the limit on a full node of the replacement's type, and the replacement's types.
        (2, None, Some("m2")),
        (1, None, None),
        (2, Some(1), None),
        (1, Some(2), Some("m2")),
    ];
    for (own_limit, type_limit, expected) in table {
        let mut scene =
            with_volume(with_volume(too_large(), "db-1"), "db-2").with(csi_node("n1", own_limit));
        if let Some(limit) = type_limit {
            scene = scene
                .node("n2", "a", &labelled(&json!({INSTANCE_TYPE: "m2"})))
                .with(csi_node("n2", limit));
            scene = scene.pod("full-1", "n2", "4", &json!({}));
        }
        let actual = claim_for(&scene, "n1").and_then(|claim| required(&claim, INSTANCE_TYPE));
        assert_eq!(actual.as_deref(), expected, "{own_limit} {type_limit:?}");
    }
}

#[test]
fn pod_moves_only_to_a_node_that_declares_its_features() {
    let restarts = json!({"initContainers": [{"name": "init", "restartPolicyRules": [{"action": "RestartAllContainers"}]}]});
    let features = [
        (restarts, "RestartAllContainersOnContainerExits"),
        (
            json!({"hostNetwork": true, "hostUsers": false}),
            "UserNamespacesHostNetworkSupport",
        ),
    ];
    for (spec, feature) in features {
        let declaring = json!({"status": {"declaredFeatures": [feature]}});
        let scene = pair().change("web-1", &json!({"spec": spec}));
        assert_eq!(nodes(&planned(&scene)), ["n1"], "no node declares anything");
        let scene = scene.change("n1", &declaring);
        let plan = planned(&scene);
        assert!(plan.command.is_none(), "{feature}");
        assert!(
            plan.lanes[0].obstacles[0].message.contains(feature),
            "{:?}",
            plan.lanes[0].obstacles
        );
        assert_eq!(
            nodes(&planned(&scene.change("n2", &declaring))),
            ["n1"],
            "{feature}"
        );
    }
}

#[test]
fn pod_level_resize_uses_the_highest_request() {
    let table = [
        // The desired, allocated and actual cores, the state of the resize, and whether 2 more cores fit.
        (["1", "1", "1"], "Deferred", true),
        (["1", "1", "3"], "Deferred", false),
        (["1", "3", "1"], "Deferred", false),
        (["3", "1", "1"], "Deferred", false),
        (["3", "1", "1"], "Infeasible", true),
    ];
    for ([desired, allocated, actual], reason, fits) in table {
        let resizing = json!({
            "spec": {"resources": {"requests": {"cpu": desired}}},
            "status": {"allocatedResources": {"cpu": allocated}, "resources": {"requests": {"cpu": actual}},
                "conditions": [{"type": "PodResizePending", "status": "True", "reason": reason}]},
        });
        let plan = planned(&pair().change("db-1", &resizing));
        assert_eq!(
            nodes(&plan) == ["n1"],
            fits,
            "{desired} {allocated} {actual} {reason}"
        );
    }
}
