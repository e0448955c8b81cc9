mod devices;
mod new_nodes;

use belay_messages::Reason;
use serde_json::{Value, json};

use super::*;
use crate::testing::devices::spec;
use crate::testing::{Scene, now};

fn group(names: &[&str]) -> Scene {
    names.iter().fold(Scene::default(), |scene, name| {
        scene.group_node(name, "general", &json!({}))
    })
}

fn template(scene: &Scene) -> NodeTemplate {
    scene.templates().templates.remove(0)
}

/// Returns each pod's name, whether it is missing, and why it does not fit.
fn pods(template: &NodeTemplate) -> Vec<(&str, bool, Option<Reason>)> {
    template
        .pods
        .iter()
        .map(|pod| {
            (
                &*pod.pod,
                pod.missing,
                pod.because.as_ref().map(|why| why.reason),
            )
        })
        .collect()
}

fn created(day: u8) -> Value {
    json!({"metadata": {"creationTimestamp": format!("2026-12-{day:02}T00:00:00Z")}})
}

fn taints(keys: &[&str]) -> Value {
    keys.iter()
        .map(|key| json!({"key": key, "effect": "NoSchedule"}))
        .collect()
}

#[test]
fn reference_node_is_newest_healthy_node_then_by_name() {
    let scene = Scene::default()
        .pool("general", &json!({}))
        .node("a", "general", &created(1))
        .node("c", "general", &created(2));
    let table = [
        (3, "b", json!({}), "b"),
        (2, "b", json!({}), "b"),
        (1, "b", json!({}), "c"),
        (
            3,
            "b",
            json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}}),
            "c",
        ),
        (
            3,
            "b",
            json!({"metadata": {"labels": {"karpenter.sh/initialized": "false"}}}),
            "c",
        ),
        (
            3,
            "claim-b",
            json!({"status": {"conditions": [{"type": "Drifted", "status": "True"}]}}),
            "c",
        ),
    ];
    for (day, changed, overrides, expected) in table {
        let scene = scene
            .clone()
            .node("b", "general", &created(day))
            .change(changed, &overrides);
        assert_eq!(template(&scene).from, expected, "{day} {overrides}");
    }
}

#[test]
fn new_node_has_own_name_and_only_common_taints() {
    let transient_taints = [
        "node.kubernetes.io/disk-pressure",
        "node.cilium.io/agent-not-ready",
        "DeletionCandidateOfClusterAutoscaler",
    ];
    let scene = group(&["a", "b"])
        .change(
            "a",
            &spec(json!({"unschedulable": true, "taints": taints(&[&["team", "repair"][..], &transient_taints].concat())})),
        )
        .change("b", &spec(json!({"taints": taints(&[&["team"][..], &transient_taints].concat())})));
    let template = template(&scene);
    assert_eq!(
        template
            .taints
            .iter()
            .map(|taint| &*taint.key)
            .collect::<Vec<_>>(),
        ["team"]
    );
    assert_eq!(template.labels["kubernetes.io/hostname"], "general (new 1)");
    assert_eq!(
        template.differences,
        ["taint repair:NoSchedule: set on a, none on b"]
    );
}

#[test]
fn empty_node_pool_uses_cheapest_type_that_fits_daemon_sets() {
    let pool_template = json!({"metadata": {"labels": {"team": "ml"}}, "spec": {"taints": taints(&["gpu"]), "startupTaints": taints(&["boot"])}});
    let tolerant = json!({"tolerations": [{"key": "gpu", "operator": "Exists"}], "nodeSelector": {"team": "ml", "kubernetes.io/os": "linux"}});
    let scene = Scene::default()
        .pool("ml", &spec(json!({"template": pool_template})))
        .daemon_set("agent", "3", &tolerant)
        .daemon_set("intolerant", "1", &json!({}));
    let typed = template(
        &scene
            .clone()
            .offer("m8", 8, 0.2, &["a"])
            .offer("m2", 2, 0.05, &["a"])
            .offer("m4", 4, 0.1, &["b"]),
    );
    assert_eq!(
        (&*typed.from, typed.instance_type.as_deref()),
        ("NodePool ml", Some("m4"))
    );
    assert_eq!(
        (
            &*typed.labels["topology.kubernetes.io/zone"],
            typed.taints.len()
        ),
        ("b", 1)
    );
    assert_eq!(pods(&typed), [("shop/agent", true, None)]);
    assert_eq!(
        json!(typed.free),
        json!({"cpu": "1", "memory": "16Gi", "pods": "109"})
    );
    let untyped = scene.templates();
    assert_eq!(pods(&untyped.templates[0]), [("shop/agent", true, None)]);
    assert!(
        untyped.templates[0].free.is_empty()
            && untyped.unread.iter().any(|one| one.kind == "InstanceType")
    );
}

#[test]
fn static_pods_are_placed_before_daemon_sets_by_priority() {
    let port = json!({"hostNetwork": true, "containers": [{"name": "main", "ports": [{"containerPort": 80}]}]});
    let mirror = json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}},
        "spec": {"containers": [{"name": "main", "ports": [{"hostPort": 80}], "resources": {"requests": {"cpu": "1"}}}]}});
    let scene = group(&["a"])
        .pod("proxy-a", "a", "1", &mirror)
        .pod("web-1", "a", "1", &json!({}))
        .daemon_set("agent", "2", &json!({}))
        .daemon_set("ingress", "0", &port)
        .daemon_set(
            "network",
            "2",
            &json!({"priorityClassName": "system-node-critical"}),
        )
        .daemon_set("small", "250m", &json!({}))
        .daemon_pod("small", "a", "250m", &json!({}));
    let template = template(&scene);
    let expected = [
        ("shop/proxy", false, None),
        ("shop/network", true, None),
        ("shop/agent", true, Some(Reason::Resources)),
        ("shop/ingress", true, Some(Reason::HostPorts)),
        ("shop/small", false, None),
    ];
    assert_eq!(pods(&template), expected);
    assert_eq!(
        (&*template.free["cpu"], &*template.free["pods"]),
        ("750m", "107")
    );
}

#[test]
fn live_pod_requests_are_used_only_for_current_template() {
    let generation =
        |number: &str| json!({"metadata": {"labels": {"pod-template-generation": number}}});
    let scene = group(&["a"]).daemon_set("agent", "1", &json!({})).change(
        "agent",
        &json!({"metadata": {"annotations": {"deprecated.daemonset.template.generation": "2"}}}),
    );
    for (pod_metadata, free_cpu) in [
        (generation("2"), "2500m"),
        (generation("1"), "3"),
        (json!({}), "2500m"),
    ] {
        assert_eq!(
            template(
                &scene
                    .clone()
                    .daemon_pod("agent", "a", "1500m", &pod_metadata)
            )
            .free["cpu"],
            free_cpu,
            "{pod_metadata}"
        );
    }
}

#[test]
fn missing_pod_gets_admission_defaults_or_reports_unread_kinds() {
    let scene = group(&["a"]).daemon_set(
        "agent",
        "0",
        &json!({"runtimeClassName": "kata", "containers": [{"name": "main"}]}),
    );
    let unread = |scene: &Scene| {
        scene
            .templates()
            .unread
            .into_iter()
            .map(|one| one.kind)
            .collect::<Vec<_>>()
    };
    assert_eq!(unread(&scene), ["Pod", "LimitRange", "RuntimeClass"]);
    let limits = json!([{"type": "Container", "defaultRequest": {"cpu": "500m"}}]);
    let scene = scene
        .with(json!({"kind": "LimitRange", "metadata": {"name": "r", "namespace": "shop"}, "spec": {"limits": limits}}))
        .with(json!({"kind": "RuntimeClass", "metadata": {"name": "kata"}, "overhead": {"podFixed": {"cpu": "250m"}}}));
    assert_eq!(template(&scene).pods[0].requests["cpu"], "750m");
    assert_eq!(unread(&scene), ["Pod"]);
}

#[test]
fn named_node_is_reference_and_unknown_name_gives_advice() {
    let scene = group(&["a", "b"]).change("b", &json!({"status": {"allocatable": {"cpu": "3"}}}));
    let templates_for = |name: &str| {
        templates(
            scene.builder(),
            now(),
            Options::default(),
            &[name.to_owned()],
        )
    };
    let template = templates_for("b").unwrap().templates.remove(0);
    assert_eq!((&*template.from, &*template.free["cpu"]), ("b", "3"));
    assert_eq!(template.differences, ["allocatable cpu: 3 on b, 4 on a"]);
    let unknown = templates_for("gpu").unwrap_err().0;
    assert!(
        unknown.contains("known pools: general") && unknown.contains("--node-template"),
        "{unknown}"
    );
}
