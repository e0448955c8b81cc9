//! The steps of Execute mode: choosing the next one, and its last validation.

use std::collections::BTreeMap;

use belay_objects::Requirement;
use belay_plan::{MinSavings, PlanOptions};
use belay_scheduler::scheduler::Search;
use belay_scheduler::testing::devices::{request, spec};
use belay_scheduler::testing::{NOW, Scene, now, object_of};
use serde_json::{Value, json};

use super::execute::{budgets, execute_budget, executing, tainted, with_execute_budget};
use super::{do_not_disrupt, labelled};
use crate::{
    ExpectedReplacement, InvalidCommand, NextStep, OtherSteps, Placement, StartedStep, StepQuery,
    ValidationFailure, disregard_taint, next_step, place, settling_pools, validate,
};

const INSTANCE_TYPE: &str = "node.kubernetes.io/instance-type";
const CAPACITY_TYPE: &str = "karpenter.sh/capacity-type";

fn pool(scene: Scene) -> Scene {
    with_execute_budget(scene.pool("a", &json!({}))).offer("m4", 4, 0.1, &["a"])
}

/// Adds the 4-core nodes `n1` and so on, each with one pod.
fn with_nodes(scene: Scene, cpus: &[&str]) -> Scene {
    cpus.iter().enumerate().fold(scene, |scene, (index, cpu)| {
        let (node, pod) = (format!("n{}", index + 1), format!("web-{}", index + 1));
        scene
            .node(&node, "a", &json!({}))
            .pod(&pod, &node, cpu, &json!({}))
    })
}

/// Creates three nodes whose pods each need a separate node, but would fit on a cheaper type.
fn oversized() -> Scene {
    with_nodes(
        pool(Scene::default()).offer("m3", 3, 0.05, &["a"]),
        &["2500m"; 3],
    )
}

struct Request {
    options: PlanOptions,
    pools: Vec<String>,
    paused_pools: Vec<String>,
    recent_evictions: BTreeMap<String, usize>,
    can_steer: bool,
    others: OtherSteps,
}

impl Default for Request {
    fn default() -> Self {
        let (pools, others) = (vec!["a".to_owned()], OtherSteps::default());
        Self {
            options: executing(),
            pools,
            paused_pools: Vec::new(),
            recent_evictions: BTreeMap::new(),
            can_steer: true,
            others,
        }
    }
}

impl Request {
    fn next_within(
        &self,
        scene: &Scene,
        has_time: &mut dyn FnMut(bool) -> bool,
    ) -> Option<NextStep> {
        let mut builder = scene.builder();
        for mut object in scene.objects.iter().map(object_of) {
            self.others.apply(&mut object);
            builder.add_object(object);
        }
        let cluster = builder.clone().finish(now(), scene.options.clone());
        let query = StepQuery {
            builder: &builder,
            cluster: &cluster,
            now: now(),
            options: &scene.options,
            plan_options: &self.options,
            pools: &self.pools,
            paused_pools: &self.paused_pools,
            recent_evictions: &self.recent_evictions,
            can_steer: self.can_steer,
        };
        next_step(&query, has_time)
    }

    fn next(&self, scene: &Scene) -> Option<NextStep> {
        self.next_within(scene, &mut |_| true)
    }
}

fn values<'a>(requirements: &'a [Requirement], key: &str) -> &'a [String] {
    &requirements
        .iter()
        .find(|requirement| requirement.key == key)
        .unwrap()
        .values
}

#[test]
fn step_has_several_new_nodes_with_complete_needs() {
    let teams = json!([{"key": "team", "operator": "In", "values": ["x", "y"]},
        {"key": "tier", "operator": "NotIn", "values": ["gold"]}]);
    let scene = oversized()
        .offer("m3-dearer", 3, 0.06, &["a"])
        .change(
            "a",
            &json!({"spec": {"template": {"spec": {"requirements": teams}}}}),
        )
        .daemon_set("logs", "100m", &json!({}));
    let step = Request::default().next(&scene).unwrap();
    assert_eq!(
        (step.nodes.join(" "), step.node_pools.join(" ")),
        ("n1 n2 n3".to_owned(), "a".to_owned())
    );
    assert_eq!((step.new_nodes.len(), step.moves.len()), (3, 3));
    for node in &step.new_nodes {
        assert_eq!(
            step.moves.iter().filter(|one| one.to == node.name).count(),
            1,
            "{step:?}"
        );
        let needs = node.needs.as_ref().unwrap();
        let expected = [
            (INSTANCE_TYPE, "m3 m3-dearer"),
            (CAPACITY_TYPE, "on-demand"),
            ("topology.kubernetes.io/zone", "a"),
            ("team", "x"),
            ("tier", "gold"),
        ];
        for (key, listed) in expected {
            assert_eq!(values(&needs.requirements, key).join(" "), listed, "{key}");
        }
        assert_eq!(
            (&*needs.requests["cpu"], &*needs.labels["team"]),
            ("2600m", "x")
        );
    }
}

#[test]
fn recent_evictions_raise_the_savings_that_a_move_needs() {
    // The price of the smaller type, the recent evictions, and whether the nodes are replaced.
    for (price, evicted, expected) in [
        (0.098, 0, false),
        (0.095, 0, true),
        (0.07, 0, true),
        (0.07, 3, false),
        (0.055, 3, true),
    ] {
        let scene = with_nodes(
            pool(Scene::default()).offer("m3", 3, price, &["a"]),
            &["2500m"; 3],
        );
        let request = Request {
            recent_evictions: [("a".to_owned(), evicted)].into(),
            ..Request::default()
        };
        assert_eq!(
            request.next(&scene).is_some(),
            expected,
            "{price} after {evicted} evictions"
        );
    }
}

#[test]
fn limited_budget_goes_to_the_highest_savings_per_pod() {
    for dearest in ["n1", "n2", "n3", "n4", "n5"] {
        let scene =
            pool(Scene::default())
                .offer("m3", 3, 0.05, &["a"])
                .offer("dear", 4, 0.3, &["a"]);
        let scene = with_nodes(scene, &["2500m"; 5])
            .change(dearest, &labelled(&json!({INSTANCE_TYPE: "dear"})))
            .change("a", &budgets(&json!([execute_budget(), {"nodes": "1"}])));
        assert_eq!(Request::default().next(&scene).unwrap().nodes, [dearest]);
    }
}

#[test]
fn node_within_consolidate_after_receives_pods_except_under_karpenters_rules() {
    let scene = with_nodes(pool(Scene::default()), &["1"; 2])
        .change(
            "a",
            &json!({"spec": {"disruption": {"consolidateAfter": "1h"}}}),
        )
        .change("claim-n1", &json!({"status": {"lastPodEventTime": NOW}}));
    for (search, can_steer, expected) in [
        (Search::Full, true, Some("n1")),
        (Search::Full, false, Some("n1")),
        (Search::Prefixes, false, None),
    ] {
        let request = Request {
            options: PlanOptions {
                search,
                ..executing()
            },
            can_steer,
            ..Request::default()
        };
        assert_eq!(
            request.next(&scene).as_ref().map(|step| &*step.moves[0].to),
            expected,
            "{search:?}"
        );
    }
}

#[test]
fn tight_step_onto_settling_nodes_needs_no_new_node() {
    // First fit leaves no capacity for the last pod.
    let mut scene = with_nodes(pool(Scene::default()), &["2", "2", "1"])
        .change(
            "a",
            &json!({"spec": {"disruption": {"consolidateAfter": "1h"}}}),
        )
        .change("claim-n1", &json!({"status": {"lastPodEventTime": NOW}}))
        .change("claim-n2", &json!({"status": {"lastPodEventTime": NOW}}));
    for (index, cpu) in ["800m", "600m", "600m", "600m", "400m"]
        .into_iter()
        .enumerate()
    {
        scene = scene.pod(&format!("api-{index}"), "n3", cpu, &json!({}));
    }
    let step = Request::default().next(&scene).unwrap();
    assert_eq!(
        (step.nodes.join(" "), step.new_nodes.len(), step.moves.len()),
        ("n3".to_owned(), 0, 6)
    );
}

#[test]
fn load_omits_nodes_that_are_being_deleted() {
    let scene = oversized().change("n1", &json!({"metadata": {"deletionTimestamp": NOW}}));
    assert_eq!(crate::pool_load(&scene.cluster(), "a"), (2, 0.2));
}

#[test]
fn pool_is_settling_if_many_nodes_become_candidates_soon_and_the_budget_needs_them() {
    let table = [
        ("30s", 5, "100%", true),
        ("30s", 5, "4", false),
        ("30s", 6, "100%", false),
        ("10m", 5, "100%", false),
        ("0s", 5, "100%", false),
    ];
    for (consolidate_after, nodes, budget, expected) in table {
        let scene = with_nodes(pool(Scene::default()), &vec!["1"; nodes])
            .change("a", &budgets(&json!([execute_budget(), {"nodes": budget}])))
            .change(
                "a",
                &json!({"spec": {"disruption": {"consolidateAfter": consolidate_after}}}),
            );
        let mut builder = scene.builder();
        for mut object in scene.objects.iter().map(object_of) {
            if let belay_objects::Object::NodeClaim(claim) = &mut object {
                let is_recent = claim.status.node_name == "n1";
                claim.status.last_pod_event_time = Some(if is_recent {
                    now()
                } else {
                    jiff::Timestamp::UNIX_EPOCH
                });
            }
            builder.add_object(object);
        }
        let settling = settling_pools(
            &builder.finish(now(), scene.options.clone()),
            &executing(),
            &["a".to_owned()],
        );
        assert_eq!(
            settling == ["a"],
            expected,
            "{consolidate_after} with {nodes} nodes and a budget of {budget}"
        );
    }
}

#[test]
fn optimizer_removes_only_current_candidates_with_known_prices() {
    let settling = oversized()
        .change(
            "a",
            &json!({"spec": {"disruption": {"consolidateAfter": "1h"}}}),
        )
        .change("claim-n1", &json!({"status": {"lastPodEventTime": NOW}}));
    let busy = PlanOptions {
        busy_pods: vec![("shop".into(), "web-1".into())],
        ..executing()
    };
    let table = [
        (
            "list price",
            oversized().change("n1", &labelled(&json!({INSTANCE_TYPE: "m5.xlarge"}))),
            executing(),
        ),
        ("consolidateAfter", settling, executing()),
        (
            "do-not-disrupt",
            oversized().change("web-1", &do_not_disrupt()),
            executing(),
        ),
        ("busy", oversized(), busy),
        (
            "except",
            oversized(),
            PlanOptions {
                except_nodes: vec!["n1".into()],
                ..executing()
            },
        ),
    ];
    for (name, scene, options) in table {
        let step = Request {
            options,
            ..Request::default()
        }
        .next(&scene)
        .unwrap();
        assert_eq!(
            (step.nodes.join(" "), step.new_nodes.len()),
            ("n2 n3".to_owned(), 2),
            "{name}"
        );
    }
}

#[test]
fn optimizer_uses_budgets_as_of_now() {
    let limited =
        |entry: Value| oversized().change("a", &budgets(&json!([execute_budget(), entry])));
    let deleting = json!({"metadata": {"deletionTimestamp": NOW}});
    let table = [
        (limited(json!({"nodes": "1"})), Some(1)),
        (
            limited(json!({"nodes": "2"})).node("old", "a", &deleting),
            Some(1),
        ),
        (
            limited(json!({"nodes": "0", "schedule": "0 11 * * *", "duration": "2h"})),
            None,
        ),
    ];
    for (scene, expected) in table {
        let step = Request::default().next(&scene);
        assert!(
            step.iter()
                .flat_map(|step| &step.new_nodes)
                .all(|node| node.needs.is_some()),
            "{step:?}"
        );
        assert_eq!(step.map(|step| step.nodes.len()), expected);
    }
}

#[test]
fn optimizer_does_not_rely_on_empty_node() {
    let step = Request::default()
        .next(&oversized().node("spare", "a", &json!({})))
        .unwrap();
    assert_eq!((step.nodes.len(), step.new_nodes.len()), (3, 3), "{step:?}");
}

#[test]
fn no_step_without_pools_or_permitted_savings() {
    let demanding = PlanOptions {
        min_savings: MinSavings::PerHour(1.0),
        ..executing()
    };
    let table = [
        (
            Request {
                pools: Vec::new(),
                ..Request::default()
            },
            oversized(),
        ),
        (
            Request {
                paused_pools: vec!["a".into()],
                ..Request::default()
            },
            oversized(),
        ),
        (
            Request {
                options: demanding,
                ..Request::default()
            },
            oversized(),
        ),
        (
            Request::default(),
            oversized().change("a", &json!({"spec": {"limits": {"cpu": "11"}}})),
        ),
    ];
    for (request, scene) in table {
        assert_eq!(request.next(&scene), None);
    }
}

#[test]
fn command_is_used_without_steering_or_time_for_optimizer() {
    let prefixes = PlanOptions {
        search: Search::Prefixes,
        ..executing()
    };
    let steps = [
        Request {
            can_steer: false,
            ..Request::default()
        }
        .next(&oversized()),
        Request {
            options: prefixes,
            ..Request::default()
        }
        .next(&oversized()),
        Request::default().next_within(&oversized(), &mut |is_last| is_last),
    ];
    for step in steps.map(Option::unwrap) {
        assert_eq!(
            (step.nodes.len(), step.new_nodes.len(), step.moves.len()),
            (1, 1, 1),
            "{step:?}"
        );
        assert_eq!(
            (&step.new_nodes[0].needs, &step.moves[0].to),
            (&None, &step.new_nodes[0].name)
        );
    }
}

#[test]
fn large_cluster_gets_a_step_of_twenty_nodes() {
    let step = Request::default()
        .next(&with_nodes(pool(Scene::default()), &["500m"; 200]))
        .unwrap();
    assert_eq!(
        (step.nodes.len(), step.new_nodes.len(), step.moves.len()),
        (20, 0, 20)
    );
}

#[test]
fn repeated_steps_end_at_a_lower_cost() {
    let scene = pool(Scene::default()).offer("m3", 3, 0.06, &["a"]);
    let mut scene = with_nodes(scene, &["2500m", "500m", "1", "2", "1500m", "2500m"])
        .change("a", &budgets(&json!([execute_budget(), {"nodes": "2"}])));
    let cost = |scene: &Scene| {
        scene
            .cluster()
            .nodes
            .iter()
            .filter_map(|node| node.price)
            .sum::<f64>()
    };
    for round in 0..20 {
        let before = cost(&scene);
        let Some(step) = Request::default().next(&scene) else {
            assert!(before < 0.35, "{before}");
            return;
        };
        let real_name = |name: &str| {
            if name.contains("(new") {
                format!("{round}-{name}")
            } else {
                name.to_owned()
            }
        };
        for node in &step.new_nodes {
            let expected = ExpectedReplacement::NewNodeIn(node.node_pool.clone());
            let of_command =
                || validate(&scene.cluster(), &executing(), &step.nodes, &expected).unwrap();
            let needs = node.needs.clone().or_else(of_command).unwrap();
            let kind = values(&needs.requirements, INSTANCE_TYPE)[0].as_str();
            let name = real_name(&node.name);
            let size = json!({"status": {"capacity": {"cpu": &kind[1..]}, "allocatable": {"cpu": &kind[1..]}}});
            scene = scene
                .node(&name, "a", &size)
                .change(&name, &labelled(&json!({INSTANCE_TYPE: kind})));
        }
        for one in &step.moves {
            scene = scene.change(
                &one.pod["shop/".len()..],
                &spec(json!({"nodeName": real_name(&one.to)})),
            );
        }
        let is_removed = |name: &Value| step.nodes.iter().any(|node| *name == node.as_str());
        scene.objects.retain(|one| {
            !is_removed(&one["metadata"]["name"]) && !is_removed(&one["status"]["nodeName"])
        });
        assert!(cost(&scene) < before - 1e-6, "{step:?}");
    }
    panic!("the steps did not end");
}

#[test]
fn planned_nodes_need_a_pool_within_its_limits() {
    let table = [
        (oversized(), "a", None),
        (
            oversized(),
            "gone",
            Some(ValidationFailure::ReplacementChanged),
        ),
        (
            oversized().change("a", &json!({"spec": {"limits": {"cpu": "11"}}})),
            "a",
            Some(ValidationFailure::PoolLimits),
        ),
        (
            oversized().change("web-1", &do_not_disrupt()),
            "a",
            Some(ValidationFailure::NoCandidate),
        ),
    ];
    for (scene, pool, expected) in table {
        let planned = ExpectedReplacement::PlannedNodesIn(vec![pool.to_owned()]);
        let result = validate(&scene.cluster(), &executing(), &["n1".to_owned()], &planned);
        assert_eq!(
            result.map_err(|error| error.reason),
            expected.map_or(Ok(None), Err)
        );
    }
}

#[test]
fn reserved_node_is_neither_removed_nor_a_destination_and_uses_no_budget() {
    let tolerant = spec(json!({"tolerations": [{"operator": "Exists"}]}));
    let scene = with_nodes(pool(Scene::default()), &["1"; 3])
        .change("web-2", &tolerant)
        .change("web-3", &tolerant)
        .change("a", &budgets(&json!([execute_budget(), {"nodes": "1"}])));
    for can_steer in [true, false] {
        let reserving = |nodes: &[&str]| {
            let reserved_nodes = nodes.iter().copied().map(str::to_owned).collect();
            let others = OtherSteps {
                reserved_nodes,
                ..OtherSteps::default()
            };
            Request {
                can_steer,
                others,
                ..Request::default()
            }
            .next(&scene)
        };
        let step = reserving(&["n1"]).unwrap();
        assert!(step.nodes != ["n1"] && step.moves[0].to != "n1", "{step:?}");
        assert_eq!(reserving(&["n1", "n2"]), None);
    }
}

#[test]
fn pod_of_other_step_runs_on_its_destination_until_it_has_moved() {
    let moves = [("shop/web-1".to_owned(), ("n1".to_owned(), "n2".to_owned()))].into();
    let others = OtherSteps {
        moves,
        ..OtherSteps::default()
    };
    for (name, node, expected) in [
        ("web-1", "n1", "n2"),
        ("web-1", "n3", "n3"),
        ("web-2", "n1", "n1"),
    ] {
        let pod_on =
            |node: &str| object_of(&Scene::default().pod(name, node, "1", &json!({})).objects[0]);
        let mut pod = pod_on(node);
        others.apply(&mut pod);
        assert_eq!(pod, pod_on(expected));
    }
}

fn with_replacement(scene: Scene, name: &str) -> Scene {
    scene.node(
        name,
        "a",
        &labelled(&json!({belay_kube_rules::labels::REPLACEMENT: "true", INSTANCE_TYPE: "cheap"})),
    )
}

/// Creates a step that replaces `n1`, which runs `web-1`, with `r1`.
fn started(scene: Scene) -> Scene {
    let scene = pool(scene)
        .offer("cheap", 4, 0.04, &["a"])
        .node("n1", "a", &tainted());
    with_replacement(scene, "r1").pod("web-1", "n1", "2", &json!({}))
}

/// Validates the step that replaces the nodes `n1` and `n2` with `r1` and `r2`, as far as they exist.
fn placed(scene: &Scene, moves: &[(&str, &str)]) -> Result<Placement, InvalidCommand> {
    let existing = |names: [&str; 2]| -> Vec<String> {
        let exists = |name: &&str| {
            scene
                .objects
                .iter()
                .any(|object| object["metadata"]["name"] == *name)
        };
        names
            .into_iter()
            .filter(exists)
            .map(str::to_owned)
            .collect()
    };
    let (nodes, node_claims) = (existing(["n1", "n2"]), existing(["claim-r1", "claim-r2"]));
    let moves: Vec<(String, String)> = moves
        .iter()
        .map(|&(pod, to)| (format!("shop/{pod}"), to.to_owned()))
        .collect();
    let mut builder = scene.builder();
    for mut object in scene.objects.iter().map(object_of) {
        disregard_taint(&mut object, &nodes);
        builder.add_object(object);
    }
    let step = StartedStep {
        nodes: &nodes,
        node_claims: &node_claims,
        moves: &moves,
    };
    place(
        &builder.finish(now(), scene.options.clone()),
        &executing(),
        &step,
    )
}

/// Formats the result of [`placed`].
fn outcome(scene: &Scene, moves: &[(&str, &str)]) -> String {
    match placed(scene, moves) {
        Ok(Placement::Ready {
            moves,
            savings_per_hour,
        }) => {
            let moves: Vec<String> = moves
                .iter()
                .map(|(pod, node)| format!("{pod}>{node}"))
                .collect();
            format!("Ready: {} saves {savings_per_hour:.2?}", moves.join(" "))
        }
        Ok(Placement::Waiting(message)) => format!("Waiting: {message}"),
        Err(error) => format!("{:?}: {}", error.reason, error.message),
    }
}

/// Asserts the outcome both with and without a planned move.
#[track_caller]
fn assert_outcome(scene: &Scene, start: &str, detail: &str) {
    for moves in [&[("web-1", "claim-r1")][..], &[][..]] {
        let outcome = outcome(scene, moves);
        assert!(
            outcome.starts_with(start) && outcome.contains(detail),
            "{moves:?}: {outcome}"
        );
    }
}

#[test]
fn tight_packing_needs_the_planned_moves() {
    let scene = with_replacement(started(Scene::default()), "r2").node("n2", "a", &tainted());
    let pods = [
        ("n2", "1600m"),
        ("n1", "1200m"),
        ("n2", "1200m"),
        ("n2", "1200m"),
        ("n1", "800m"),
    ];
    let scene = pods
        .iter()
        .enumerate()
        .fold(scene, |scene, (index, (node, cpu))| {
            scene.pod(&format!("web-{}", index + 2), node, cpu, &json!({}))
        });
    let moves = [
        ("web-1", "claim-r1"),
        ("web-2", "claim-r2"),
        ("web-3", "claim-r1"),
        ("web-4", "r2"),
        ("web-5", "claim-r2"),
        ("gone-1", "claim-r1"),
        ("web-6", "deleted"),
    ];
    assert_eq!(
        outcome(&scene, &moves),
        "Ready: shop/web-1>r1 shop/web-2>r2 shop/web-3>r1 shop/web-4>r2 shop/web-5>r2 shop/web-6>r1 saves Some(0.12)"
    );
    assert_eq!(
        placed(&scene, &[]).unwrap_err().reason,
        ValidationFailure::NoPlace
    );
}

#[test]
fn pod_uses_its_planned_node_unless_the_node_is_full() {
    let scene = |cpu: &str| {
        let scene = started(Scene::default())
            .node("other", "a", &json!({}))
            .pod("db-1", "other", cpu, &json!({}));
        scene
            .change(
                "a",
                &json!({"spec": {"disruption": {"consolidateAfter": "1h"}}}),
            )
            .change("claim-other", &json!({"status": {"lastPodEventTime": NOW}}))
    };
    for (cpu, node) in [("1", "other"), ("3", "r1")] {
        let expected = format!("Ready: shop/web-1>{node} saves Some(0.06)");
        assert_eq!(outcome(&scene(cpu), &[("web-1", "other")]), expected);
    }
}

#[test]
fn step_without_replacement_needs_no_prices() {
    let scene = with_nodes(pool(Scene::default()), &["1"])
        .change("n1", &labelled(&json!({INSTANCE_TYPE: "unknown"})));
    let scene = scene
        .node("other", "a", &json!({}))
        .pod("db-1", "other", "1", &json!({}));
    assert_eq!(outcome(&scene, &[]), "Ready: shop/web-1>other saves None");
}

#[test]
fn unsuitable_replacement_invalidates_the_step() {
    let scene = || started(Scene::default());
    let drifted = json!({"status": {"conditions": [{"type": "Drifted", "status": "True"}]}});
    let unknown_type = labelled(&json!({INSTANCE_TYPE: "unknown"}));
    let table = [
        (scene(), "Ready", "shop/web-1>r1"),
        (
            scene().change("claim-r1", &drifted),
            "ReplacementChanged",
            "Drifted",
        ),
        (
            scene().change("r1", &unknown_type),
            "ReplacementChanged",
            "price of node r1",
        ),
        (
            scene().change("n1", &unknown_type),
            "ReplacementChanged",
            "price of node n1",
        ),
        (
            scene().change("web-1", &spec(json!({"nodeSelector": {"team": "x"}}))),
            "NoPlace: pod shop/web-1",
            "team",
        ),
        (
            scene().change("web-1", &do_not_disrupt()),
            "NoCandidate",
            "n1",
        ),
    ];
    for (scene, start, detail) in table {
        assert_outcome(&scene, start, detail);
    }
}

#[test]
fn reservation_that_fell_back_to_on_demand_saves_nothing() {
    let launched_as = |capacity_type: &str| {
        let mut scene = started(Scene::default());
        let mut reservation = scene.types[0].offerings[0].clone();
        reservation.requirements[1] = Requirement::one_of(CAPACITY_TYPE, ["reserved"]);
        reservation.price = Some(1e-8);
        scene.types[0].offerings.push(reservation);
        scene.change(
            "r1",
            &labelled(&json!({INSTANCE_TYPE: "m4", CAPACITY_TYPE: capacity_type})),
        )
    };
    assert_outcome(&launched_as("reserved"), "Ready", "saves Some(0.10)");
    let prices = "cost 0.1000 per hour, and the replacements cost 0.1000: r1 (m4, a, on-demand)";
    assert_outcome(&launched_as("on-demand"), "ReplacementChanged", prices);
}

#[test]
fn step_waits_for_csi_driver_of_replacement() {
    let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}});
    let scene = |limits: &[(&str, Option<i32>)]| {
        let scene = started(Scene::default())
            .with(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
                "spec": {"volumeName": "disk"}, "status": {"phase": "Bound"}}))
            .with(json!({"kind": "PersistentVolume", "metadata": {"name": "disk"},
                "spec": {"csi": {"driver": "disk.example.com"}}}))
            .change("web-1", &spec(json!({"volumes": [volume]})));
        limits.iter().fold(scene, |scene, (node, limit)| {
            scene.with(json!({"kind": "CSINode", "metadata": {"name": node},
                "spec": {"drivers": [{"name": "disk.example.com", "allocatable": {"count": limit}}]}}))
        })
    };
    let table = [
        (scene(&[]), "Ready", "r1"),
        (
            scene(&[("n1", None)]),
            "Waiting",
            "node r1 does not list the CSI driver disk.example.com",
        ),
        (scene(&[("n1", Some(25)), ("r1", None)]), "Ready", "r1"),
        (
            scene(&[("n1", Some(25)), ("r1", Some(0))]),
            "NoPlace",
            "shop/web-1",
        ),
    ];
    for (scene, start, detail) in table {
        assert_outcome(&scene, start, detail);
    }
}

#[test]
fn step_waits_for_resource_slices_of_replacement() {
    let gpu = || {
        started(Scene::with_classes())
            .gpus("n1", 1)
            .holding("web-1", "n1", "gpu-0")
    };
    let incomplete = spec(json!({"pool": {"resourceSliceCount": 2}}));
    let network_attached = started(Scene::with_classes().without(&["ResourceClaimTemplate"]))
        .claim_template("one", &[request("nic", 1)])
        .fabric(1)
        .holding("web-1", "fabric", "nic-0");
    let awaited = "gpu.example.com has not published the ResourceSlices of node r1";
    let table = [
        (gpu(), "Waiting", awaited),
        (
            gpu().gpus("r1", 1).change("r1-gpus", &incomplete),
            "Waiting",
            awaited,
        ),
        (gpu().gpus("r1", 1), "Ready", "r1"),
        (gpu().gpus("r1", 1).taken("r1", 1), "NoPlace", "shop/web-1"),
        (network_attached, "Ready", "r1"),
    ];
    for (scene, start, detail) in table {
        assert_outcome(&scene, start, detail);
    }
}
