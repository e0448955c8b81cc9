use belay_objects::Requirement;
use belay_plan::LaneResult;
use belay_scheduler::scheduler::Destinations;
use belay_scheduler::testing::{now, object_of};
use serde_json::{Value, json};

use super::*;
use crate::execute::choose_command;
use crate::removal::{Removal, named_moves};

pub(super) fn execute_budget() -> Value {
    json!({"nodes": "0", "reasons": ["Underutilized"]})
}

pub(super) fn budgets(budgets: &Value) -> Value {
    json!({"spec": {"disruption": {"budgets": budgets}}})
}

pub(super) fn executing() -> PlanOptions {
    PlanOptions {
        execute_node_pools: vec!["a".to_owned()],
        ..PlanOptions::default()
    }
}

pub(super) fn tainted() -> Value {
    json!({"spec": {"taints": [{"key": belay_kube_rules::taints::CONSOLIDATING, "effect": "NoSchedule"}]}})
}

pub(super) fn with_execute_budget(scene: Scene) -> Scene {
    scene.change("a", &budgets(&json!([execute_budget(), {"nodes": "100%"}])))
}

/// Creates one 4-core node whose pod would fit on a 2-core node.
fn too_large() -> Scene {
    let scene = Scene::default()
        .pool("a", &json!({}))
        .offer("m4", 4, 0.1, &["a"])
        .offer("m2", 2, 0.05, &["a"]);
    with_execute_budget(scene)
        .node("n1", "a", &tainted())
        .pod("web-1", "n1", "1500m", &json!({}))
}

fn check(
    scene: &Scene,
    expected: &ExpectedReplacement,
) -> Result<Option<NodeClaimNeeds>, InvalidCommand> {
    let (mut builder, nodes) = (scene.builder(), ["n1".to_owned()]);
    for mut object in scene.objects.iter().map(object_of) {
        disregard_taint(&mut object, &nodes);
        builder.add_object(object);
    }
    validate(
        &builder.finish(now(), scene.options.clone()),
        &executing(),
        &nodes,
        expected,
    )
}

#[test]
fn execute_budget_is_ignored_but_freeze_applies() {
    let always = json!({"nodes": "0", "reasons": ["Underutilized"], "schedule": "* * * * *", "duration": "1h"});
    let table = [
        (json!([execute_budget()]), 1, false),
        (
            json!([execute_budget(), {"nodes": "3", "reasons": ["Drifted"]}]),
            1,
            false,
        ),
        (json!([execute_budget(), {"nodes": "2"}]), 2, false),
        (
            json!([{"nodes": "0", "reasons": ["Empty", "Underutilized"]}, {"nodes": "2"}]),
            2,
            false,
        ),
        (json!([execute_budget(), {"nodes": "0"}]), 0, false),
        (json!([execute_budget(), always]), 0, false),
        (
            json!([execute_budget(), {"nodes": "0", "reasons": ["Drifted", "Empty", "Underutilized"]}]),
            0,
            false,
        ),
        (
            json!([{"nodes": "0", "reasons": ["Empty", "Underutilized"]}, execute_budget()]),
            0,
            false,
        ),
        (
            json!([{"nodes": "0", "reasons": ["Drifted", "Empty", "Underutilized"]}]),
            0,
            true,
        ),
        (json!([{"nodes": "0"}]), 0, true),
        (json!([always]), 0, true),
        (json!([{"nodes": "2"}]), 2, true),
    ];
    for (entries, allowed_removals, is_refused) in table {
        let scene = three_nodes().change("a", &budgets(&entries));
        assert_eq!(
            lane(&scene.plan(&executing()), "Cluster")
                .budget
                .as_ref()
                .unwrap()
                .left,
            allowed_removals,
            "{entries}"
        );
        let refused = refused_pools(&scene.cluster(), &["a".to_owned()]);
        let line = r#"- {nodes: "0", reasons: [Underutilized]}"#;
        assert_eq!(
            refused.iter().any(|pool| pool.message.ends_with(line)),
            is_refused,
            "{entries}"
        );
    }
    let unlisted = with_execute_budget(three_nodes()).plan(&PlanOptions::default());
    assert_eq!(
        lane(&unlisted, "Cluster").result,
        LaneResult::NoBudget,
        "the budget must apply to an unlisted pool"
    );
}

#[test]
fn node_group_and_unknown_pool_are_rejected() {
    let cluster = three_nodes().group_node("g1", "g", &json!({})).cluster();
    let refused = refused_pools(&cluster, &["g".to_owned(), "typo".to_owned()]);
    assert!(
        refused[0].message.contains("node group")
            && refused[1].message.contains("NodePool typo does not exist")
    );
}

#[test]
fn command_uses_only_requested_pools_in_execute_mode() {
    let choose = |options: &PlanOptions, pools: &[&str]| {
        let pools: Vec<String> = pools.iter().map(|pool| (*pool).to_owned()).collect();
        let cluster = with_execute_budget(interleaved_pools()).cluster();
        choose_command(&cluster, options, &pools, &|_| true, &mut |_| true)
            .map(|command| command.node_names(&cluster).join(" "))
    };
    assert_eq!(choose(&executing(), &["a"]).as_deref(), Some("a1 a2"));
    assert_eq!(
        (choose(&executing(), &["b"]), choose(&executing(), &[])),
        (None, None)
    );
    let except = PlanOptions {
        except_nodes: vec!["a1".to_owned()],
        ..executing()
    };
    assert_eq!(choose(&except, &["a"]).as_deref(), Some("a2"));
}

#[test]
fn tainted_node_gets_no_pods_and_busy_pod_blocks_removal() {
    let tolerant = json!({"spec": {"tolerations": [{"operator": "Exists"}]}});
    let scene = three_nodes()
        .change("n1", &tainted())
        .change("web-2", &tolerant);
    let plan = scene.plan(&PlanOptions {
        busy_pods: vec![("shop".into(), "web-3".into())],
        ..PlanOptions::default()
    });
    assert_eq!(
        plan.command
            .unwrap()
            .moves
            .iter()
            .map(|one| &*one.to)
            .collect::<Vec<_>>(),
        ["n3"]
    );
    assert_eq!(plan.excluded[0].reason, Reason::Deleting);
    assert_eq!(
        plan.excluded[1].message,
        "pod shop/web-3 is busy according to a Belay busy rule"
    );
}

#[test]
fn command_is_valid_until_a_precondition_changes() {
    let scene = || with_execute_budget(three_nodes()).change("n1", &tainted());
    assert_eq!(
        check(&scene(), &ExpectedReplacement::ExistingNodes),
        Ok(None)
    );
    let table = [
        (
            scene().change("a", &budgets(&json!([{"nodes": "100%"}]))),
            ValidationFailure::NotHandedOver,
        ),
        (
            scene().change("a", &budgets(&json!([execute_budget(), {"nodes": "0"}]))),
            ValidationFailure::NoBudget,
        ),
        (
            scene().pod("job-1", "n1", "1", &do_not_disrupt()),
            ValidationFailure::NoCandidate,
        ),
        (
            scene()
                .pod("big-2", "n2", "3", &json!({}))
                .pod("big-3", "n3", "3", &json!({})),
            ValidationFailure::NoPlace,
        ),
    ];
    for (scene, reason) in table {
        assert_eq!(
            check(&scene, &ExpectedReplacement::ExistingNodes)
                .unwrap_err()
                .reason,
            reason
        );
    }
}

#[test]
fn node_claim_has_cheaper_types_and_pod_requirements() {
    let teams = json!([{"key": "team", "operator": "In", "values": ["y", "x"]}]);
    let scene = too_large().change(
        "a",
        &json!({"spec": {"template": {"spec": {"requirements": teams}}}}),
    );
    let scene = scene.daemon_set("logs", "100m", &json!({}));
    let needs = check(&scene, &ExpectedReplacement::NewNodeIn("a".into()))
        .unwrap()
        .unwrap();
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
    assert_eq!(
        json!(needs.labels),
        json!({"team": "x", "x/class": "default"})
    );
}

#[test]
fn too_small_unneeded_or_over_limit_replacement_is_invalid() {
    let table = [
        (
            too_large().pod("web-2", "n1", "1", &json!({})),
            ValidationFailure::ReplacementChanged,
        ),
        (
            too_large()
                .node("n2", "a", &json!({}))
                .pod("web-2", "n2", "1", &json!({})),
            ValidationFailure::ReplacementChanged,
        ),
        (
            too_large().change("a", &json!({"spec": {"limits": {"cpu": "1"}}})),
            ValidationFailure::PoolLimits,
        ),
        (
            too_large().change("a", &json!({"spec": {"limits": {"cpu": "3"}}})),
            ValidationFailure::PoolLimits,
        ),
    ];
    for (scene, reason) in table {
        assert_eq!(
            check(&scene, &ExpectedReplacement::NewNodeIn("a".into()))
                .unwrap_err()
                .reason,
            reason
        );
    }
}

#[test]
fn replacement_accepts_pods_once_initialized() {
    let scene = too_large()
        .change(
            "a",
            &json!({"spec": {"disruption": {"consolidateAfter": "1h"}}}),
        )
        .node("new", "a", &json!({}))
        .change(
            "claim-new",
            &json!({"status": {"lastPodEventTime": belay_scheduler::testing::NOW}}),
        );
    assert_eq!(
        check(&scene, &ExpectedReplacement::ExistingNodes)
            .unwrap_err()
            .reason,
        ValidationFailure::NoPlace
    );
    let scene = scene.change(
        "new",
        &labelled(&json!({belay_kube_rules::labels::REPLACEMENT: "true"})),
    );
    assert!(check(&scene, &ExpectedReplacement::ExistingNodes).is_ok());
}

#[test]
fn unread_pod_disruption_budgets_block_execution() {
    let read = three_nodes()
        .daemon_set("logs", "0", &json!({}))
        .with(json!({"kind": "Event", "metadata": {"name": "e"}}));
    assert_eq!(unread_for_commands(&read.cluster()), None);
    let why = unread_for_commands(&read.without(&["PodDisruptionBudget"]).cluster());
    assert!(why.unwrap().contains("PodDisruptionBudget"));
}

fn chosen(scene: &Scene, is_wanted: &dyn Fn(&Removal) -> bool) -> Option<Removal> {
    choose_command(
        &scene.cluster(),
        &executing(),
        &["a".to_owned()],
        is_wanted,
        &mut |_| true,
    )
}

#[test]
fn replacement_in_other_pool_is_exempt_from_destinations() {
    let scene = too_large().pool("b", &json!({})).node(
        "new",
        "b",
        &labelled(&json!({belay_kube_rules::labels::REPLACEMENT: "true"})),
    );
    let (mut builder, nodes) = (scene.builder(), ["n1".to_owned()]);
    for mut object in scene.objects.iter().map(object_of) {
        disregard_taint(&mut object, &nodes);
        builder.add_object(object);
    }
    let options = PlanOptions {
        destinations: Destinations::NodePool,
        ..executing()
    };
    let cluster = builder.finish(now(), scene.options.clone());
    assert_eq!(
        validate(
            &cluster,
            &options,
            &nodes,
            &ExpectedReplacement::ExistingNodes
        ),
        Ok(None)
    );
}

#[test]
fn command_avoids_empty_node_that_karpenter_may_remove() {
    let scene = |empty: &Value| {
        let scene = with_execute_budget(Scene::default().pool("a", &json!({})));
        scene
            .node("n1", "a", &tainted())
            .pod("web-1", "n1", "1", &json!({}))
            .node("n2", "a", empty)
    };
    assert_eq!(
        check(&scene(&json!({})), &ExpectedReplacement::ExistingNodes)
            .unwrap_err()
            .reason,
        ValidationFailure::NoPlace
    );
    assert_eq!(
        check(
            &scene(&do_not_disrupt()),
            &ExpectedReplacement::ExistingNodes
        ),
        Ok(None)
    );
}

#[test]
fn rejected_replace_command_falls_back_to_delete() {
    let scene = Scene::default()
        .pool("a", &json!({}))
        .offer("m4", 4, 0.1, &["a"])
        .offer("m2", 2, 0.01, &["a"]);
    let scene = scene
        .change("a", &budgets(&json!([execute_budget(), {"nodes": "1"}])))
        .offer("small", 4, 0.02, &["a"])
        .node("n1", "a", &json!({}))
        .pod("web-1", "n1", "1500m", &json!({}))
        .node(
            "n2",
            "a",
            &labelled(&json!({"node.kubernetes.io/instance-type": "small"})),
        )
        .pod("web-2", "n2", "1", &json!({}));
    let scene = scene.change(
        "web-1",
        &json!({"spec": {"nodeSelector": {"node.kubernetes.io/instance-type": "m2"}}}),
    );
    assert_eq!(chosen(&scene, &|_| true).unwrap().new_nodes.len(), 1);
    let deletion = chosen(&scene, &|command| command.new_nodes.is_empty()).unwrap();
    assert_eq!(deletion.node_names(&scene.cluster()), ["n2"]);
}

#[test]
fn a_command_has_a_hundred_nodes_at_most() {
    let scene = (0..130).fold(
        with_execute_budget(Scene::default().pool("a", &json!({}))),
        |scene, number| {
            let node = format!("n{number}");
            scene.node(&node, "a", &json!({})).pod(
                &format!("web-{number}"),
                &node,
                "100m",
                &json!({}),
            )
        },
    );
    let command = chosen(&scene, &|_| true).unwrap();
    assert_eq!((command.nodes.len(), command.moves.len()), (100, 100));
    let cluster = scene.cluster();
    let nodes = command.node_names(&cluster);
    let moves = named_moves(&cluster, &[command], &[]);
    assert!(
        moves
            .iter()
            .all(|one| nodes.contains(&one.from) && !nodes.contains(&one.to))
    );
}

#[test]
fn limits_must_hold_with_the_old_and_the_new_node() {
    for (cpu, is_replaced) in [("5", false), ("6", true)] {
        let scene = too_large()
            .change("a", &json!({"spec": {"limits": {"cpu": cpu}}}))
            .change("n1", &json!({"spec": {"taints": []}}));
        for can_steer in [true, false] {
            let query = crate::StepQuery {
                builder: &scene.builder(),
                cluster: &scene.cluster(),
                now: now(),
                options: &scene.options,
                plan_options: &executing(),
                pools: &["a".to_owned()],
                paused_pools: &[],
                recent_evictions: &std::collections::BTreeMap::new(),
                can_steer,
            };
            assert_eq!(
                crate::next_step(&query, &mut |_| true).is_some(),
                is_replaced,
                "{cpu} {can_steer}"
            );
        }
    }
}

#[test]
fn evictions_pause_while_other_nodes_use_the_budget_and_end_with_a_freeze() {
    let allowing = |nodes: &str| {
        three_nodes().change("a", &budgets(&json!([execute_budget(), {"nodes": nodes}])))
    };
    let deleting = json!({"metadata": {"deletionTimestamp": belay_scheduler::testing::NOW}});
    let table = [
        ("within the budget", allowing("1"), executing(), Ok(false)),
        (
            "drift uses the budget",
            allowing("1").change("claim-n2", &deleting),
            executing(),
            Ok(true),
        ),
        (
            "room for both",
            allowing("2").change("claim-n2", &deleting),
            executing(),
            Ok(false),
        ),
        (
            "already deleted",
            allowing("0").change("claim-n1", &deleting),
            executing(),
            Ok(false),
        ),
        (
            "freeze",
            allowing("0"),
            executing(),
            Err(ValidationFailure::NoBudget),
        ),
        (
            "returned to Karpenter",
            three_nodes().change("a", &budgets(&json!([]))),
            executing(),
            Err(ValidationFailure::NotHandedOver),
        ),
        (
            "not listed",
            allowing("1"),
            PlanOptions::default(),
            Err(ValidationFailure::NotHandedOver),
        ),
    ];
    for (name, scene, options, expected) in table {
        let found = crate::eviction_pause(
            &scene.without(&["Pod"]).cluster(),
            &options,
            &["n1".to_owned()],
        );
        assert_eq!(
            found
                .map(|pause| pause.is_some())
                .map_err(|error| error.reason),
            expected,
            "{name}"
        );
    }
}

#[test]
fn evictions_continue_in_a_pool_that_has_shrunk() {
    for (nodes, continues) in [("30%", true), ("10%", false), ("1", false), ("0%", false)] {
        let cluster = three_nodes()
            .change("a", &budgets(&json!([execute_budget(), {"nodes": nodes}])))
            .cluster();
        let found =
            crate::eviction_pause(&cluster, &executing(), &["n1".to_owned(), "n2".to_owned()]);
        assert_eq!(found == Ok(None), continues, "{nodes}");
    }
}
