use belay_messages::Reason;
use belay_plan::{Coverage, HourlyPrice, LaneReport, Plan, PlanOptions};
use belay_scheduler::scheduler::Search;
use belay_scheduler::testing::Scene;
use serde_json::json;

use super::*;
use crate::testing::PlanScene as _;

mod candidates;
mod deadline;
mod destinations;
mod devices;
mod diagnosis;
mod execute;
mod instance_types;
mod lanes;
mod moment;
mod namespaces;
mod node_groups;
mod placement;
mod pools;
mod properties;
mod providers;
mod steps;

/// Creates two pools of two nodes each, in candidate order a1, b1, a2, b2. The pod on b1 is pinned to its node.
fn interleaved_pools() -> Scene {
    let pinned = json!({"spec": {"nodeSelector": {"kubernetes.io/hostname": "b1"}}});
    Scene::default()
        .pool("a", &json!({}))
        .pool("b", &json!({}))
        .node("a1", "a", &priced("0.4"))
        .node("b1", "b", &priced("0.3"))
        .node("a2", "a", &priced("0.2"))
        .node("b2", "b", &priced("0.1"))
        .pod("x-1", "a1", "1", &json!({}))
        .pod("x-2", "b1", "1", &pinned)
        .pod("x-3", "a2", "1", &json!({}))
        .pod("x-4", "b2", "1", &json!({}))
}

/// Creates three nodes in one pool, each with one `web` pod.
fn three_nodes() -> Scene {
    let namespace = json!({"kind": "Namespace", "metadata": {"name": "shop"}});
    let budget =
        json!({"kind": "PodDisruptionBudget", "metadata": {"name": "none", "namespace": "shop"}});
    (1..=3).fold(
        Scene::default()
            .with(namespace)
            .with(budget)
            .pool("a", &json!({})),
        |scene, number| {
            let node = format!("n{number}");
            scene
                .node(&node, "a", &json!({}))
                .pod(&format!("web-{number}"), &node, "1", &json!({}))
        },
    )
}

fn do_not_disrupt() -> serde_json::Value {
    json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}})
}

fn labelled(labels: &serde_json::Value) -> serde_json::Value {
    json!({"metadata": {"labels": labels}})
}

fn priced(price: &str) -> serde_json::Value {
    labelled(&json!({"eks-node-viewer/instance-price": price}))
}

fn by_pool() -> PlanOptions {
    PlanOptions {
        coverage: Coverage::NodePool,
        ..PlanOptions::default()
    }
}

#[track_caller]
fn assert_diagnosis_contains(plan: &Plan, expected: &str) {
    assert!(
        plan.diagnosis
            .iter()
            .any(|sentence| sentence.contains(expected)),
        "{expected}: {:#?}",
        plan.diagnosis
    );
}

fn nodes(plan: &Plan) -> Vec<&str> {
    plan.command
        .iter()
        .flat_map(|command| &command.nodes)
        .map(String::as_str)
        .collect()
}

fn lane<'a>(plan: &'a Plan, name: &str) -> &'a LaneReport {
    plan.lanes.iter().find(|lane| lane.name == name).unwrap()
}

#[test]
fn pool_lane_finds_set_hidden_by_obstacle_in_other_pool() {
    let scene = interleaved_pools();
    let prefixes = PlanOptions {
        search: Search::Prefixes,
        ..PlanOptions::default()
    };
    // Karpenter tries a1 with b1, which cannot be removed, and then single nodes.
    assert_eq!(nodes(&scene.plan(&prefixes)), ["a1"]);
    let by_pool = PlanOptions {
        coverage: Coverage::NodePool,
        ..prefixes
    };
    let plan = scene.plan(&by_pool);
    assert_eq!(nodes(&plan), ["a1", "a2"]);
    assert_eq!(plan.command.as_ref().unwrap().lane, "NodePool/a");
    // The full search also finds the set, and leaves only the pinned node.
    assert_eq!(
        nodes(&scene.plan(&PlanOptions::default())),
        ["a1", "a2", "b2"]
    );
}

#[test]
fn unschedulable_pod_is_reported_with_reason() {
    let plan = interleaved_pools().plan(&PlanOptions {
        coverage: Coverage::NodePool,
        ..PlanOptions::default()
    });
    let obstacle = lane(&plan, "NodePool/b")
        .obstacles
        .iter()
        .find(|one| one.nodes == ["b1"])
        .unwrap();
    assert_eq!(
        (obstacle.pod.as_deref(), obstacle.reason),
        (Some("shop/x-2"), Reason::NodeAffinity),
        "{obstacle:?}"
    );
}

#[test]
fn removal_stops_when_remaining_nodes_are_full() {
    let mut scene = Scene::default().pool("a", &json!({}));
    for number in 1..=4 {
        scene = scene.node(&format!("n{number}"), "a", &json!({})).pod(
            &format!("web-{number}"),
            &format!("n{number}"),
            "1500m",
            &json!({}),
        );
    }
    // Two 1.5-core pods fit on a 4-core node, so two nodes can be removed.
    let plan = scene.plan(&PlanOptions::default());
    assert_eq!(nodes(&plan).len(), 2, "{plan:?}");
    assert_eq!(
        plan.command.as_ref().unwrap().savings_per_hour,
        Some(HourlyPrice::new(0.2))
    );
    assert!(plan.exhausted);
}

#[test]
fn command_never_exceeds_disruption_budget() {
    for (candidates, budget) in [(5, 2), (6, 3)] {
        let mut scene = Scene::default().pool(
            "a",
            &json!({"spec": {"disruption": {"budgets": [{"nodes": budget.to_string()}]}}}),
        );
        for number in 0..candidates {
            scene = scene.node(&format!("n{number}"), "a", &json!({})).pod(
                &format!("web-{number}"),
                &format!("n{number}"),
                "100m",
                &json!({}),
            );
        }
        for search in [Search::Full, Search::Prefixes] {
            let plan = scene.plan(&PlanOptions {
                search,
                ..PlanOptions::default()
            });
            assert_eq!(
                nodes(&plan).len(),
                budget,
                "{candidates} candidates: {plan:?}"
            );
            assert!(
                !plan.exhausted,
                "a search that the budget limited must not be reported as exhausted"
            );
        }
    }
}

#[test]
fn several_nodes_are_replaced_by_one_that_is_cheaper() {
    let mut scene = Scene::default()
        .pool("a", &json!({}))
        .offer("m4", 4, 0.1, &["a"])
        .offer("m8", 8, 0.15, &["a"])
        .offer("m16", 16, 0.3, &["a"]);
    for number in 1..=3 {
        scene = scene.node(&format!("n{number}"), "a", &json!({})).pod(
            &format!("web-{number}"),
            &format!("n{number}"),
            "2500m",
            &json!({}),
        );
    }
    let plan = scene.plan(&PlanOptions::default());
    let command = plan.command.unwrap();
    assert_eq!(command.nodes.len(), 3, "{command:?}");
    let replacement = command.replacement.unwrap();
    assert_eq!(
        (command.decision, &*replacement.instance_types),
        ("Replace", &["m8".to_owned()][..])
    );
    assert_eq!(command.savings_per_hour, Some(HourlyPrice::new(0.15)));
    assert_eq!(command.moves[0].to, "a (new 1)");
}
