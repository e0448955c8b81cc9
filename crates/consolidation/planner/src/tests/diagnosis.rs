//! The sentences in a plan's diagnosis.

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
fn diagnosis_reports_blocker_and_affected_nodes() {
    let table = [
        (
            three_nodes().with(exhausted_budget()),
            "Only one thing blocks removal of all 3 nodes in pool a (0.3000 per hour): PodDisruptionBudget shop/web \
             blocks eviction of pod shop/web-1: it has minAvailable: 3 and selects 3 pods. Add a replica",
        ),
        (
            three_nodes().pool("a", &never()),
            "Only one thing blocks removal of all 3 nodes in pool a (0.3000 per hour): NodePool a has consolidation",
        ),
        (
            three_nodes().change("web-1", &do_not_disrupt()),
            "Only one thing blocks removal of node n1 (0.1000 per hour): the pod shop/web-1 has the annotation",
        ),
        (
            three_nodes().pool("a", &budget(&json!({"nodes": "0"}))),
            "budgets of pool a allow no removals now: 0 of 3 nodes allowed at a time. This affects",
        ),
        (
            three_nodes().pool("a", &budget(&json!({"nodes": "10%"}))),
            "budgets of pool a allow only one removal at a time: 1 of 3 nodes allowed at a time (10%). This affects",
        ),
        (
            interleaved_pools().pool("b", &budget(&json!({"nodes": "0"}))),
            "budgets of pool b allow no removals now",
        ),
        (
            interleaved_pools(),
            "pod shop/x-2 blocks removal of node b1: nodeSelector kubernetes.io/hostname=b1",
        ),
        (
            three_nodes().change("n1", &priced("")),
            "No exact price is known for n1,",
        ),
        (
            three_nodes().without(&["Namespace"]),
            "The input only contains pods from shop.",
        ),
        (
            three_nodes().without(&["PodDisruptionBudget"]),
            "The input contains no PodDisruptionBudgets",
        ),
        (
            three_nodes().pod("x-1", "elsewhere", "1", &json!({})),
            "The input is missing the nodes of 1 pod.",
        ),
        (
            Scene {
                options: belay_objects::Options {
                    group_label: Some("team".to_owned()),
                    ..<_>::default()
                },
                ..three_nodes()
            },
            "No node has the label team",
        ),
        (Scene::default(), "The cluster has no nodes."),
    ];
    for (scene, expected) in table {
        assert_diagnosis_contains(&scene.plan(&PlanOptions::default()), expected);
    }
}

#[test]
fn node_with_two_blockers_has_no_single_blocker() {
    let blocked = || three_nodes().with(exhausted_budget());
    let table = [
        (
            blocked().change("web-1", &do_not_disrupt()),
            "Only one thing blocks removal of node n1",
        ),
        (
            blocked().change("n1", &do_not_disrupt()),
            "Only one thing blocks removal of node n1",
        ),
        (
            three_nodes().pod("web-1", "n1", "4", &do_not_disrupt()),
            "Only one thing blocks",
        ),
        (blocked().pool("a", &never()), "Only one thing blocks"),
    ];
    for (scene, unexpected) in table {
        let diagnosis = scene.plan(&PlanOptions::default()).diagnosis;
        assert!(
            !diagnosis
                .iter()
                .any(|sentence| sentence.contains(unexpected)),
            "{diagnosis:?}"
        );
    }
}

#[test]
fn single_candidate_is_reported_with_top_exclusion_reason() {
    let scene = three_nodes()
        .change("web-1", &do_not_disrupt())
        .change("web-2", &do_not_disrupt());
    let plan = scene.plan(&PlanOptions::default());
    let expected =
        "Only node n3 is a candidate for removal. The most common reason is DoNotDisrupt (2 of 2";
    assert!(plan.diagnosis[0].starts_with(expected), "{plan:?}");
}

#[test]
fn empty_node_is_reported_with_cost_and_blocker() {
    let table = [
        (json!({}), json!({}), "Karpenter removes empty nodes"),
        (
            budget(&json!({"nodes": "0", "reasons": ["Underutilized"]})),
            json!({}),
            "Karpenter removes empty nodes",
        ),
        (
            budget(&json!({"nodes": "0", "reasons": ["Empty"]})),
            json!({}),
            "idle cannot be removed now because the disruption budgets",
        ),
        (
            never(),
            json!({}),
            "idle cannot be removed now because NodePool b has consolidation disabled",
        ),
        (
            json!({}),
            do_not_disrupt(),
            "idle cannot be removed now because the node has the annotation",
        ),
    ];
    for (pool, node, expected) in table {
        let scene = three_nodes()
            .with(exhausted_budget())
            .pool("b", &pool)
            .node("idle", "b", &node);
        assert_diagnosis_contains(
            &scene.plan(&PlanOptions::default()),
            &format!("idle is empty (0.1000 per hour): {expected}"),
        );
    }
}

#[test]
fn node_treated_as_empty_is_not_reported_as_having_no_pods() {
    let free = json!({"metadata": {"annotations": {"controller.kubernetes.io/pod-deletion-cost": "-2000000000"}}});
    let plan = three_nodes()
        .change("web-1", &free)
        .plan(&PlanOptions::default());
    assert!(
        plan.excluded[0]
            .message
            .starts_with("Karpenter treats the node as empty"),
        "{:?}",
        plan.excluded
    );
}

#[test]
fn karpenter_failures_are_reported() {
    let mut scene = three_nodes();
    assert_eq!(scene.plan(&PlanOptions::default()).diagnosis, [""; 0]);
    scene.metrics.failures = belay_objects::KarpenterFailures {
        timeouts: 7,
        failed_validations: 1,
        failed_launches: 2,
    };
    for expected in [
        "timed out in 7 consolidation attempts",
        "abandoned consolidation of 1 node.",
        "2 replacement nodes",
    ] {
        assert_diagnosis_contains(&scene.plan(&PlanOptions::default()), expected);
    }
}

#[test]
fn newer_kubernetes_version_is_reported() {
    let mut scene = three_nodes().change(
        "n2",
        &json!({"status": {"nodeInfo": {"kubeletVersion": "v1.99.1-eks-a1"}}}),
    );
    assert_diagnosis_contains(
        &scene.plan(&PlanOptions::default()),
        "ignores any changes in 1.99",
    );
    scene.options.kubernetes_version = Some("1.36".parse().unwrap());
    assert_eq!(scene.plan(&PlanOptions::default()).diagnosis, [""; 0]);
}
