//! Per-pool summaries of a plan.

use belay_plan::{NodeOutcome, PoolSummary};

use super::*;

fn summary(scene: &Scene) -> PoolSummary {
    let options = PlanOptions::default();
    crate::summarize_pools(&scene.cluster(), &options, &scene.plan(&options))
        .remove("a")
        .unwrap()
}

fn do_not_disrupt_annotation() -> serde_json::Value {
    json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}})
}

#[test]
fn each_node_counts_once_with_its_price() {
    let summary = summary(&three_nodes().change("web-3", &do_not_disrupt_annotation()));
    let counts: Vec<_> = summary
        .nodes
        .iter()
        .map(|(outcome, tally)| (outcome.obstacle(), tally.count))
        .collect();
    assert_eq!(counts, [("None", 2), ("DoNotDisrupt", 1)]);
    assert_eq!(
        format!(
            "{:.2} {:.2}",
            summary.savings_per_hour,
            summary.nodes[&NodeOutcome::Removed].cost_per_hour
        ),
        "0.20 0.20"
    );
    assert_eq!(summary.kept_by, None);
}

#[test]
fn kept_by_is_set_only_for_a_single_blocker() {
    let blocker = |scene: &Scene| summary(scene).kept_by.map(|kept| kept.by);
    let closed = json!({"spec": {"disruption": {"budgets": [{"nodes": "0"}]}}});
    assert_eq!(
        blocker(&three_nodes().pool("a", &closed)).as_deref(),
        Some("the budget of a")
    );
    let one_blocker =
        three_nodes()
            .without(&["Pod"])
            .pod("web-1", "n1", "1", &do_not_disrupt_annotation());
    assert_eq!(blocker(&one_blocker).as_deref(), Some("the pod shop/web-1"));
    assert_eq!(
        blocker(&one_blocker.pod("web-2", "n2", "1", &do_not_disrupt_annotation())),
        None
    );
    let large = three_nodes()
        .without(&["Pod"])
        .pod("db-0", "n1", "64", &json!({}));
    assert_eq!(blocker(&large).as_deref(), Some("the pod shop/db-0"));
}

#[test]
fn kept_by_reports_whether_its_message_names_the_object() {
    let closed = json!({"spec": {"disruption": {"budgets": [{"nodes": "0"}]}}});
    let one_pod = |cpu, changes| {
        three_nodes()
            .without(&["Pod"])
            .pod("web-1", "n1", cpu, &changes)
    };
    let table = [
        (three_nodes().pool("a", &closed), "budgets of pool a", true),
        (
            one_pod("1", do_not_disrupt_annotation()),
            "pod shop/web-1",
            true,
        ),
        (
            one_pod("1", json!({})).change("n1", &do_not_disrupt_annotation()),
            "n1",
            false,
        ),
        (one_pod("64", json!({})), "shop/web-1", false),
    ];
    for (scene, name, is_named) in table {
        let kept = summary(&scene).kept_by.unwrap();
        assert_eq!(
            (kept.is_named_in_message, kept.message.contains(name)),
            (is_named, is_named),
            "{kept:?}"
        );
    }
}
