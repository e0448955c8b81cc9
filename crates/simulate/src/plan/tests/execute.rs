use serde_json::{Value, json};

use super::*;
use crate::objects::Requirement;
use crate::testing::{now, object_of};

fn handing_over() -> Value {
    json!({"nodes": "0", "reasons": ["Underutilized"]})
}

fn budgets(budgets: &Value) -> Value {
    json!({"spec": {"disruption": {"budgets": budgets}}})
}

fn executing() -> PlanOptions {
    PlanOptions { execute_node_pools: vec!["a".to_owned()], ..PlanOptions::default() }
}

fn tainted() -> Value {
    json!({"spec": {"taints": [{"key": belay_core::taints::CONSOLIDATING, "effect": "NoSchedule"}]}})
}

fn handed_over(scene: Scene) -> Scene {
    scene.change("a", &budgets(&json!([handing_over(), {"nodes": "100%"}])))
}

/// Creates one 4-core node whose pod would fit on a 2-core node.
fn too_large() -> Scene {
    let scene = Scene::default().pool("a", &json!({})).offer("m4", 4, 0.1, &["a"]).offer("m2", 2, 0.05, &["a"]);
    handed_over(scene).node("n1", "a", &tainted()).pod("web-1", "n1", "1500m", &json!({}))
}

fn check(scene: &Scene, replaced: &Replaced) -> Result<Option<NodeClaimNeeds>, Invalid> {
    let (mut builder, nodes) = (scene.builder(), ["n1".to_owned()]);
    for mut object in scene.objects.iter().map(object_of) {
        disregard_taint(&mut object, &nodes);
        builder.take(object);
    }
    validate(&builder.finish(now(), scene.options.clone()), &executing(), &nodes, replaced)
}

#[test]
fn the_budget_that_hands_a_pool_over_does_not_count_and_a_freeze_does() {
    let always = json!({"nodes": "0", "reasons": ["Underutilized"], "schedule": "* * * * *", "duration": "1h"});
    let table = [
        (json!([handing_over()]), 1, false),
        (json!([handing_over(), {"nodes": "3", "reasons": ["Drifted"]}]), 1, false),
        (json!([handing_over(), {"nodes": "2"}]), 2, false),
        (json!([{"nodes": "0", "reasons": ["Empty", "Underutilized"]}, {"nodes": "2"}]), 2, false),
        (json!([handing_over(), {"nodes": "0"}]), 0, false),
        (json!([handing_over(), always]), 0, false),
        (json!([{"nodes": "0"}]), 0, true),
        (json!([always]), 0, true),
        (json!([{"nodes": "2"}]), 2, true),
    ];
    for (entries, left, is_refused) in table {
        let scene = three_nodes().change("a", &budgets(&entries));
        assert_eq!(lane(&scene.plan(&executing()), "Cluster").budget.as_ref().unwrap().left, left, "{entries}");
        let refused = refused_pools(&scene.cluster(), &["a".to_owned()]);
        let line = r#"- {nodes: "0", reasons: [Underutilized]}"#;
        assert_eq!(refused.iter().any(|pool| pool.message.ends_with(line)), is_refused, "{entries}");
    }
    let unnamed = handed_over(three_nodes()).plan(&PlanOptions::default());
    assert_eq!(lane(&unnamed, "Cluster").result, LaneResult::NoBudget, "the budget applies to an unlisted pool");
}

#[test]
fn a_node_group_and_a_name_of_nothing_are_refused() {
    let cluster = three_nodes().group_node("g1", "g", &json!({})).cluster();
    let refused = refused_pools(&cluster, &["g".to_owned(), "typo".to_owned()]);
    assert!(refused[0].message.contains("node group") && refused[1].message.contains("NodePool typo does not exist"));
}

#[test]
fn a_command_is_chosen_among_the_nodes_of_the_pools_that_are_asked_for_and_handed_over() {
    let choose = |options: &PlanOptions, pools: &[&str]| {
        let pools: Vec<String> = pools.iter().map(|pool| (*pool).to_owned()).collect();
        let cluster = handed_over(between_pools()).cluster();
        choose_command(&cluster, options, &pools, &|_| true, &mut |_| true).map(|command| command.nodes.join(" "))
    };
    assert_eq!(choose(&executing(), &["a"]).as_deref(), Some("a1 a2"));
    assert_eq!((choose(&executing(), &["b"]), choose(&executing(), &[])), (None, None));
    let except = PlanOptions { except_nodes: vec!["a1".to_owned()], ..executing() };
    assert_eq!(choose(&except, &["a"]).as_deref(), Some("a2"));
}

#[test]
fn a_node_with_belays_taint_takes_no_pod_and_a_busy_pod_keeps_its_node() {
    let tolerant = json!({"spec": {"tolerations": [{"operator": "Exists"}]}});
    let scene = three_nodes().change("n1", &tainted()).change("web-2", &tolerant);
    let plan = scene.plan(&PlanOptions { busy_pods: vec![("shop".into(), "web-3".into())], ..PlanOptions::default() });
    assert_eq!(plan.command.unwrap().moves.iter().map(|one| &*one.to).collect::<Vec<_>>(), ["n3"]);
    assert_eq!(plan.excluded[0].reason, Reason::Deleting);
    assert_eq!(plan.excluded[1].message, "pod shop/web-3 is busy according to a Belay busy rule");
}

#[test]
fn a_command_holds_until_something_changes_that_it_counted_on() {
    let scene = || handed_over(three_nodes()).change("n1", &tainted());
    assert_eq!(check(&scene(), &Replaced::ByNothingNew), Ok(None));
    let table = [
        (scene().change("a", &budgets(&json!([{"nodes": "100%"}]))), ValidationFailure::NotHandedOver),
        (scene().change("a", &budgets(&json!([handing_over(), {"nodes": "0"}]))), ValidationFailure::NoBudget),
        (scene().pod("job-1", "n1", "1", &do_not_disrupt()), ValidationFailure::NoCandidate),
        (scene().pod("big-2", "n2", "3", &json!({})).pod("big-3", "n3", "3", &json!({})), ValidationFailure::NoPlace),
    ];
    for (scene, reason) in table {
        assert_eq!(check(&scene, &Replaced::ByNothingNew).unwrap_err().reason, reason);
    }
}

#[test]
fn a_replacement_asks_for_the_cheaper_types_and_what_its_pods_need() {
    let teams = json!([{"key": "team", "operator": "In", "values": ["y", "x"]}]);
    let scene = too_large().change("a", &json!({"spec": {"template": {"spec": {"requirements": teams}}}}));
    let scene = scene.daemon_set("logs", "100m", &json!({}));
    let needs = check(&scene, &Replaced::ByNodeOf("a".into())).unwrap().unwrap();
    let expected = [
        Requirement::one_of("karpenter.sh/capacity-type", ["on-demand"]),
        Requirement::one_of("karpenter.sh/nodepool", ["a"]),
        Requirement::one_of("node.kubernetes.io/instance-type", ["m2"]),
        Requirement::one_of("team", ["x", "y"]),
        Requirement::one_of("topology.kubernetes.io/zone", ["a"]),
        Requirement::one_of("x/class", ["default"]),
    ];
    assert_eq!(needs.requirements, expected);
    assert_eq!(json!(needs.requests), json!({"cpu": "1600m", "pods": "2"}));
    assert_eq!(json!(needs.labels), json!({"team": "x", "x/class": "default"}));
}

#[test]
fn a_replacement_is_not_launched_where_it_is_too_small_needless_or_above_the_limits() {
    let table = [
        (too_large().pod("web-2", "n1", "1", &json!({})), ValidationFailure::ReplacementChanged),
        (
            too_large().node("n2", "a", &json!({})).pod("web-2", "n2", "1", &json!({})),
            ValidationFailure::ReplacementChanged,
        ),
        (too_large().change("a", &json!({"spec": {"limits": {"cpu": "1"}}})), ValidationFailure::PoolLimits),
        (too_large().change("a", &json!({"spec": {"limits": {"cpu": "3"}}})), ValidationFailure::PoolLimits),
    ];
    for (scene, reason) in table {
        assert_eq!(check(&scene, &Replaced::ByNodeOf("a".into())).unwrap_err().reason, reason);
    }
}

#[test]
fn a_replacement_takes_pods_as_soon_as_it_has_started() {
    let scene = too_large()
        .change("a", &json!({"spec": {"disruption": {"consolidateAfter": "1h"}}}))
        .node("new", "a", &json!({}))
        .change("claim-new", &json!({"status": {"lastPodEventTime": crate::testing::NOW}}));
    assert_eq!(check(&scene, &Replaced::ByNothingNew).unwrap_err().reason, ValidationFailure::NoPlace);
    let scene = scene.change("new", &labelled(&json!({belay_core::labels::REPLACEMENT: "true"})));
    assert!(check(&scene, &Replaced::ByNothingNew).is_ok());
}

#[test]
fn nothing_is_carried_out_where_pod_disruption_budgets_were_not_read() {
    let read =
        three_nodes().daemon_set("logs", "0", &json!({})).with(json!({"kind": "Event", "metadata": {"name": "e"}}));
    assert_eq!(unread_for_commands(&read.cluster()), None);
    let why = unread_for_commands(&read.without(&["PodDisruptionBudget"]).cluster());
    assert!(why.unwrap().contains("PodDisruptionBudget"));
}

fn chosen(scene: &Scene, is_wanted: &dyn Fn(&CommandReport) -> bool) -> Option<CommandReport> {
    choose_command(&scene.cluster(), &executing(), &["a".to_owned()], is_wanted, &mut |_| true)
}

#[test]
fn a_replacement_of_another_pool_takes_its_pods_though_pods_stay_in_their_pools() {
    let scene = too_large().pool("b", &json!({})).node(
        "new",
        "b",
        &labelled(&json!({belay_core::labels::REPLACEMENT: "true"})),
    );
    let (mut builder, nodes) = (scene.builder(), ["n1".to_owned()]);
    for mut object in scene.objects.iter().map(object_of) {
        disregard_taint(&mut object, &nodes);
        builder.take(object);
    }
    let options = PlanOptions { destinations: Destinations::NodePool, ..executing() };
    let cluster = builder.finish(now(), scene.options.clone());
    assert_eq!(validate(&cluster, &options, &nodes, &Replaced::ByNothingNew), Ok(None));
}

#[test]
fn no_command_counts_on_an_empty_node_that_karpenter_may_remove() {
    let scene = |empty: &Value| {
        let scene = handed_over(Scene::default().pool("a", &json!({})));
        scene.node("n1", "a", &tainted()).pod("web-1", "n1", "1", &json!({})).node("n2", "a", empty)
    };
    assert_eq!(check(&scene(&json!({})), &Replaced::ByNothingNew).unwrap_err().reason, ValidationFailure::NoPlace);
    assert_eq!(check(&scene(&do_not_disrupt()), &Replaced::ByNothingNew), Ok(None));
}

#[test]
fn a_replacement_that_may_not_be_launched_does_not_keep_a_node_that_needs_none() {
    let scene = Scene::default().pool("a", &json!({})).offer("m4", 4, 0.1, &["a"]).offer("m2", 2, 0.01, &["a"]);
    let scene = scene
        .change("a", &budgets(&json!([handing_over(), {"nodes": "1"}])))
        .offer("small", 4, 0.02, &["a"])
        .node("n1", "a", &json!({}))
        .pod("web-1", "n1", "1500m", &json!({}))
        .node("n2", "a", &labelled(&json!({"node.kubernetes.io/instance-type": "small"})))
        .pod("web-2", "n2", "1", &json!({}));
    let scene = scene.change("web-1", &json!({"spec": {"nodeSelector": {"node.kubernetes.io/instance-type": "m2"}}}));
    assert_eq!(chosen(&scene, &|_| true).unwrap().decision, "Replace");
    assert_eq!(chosen(&scene, &|command| command.replacement.is_none()).unwrap().nodes, ["n2"]);
}

#[test]
fn a_command_has_a_hundred_nodes_at_most() {
    let scene = (0..130).fold(handed_over(Scene::default().pool("a", &json!({}))), |scene, number| {
        let node = format!("n{number}");
        scene.node(&node, "a", &json!({})).pod(&format!("web-{number}"), &node, "100m", &json!({}))
    });
    assert_eq!(chosen(&scene, &|_| true).unwrap().nodes.len(), 100);
}
