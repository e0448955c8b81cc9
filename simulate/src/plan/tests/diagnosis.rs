//! What a tired person reads first.

use serde_json::json;

use crate::plan::{PlanOptions, Search, plan};
use crate::testing::Scene;

/// Three nodes of one pool, each with a pod of the app `web`.
fn three_nodes() -> Scene {
    (1..=3).fold(Scene::default().pool("a", &json!({})), |scene, number| {
        let node = format!("n{number}");
        scene.node(&node, "a", &json!({})).pod(&format!("web-{number}"), &node, "1", &json!({}))
    })
}

#[test]
fn what_to_change_first_is_said_with_what_it_holds() {
    let budget = json!({
        "kind": "PodDisruptionBudget", "metadata": {"name": "web", "namespace": "shop"},
        "spec": {"minAvailable": 3, "selector": {"matchLabels": {"app": "web"}}}, "status": {"disruptionsAllowed": 0},
    });
    let closed = json!({"spec": {"disruption": {"budgets": [{"nodes": "0"}]}}});
    let one = json!({"spec": {"disruption": {"budgets": [{"nodes": "1"}]}}});
    let never = json!({"spec": {"disruption": {"consolidateAfter": "Never"}}});
    let busy = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
    let table = [
        (
            three_nodes().with(budget),
            "The PodDisruptionBudget shop/web alone keeps all 3 nodes of a, which together cost 0.3000 an hour: let it allow",
        ),
        (
            three_nodes().pool("a", &never),
            "The NodePool a alone keeps all 3 nodes of a, which together cost 0.3000 an hour",
        ),
        (three_nodes().pod("web-1", "n1", "1", &busy), "The pod shop/web-1 alone keeps n1, which costs 0.1000 an hour"),
        (three_nodes().pool("a", &closed), "Cluster: its disruption budgets let no node go now (0 of 3 nodes may go"),
        (three_nodes().pool("a", &one), "Cluster: its budgets let 1 node go at a time (1 of 3 nodes may go at once, 0"),
        (Scene::default(), "There is no node."),
    ];
    for (scene, words) in table {
        let plan = scene.plan(&PlanOptions::default());
        assert!(plan.diagnosis.iter().any(|sentence| sentence.starts_with(words)), "{words}: {:?}", plan.diagnosis);
    }
}

#[test]
fn a_single_candidate_is_named_with_what_keeps_the_others() {
    let busy = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
    let scene = three_nodes().pod("web-1", "n1", "1", &busy).pod("web-2", "n2", "1", &busy);
    let plan = scene.plan(&PlanOptions::default());
    assert!(plan.diagnosis[0].starts_with("Only n3 may go now. The commonest reason, for 2 of 2"), "{plan:?}");
}

#[test]
fn where_time_was_up_is_said() {
    let options = PlanOptions { search: Search::Prefixes, ..PlanOptions::default() };
    let plan = plan(&three_nodes().cluster(), &options, &mut || false);
    assert!(plan.diagnosis.iter().any(|sentence| sentence.contains("time was up after 0 sets")), "{plan:?}");
}
