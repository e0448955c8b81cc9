//! Tests of the drain model. This file has the helpers and the tests of node selection and warnings.

mod budgets;
mod placement;

use belay_messages::WarningReason;
use serde_json::{Value, json};

use super::{DrainModel, DrainState, NodeIndex, NotFound, PodIndex, Targets};
use crate::testing::{Scene, now};

/// Returns a cluster with the four-core nodes `n1` to `nCOUNT` in the node group `general`.
fn nodes(count: usize) -> Scene {
    (1..=count).fold(Scene::default(), |scene, number| {
        scene.group_node(&format!("n{number}"), "general", &json!({}))
    })
}

fn try_model(scene: &Scene, targets: Targets<'_>, surge: bool) -> Result<DrainModel, NotFound> {
    DrainModel::new(
        scene.builder(),
        now(),
        scene.options.clone(),
        targets,
        surge,
    )
}

/// Returns a model in which every node has a surge node that has not joined.
fn model_of(scene: &Scene) -> DrainModel {
    try_model(scene, Targets::All, true).unwrap()
}

fn node(model: &DrainModel, name: &str) -> NodeIndex {
    NodeIndex::from_id(
        model
            .cluster
            .nodes
            .position(|one| model.cluster.text(one.name) == name)
            .unwrap(),
    )
}

fn pod(model: &DrainModel, name: &str) -> PodIndex {
    model.find_pod("shop", name).unwrap()
}

fn labeled(labels: &Value) -> Value {
    json!({"metadata": {"labels": labels}})
}

/// Returns the names of the selected nodes, or the error message.
fn selected(targets: Targets<'_>) -> String {
    let scene = nodes(2)
        .change("n1", &labeled(&json!({"tier": "web", "size": "8"})))
        .change(
            "n2",
            &labeled(&json!({"tier": "db", "topology.kubernetes.io/zone": "b"})),
        )
        .group_node("n3", "batch", &json!({}));
    match try_model(&scene, targets, true) {
        Ok(model) => {
            let state = DrainState::new(&model, false);
            model
                .targets()
                .iter()
                .map(|target| state.node_name(*target))
                .collect::<Vec<_>>()
                .join(" ")
        }
        Err(error) => error.0,
    }
}

#[test]
fn targets_select_node_objects_and_report_unknown_names() {
    let list = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(selected(Targets::All), "n1 n2 n3");
    assert_eq!(selected(Targets::Named(&list("n3 n1 n3"))), "n3 n1");
    assert_eq!(selected(Targets::Pools(&list("general"))), "n1 n2");
    assert_eq!(selected(Targets::Zones(&list("a"))), "n1 n3");
    assert_eq!(
        selected(Targets::Named(&list("n1 n9"))),
        "node n9 is not in the input, which has n1, n2, n3"
    );
    assert_eq!(
        selected(Targets::Zones(&list("a c"))),
        "no node is in zone c; the input has a, b"
    );
    assert!(selected(Targets::Pools(&list("gpu"))).ends_with("gpu; the input has batch, general"));
    assert!(try_model(&Scene::default(), Targets::All, false).is_err());
}

#[test]
fn selector_has_kubectl_syntax() {
    let valid = [
        ("tier=web", "n1"),
        ("tier == db", "n2"),
        ("tier!=web", "n2 n3"),
        ("tier", "n1 n2"),
        ("!tier", "n3"),
        ("tier in (web, db),!size", "n2"),
        ("tier notin (web,db)", "n3"),
        ("size>4,size<9", "n1"),
    ];
    for (text, expected) in valid {
        assert_eq!(selected(Targets::Selector(text)), expected, "{text}");
    }
    for text in [
        "",
        "tier=web,",
        "=web",
        "tier in (web",
        "tier of (web)",
        "size>big",
        "tier=a b",
        "!tier=web",
    ] {
        assert!(
            selected(Targets::Selector(text)).contains("is invalid"),
            "{text}"
        );
    }
    assert!(selected(Targets::Selector("size>8")).starts_with("no node matches"));
}

#[test]
fn warnings_report_what_limits_the_forecast() {
    let requests = json!({"cpu": "1", "memory": "1Gi"});
    let healthy = nodes(2)
        .pod(
            "web-1",
            "n1",
            "1",
            &json!({"spec": {"containers": [{"name": "main", "resources": {"requests": requests}}]}}),
        )
        .with(json!({"kind": "Namespace", "metadata": {"name": "shop"}}))
        .with(json!({"kind": "PodDisruptionBudget", "metadata": {"name": "budget", "namespace": "shop"}}));
    let not_ready = json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
    let cases = [
        (
            healthy.clone().without(&["PodDisruptionBudget"]),
            WarningReason::PartialInput,
        ),
        (
            healthy.clone().pod("api-1", "n9", "1", &json!({})),
            WarningReason::AssumedSetting,
        ),
        (
            healthy.clone().pod("api-1", "n1", "1", &json!({})),
            WarningReason::NoRequests,
        ),
        (
            healthy
                .clone()
                .change("web-1", &json!({"spec": {"schedulerName": "volcano"}})),
            WarningReason::OtherScheduler,
        ),
        (
            healthy.clone().change("n2", &not_ready),
            WarningReason::NodeNotReady,
        ),
    ];
    let reasons = |scene: &Scene| {
        model_of(scene)
            .warnings()
            .iter()
            .map(|warning| warning.reason)
            .collect::<Vec<_>>()
    };
    assert!(reasons(&healthy).is_empty());
    for (scene, reason) in cases {
        assert_eq!(reasons(&scene), [reason]);
    }
}
