//! Behavior of real Karpenter providers and of kube-scheduler that the kwok provider does not show.

mod labels;
mod offerings;
mod scheduling;

use belay_messages::Reason;
use belay_plan::PlanOptions;
use belay_scheduler::testing::Scene;
use belay_scheduler::testing::devices::gpus;
use serde_json::{Value, json};

use super::{labelled, nodes, priced, three_nodes};
use crate::testing::PlanScene as _;
use crate::{ExpectedReplacement, NodeClaimNeeds, refused_pools, validate};

fn execute_budgets() -> Value {
    json!({"spec": {"disruption": {"budgets": [{"nodes": "0", "reasons": ["Underutilized"]}]}}})
}

fn requiring(requirements: &Value) -> Value {
    json!({"spec": {"template": {"spec": {"requirements": requirements}}}})
}

/// Creates one 4-core node whose pod would fit on a 2-core node in either of two zones.
fn too_large() -> Scene {
    let scene = Scene::default()
        .pool("a", &json!({}))
        .offer("m4", 4, 0.1, &["a"])
        .offer("m2", 2, 0.05, &["a", "b"]);
    scene
        .node("n1", "a", &json!({}))
        .pod("web-1", "n1", "1500m", &json!({}))
}

/// Returns the NodeClaim that replaces `node` in pool `a`, or `None` if the node cannot be replaced.
fn claim_for(scene: &Scene, node: &str) -> Option<NodeClaimNeeds> {
    let options = PlanOptions {
        execute_node_pools: vec!["a".to_owned()],
        ..PlanOptions::default()
    };
    let cluster = scene.clone().change("a", &execute_budgets()).cluster();
    validate(
        &cluster,
        &options,
        &[node.to_owned()],
        &ExpectedReplacement::NewNodeIn("a".to_owned()),
    )
    .ok()?
}

/// Returns the values of a NodeClaim's requirement, separated by spaces.
fn required(claim: &NodeClaimNeeds, key: &str) -> Option<String> {
    claim
        .requirements
        .iter()
        .find(|one| one.key == key)
        .map(|one| one.values.join(" "))
}

#[test]
fn node_claim_lists_the_dra_drivers_of_its_pods() {
    let scene = Scene::with_classes()
        .pool("a", &json!({}))
        .node("n1", "a", &json!({}))
        .gpus("n1", 1);
    let scene = scene
        .pod("train-1", "n1", "1", &json!({}))
        .offer("m4", 4, 0.1, &["a"]);
    let scene = scene
        .offer("g1", 2, 0.02, &["a"])
        .with_type_slice(gpus("", 1));
    let table = [
        (scene.clone(), json!({})),
        (
            scene.holding("train-1", "n1", "gpu-0"),
            json!({"karpenter.sh/requested-dra-drivers": "gpu.example.com"}),
        ),
    ];
    for (scene, expected) in table {
        assert_eq!(
            json!(claim_for(&scene, "n1").unwrap().annotations),
            expected
        );
    }
}

#[test]
fn rebooting_node_is_no_candidate_and_uses_the_budget() {
    for initialized in ["true", "false"] {
        let scene = three_nodes()
            .change(
                "a",
                &json!({"spec": {"disruption": {"budgets": [{"nodes": "2"}]}}}),
            )
            .change(
                "n1",
                &labelled(&json!({"karpenter.sh/initialized": initialized})),
            )
            .change(
                "claim-n1",
                &json!({"status": {"conditions": [{"type": "Rebooting", "status": "True"}]}}),
            );
        let plan = scene.plan(&PlanOptions::default());
        let excluded = &plan.excluded[0];
        assert_eq!(
            (excluded.reason, &*excluded.message),
            (Reason::Uninitialized, "the node is rebooting")
        );
        assert_eq!(
            plan.lanes[0].budget.as_ref().unwrap().left,
            1,
            "initialized: {initialized}"
        );
    }
}

#[test]
fn pools_are_rejected_while_a_capacity_buffer_exists() {
    let (scene, pools) = (
        three_nodes().change("a", &execute_budgets()),
        ["a".to_owned()],
    );
    assert!(refused_pools(&scene.cluster(), &pools).is_empty());
    let scene = scene.with(
        json!({"kind": "CapacityBuffer", "metadata": {"name": "spare", "namespace": "shop"}}),
    );
    let refused = refused_pools(&scene.cluster(), &pools);
    assert!(
        refused[0].message.contains("CapacityBuffer shop/spare"),
        "{refused:?}"
    );
}

#[test]
fn command_that_saves_nothing_is_rejected() {
    for (price, removed) in [("0.1", 2), ("0", 0)] {
        let scene = ["n1", "n2", "n3"]
            .iter()
            .fold(three_nodes(), |scene, node| {
                scene.change(node, &priced(price))
            });
        assert_eq!(
            nodes(&scene.plan(&PlanOptions::default())).len(),
            removed,
            "price {price}"
        );
    }
}
