//! What a tired person reads first.

use serde_json::Value;

use super::*;

fn exhausted_budget() -> Value {
    json!({
        "kind": "PodDisruptionBudget", "metadata": {"name": "web", "namespace": "shop"},
        "spec": {"minAvailable": 3, "selector": {"matchLabels": {"app": "web"}}}, "status": {"disruptionsAllowed": 0},
    })
}

fn budget(budget: &Value) -> Value {
    json!({"spec": {"disruption": {"budgets": [budget]}}})
}

fn never() -> Value {
    json!({"spec": {"disruption": {"consolidateAfter": "Never"}}})
}

#[test]
fn what_to_change_first_is_said_with_what_it_holds() {
    let table = [
        (
            three_nodes().with(exhausted_budget()),
            "The PodDisruptionBudget shop/web alone keeps all 3 nodes of a, which together cost 0.3000 an hour: let it allow",
        ),
        (three_nodes().pool("a", &never()), "The NodePool a alone keeps all 3 nodes of a, which together cost 0.3000"),
        (
            three_nodes().change("web-1", &do_not_disrupt()),
            "The pod shop/web-1 alone keeps n1, which costs 0.1000 an hour",
        ),
        (
            three_nodes().pool("a", &budget(&json!({"nodes": "0"}))),
            "The budgets of a let no node go now (0 of 3 nodes may go at once, 0 are being disrupted)",
        ),
        (
            three_nodes().pool("a", &budget(&json!({"nodes": "10%"}))),
            "The budgets of a let only one node go at a time (10% of 3 nodes is 1, 0 are being disrupted)",
        ),
        (between_pools().pool("b", &budget(&json!({"nodes": "0"}))), "The budgets of b let no node go now"),
        (between_pools(), "the pod shop/x-2 keeps b1: its node selector"),
        (three_nodes().change("n1", &priced("")), "The price of n1 is not known"),
        (three_nodes().without(&["Namespace"]), "Only pods of shop were read."),
        (three_nodes().without(&["PodDisruptionBudget"]), "No PodDisruptionBudget was read"),
        (three_nodes().pod("x-1", "elsewhere", "1", &json!({})), "The nodes of 1 pod are not in the input"),
        (
            Scene {
                options: crate::cluster::Options { group_label: Some("team".to_owned()), ..<_>::default() },
                ..three_nodes()
            },
            "No node has the label team",
        ),
        (Scene::default(), "There is no node."),
    ];
    for (scene, words) in table {
        assert_says(&scene.plan(&PlanOptions::default()), words);
    }
}

#[test]
fn nothing_is_said_to_keep_a_node_alone_that_something_else_keeps_too() {
    let kept = || three_nodes().with(exhausted_budget());
    let table = [
        (kept().change("web-1", &do_not_disrupt()), "alone keeps n1"),
        (kept().change("n1", &do_not_disrupt()), "alone keeps n1"),
        (three_nodes().pod("web-1", "n1", "4", &do_not_disrupt()), "alone keeps"),
        (kept().pool("a", &never()), "alone keeps"),
    ];
    for (scene, words) in table {
        let diagnosis = scene.plan(&PlanOptions::default()).diagnosis;
        assert!(!diagnosis.iter().any(|sentence| sentence.contains(words)), "{diagnosis:?}");
    }
}

#[test]
fn a_single_candidate_is_named_with_what_keeps_the_others() {
    let scene = three_nodes().change("web-1", &do_not_disrupt()).change("web-2", &do_not_disrupt());
    let plan = scene.plan(&PlanOptions::default());
    assert!(plan.diagnosis[0].starts_with("Only n3 is a candidate. The commonest reason, for 2 of 2"), "{plan:?}");
}

#[test]
fn of_an_empty_node_is_said_what_it_costs_and_whether_anything_removes_it() {
    let table = [
        (json!({}), json!({}), "Karpenter removes such nodes"),
        (budget(&json!({"nodes": "0", "reasons": ["Underutilized"]})), json!({}), "Karpenter removes such nodes"),
        (
            budget(&json!({"nodes": "0", "reasons": ["Empty"]})),
            json!({}),
            "nothing removes idle now, since the budgets",
        ),
        (never(), json!({}), "nothing removes idle now, since the NodePool b is never consolidated"),
        (json!({}), do_not_disrupt(), "nothing removes idle now, since it has the annotation"),
    ];
    for (pool, node, words) in table {
        let scene = three_nodes().with(exhausted_budget()).pool("b", &pool).node("idle", "b", &node);
        assert_says(&scene.plan(&PlanOptions::default()), &format!("idle is empty (0.1000 an hour): {words}"));
    }
}

#[test]
fn a_node_that_karpenter_only_takes_for_empty_is_not_said_to_have_no_pods() {
    let free = json!({"metadata": {"annotations": {"controller.kubernetes.io/pod-deletion-cost": "-2000000000"}}});
    let plan = three_nodes().change("web-1", &free).plan(&PlanOptions::default());
    assert!(plan.excluded[0].message.starts_with("Karpenter takes it for empty"), "{:?}", plan.excluded);
}

#[test]
fn where_karpenter_itself_came_to_nothing_is_said() {
    let mut scene = three_nodes();
    assert_eq!(scene.plan(&PlanOptions::default()).diagnosis, [""; 0]);
    scene.metrics.failures =
        crate::karpenter_metrics::KarpenterFailures { timeouts: 7, failed_validations: 1, failed_launches: 2 };
    for words in ["ran out of time in 7 consolidation attempts", "withdrew its commands for 1 node:", "2 replacements"]
    {
        assert_says(&scene.plan(&PlanOptions::default()), words);
    }
}

#[test]
fn a_kubernetes_whose_rules_are_not_known_is_named() {
    let mut scene = three_nodes().change("n2", &json!({"status": {"nodeInfo": {"kubeletVersion": "v1.99.1-eks-a1"}}}));
    assert_says(&scene.plan(&PlanOptions::default()), "what 1.99 adds");
    scene.options.kubernetes_version = Some("1.36".parse().unwrap());
    assert_eq!(scene.plan(&PlanOptions::default()).diagnosis, [""; 0]);
}
