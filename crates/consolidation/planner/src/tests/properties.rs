//! Properties that hold for any cluster.

use belay_plan::{Coverage, Plan, PlanOptions};
use belay_scheduler::scheduler::{Destinations, Search, Simulator};
use belay_scheduler::testing::Scene;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::nodes;
use crate::blockers::candidates;
use crate::command::Command;
use crate::context::PlanContext;
use crate::testing::{PlanScene as _, runner};

/// Returns one of several scheduling constraints for a pod.
fn scheduling_constraint(number: u8, name: &str) -> Value {
    let selector = json!({"matchLabels": {"app": name.split('-').next()}});
    let term = |key: &str| json!({"topologyKey": key, "labelSelector": selector});
    let spread = |key: &str, when: &str| {
        json!({"spec": {"topologySpreadConstraints":
            [{"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": when, "labelSelector": selector}]}})
    };
    match number {
        0 => spread("topology.kubernetes.io/zone", "DoNotSchedule"),
        1 => spread("kubernetes.io/hostname", "ScheduleAnyway"),
        2 => json!({"spec": {"affinity": {"podAntiAffinity":
            {"requiredDuringSchedulingIgnoredDuringExecution": [term("kubernetes.io/hostname")]}}}}),
        3 => json!({"spec": {"affinity": {"podAffinity":
            {"requiredDuringSchedulingIgnoredDuringExecution": [term("topology.kubernetes.io/zone")]}}}}),
        4 => json!({"spec": {"nodeSelector": {"topology.kubernetes.io/zone": "a"}}}),
        _ => json!({}),
    }
}

prop_compose! {
    /// Generates up to ten nodes in up to three pools, with up to four pods each.
    fn scene()(
        pods in prop::collection::vec(prop::collection::vec((1_u32..20, 0_u8..12, 0_u8..4), 0..5), 1..11),
        pools in 1_usize..4,
        budget in 1_u32..9,
        prices in prop::collection::vec(1_u32..6, 10),
    ) -> Scene {
        let mut scene = Scene::default().offer("m2", 2, 0.06, &["a", "b"]).offer("m4", 4, 0.1, &["a", "b"]);
        for pool in 0..pools {
            scene = scene.pool(&format!("p{pool}"), &json!({"spec": {"disruption": {"budgets": [{"nodes": budget.to_string()}]}}}));
        }
        for (number, pods) in pods.iter().enumerate() {
            let name = format!("n{number}");
            let zone = if number % 2 == 0 { "a" } else { "b" };
            let price = format!("0.{}", prices[number]);
            scene.types.push(belay_objects::InstanceType { name: format!("t{number}"), ..scene.types[0].clone() });
            for offering in &mut scene.types.last_mut().unwrap().offerings {
                offering.price = price.parse().ok();
            }
            let labels = json!({"topology.kubernetes.io/zone": zone, "node.kubernetes.io/instance-type": format!("t{number}")});
            scene = scene.node(&name, &format!("p{}", number % pools), &json!({"metadata": {"labels": labels}}));
            for (index, (size, constraint, app)) in pods.iter().enumerate() {
                let pod = format!("w{app}-{number}-{index}");
                scene = scene.pod(&pod, &name, &format!("{}m", size * 100), &scheduling_constraint(*constraint, &pod));
            }
        }
        scene
    }
}

fn savings(plan: &Plan) -> f64 {
    plan.command
        .as_ref()
        .and_then(|command| command.savings_per_hour)
        .map_or(0.0, belay_plan::HourlyPrice::as_f64)
}

/// Returns the nodes of the best set, found by brute force.
fn best_of_all(scene: &Scene) -> Vec<String> {
    let cluster = scene.cluster();
    let options = PlanOptions::default();
    let all_candidates = candidates::find(&cluster, &options);
    let context = PlanContext::new(&cluster, &options, &all_candidates.eligible);
    let mut simulator = Simulator::new(&cluster);
    let sets = (1_u32..1 << all_candidates.eligible.len())
        .map(|bits| (0..all_candidates.eligible.len()).filter(move |one| bits & (1 << one) != 0));
    let sets = sets
        .map(Iterator::collect::<Vec<_>>)
        .filter(|set| context.budgets.remaining().take_all(&context, set));
    let commands = sets.filter_map(|set| Command::simulate(&context, &mut simulator, &set).ok());
    let best = commands.min_by(|one, other| one.compare(other, &context));
    best.iter()
        .flat_map(|best| context.names(&best.set))
        .map(str::to_owned)
        .collect()
}

proptest! {
    #![proptest_config(runner(64))]

    #[test]
    fn input_order_does_not_change_plan(scene in scene(), seed in any::<u64>()) {
        let plan_json = |scene: &Scene| serde_json::to_string(&scene.plan(&PlanOptions::default())).unwrap();
        prop_assert_eq!(plan_json(&scene), plan_json(&scene.shuffled(seed)));
    }

    #[test]
    fn finished_search_matches_brute_force(scene in scene()) {
        let plan = scene.plan(&PlanOptions::default());
        prop_assert_eq!(nodes(&plan), best_of_all(&scene), "{:?}", plan);
    }

    #[test]
    fn pool_lane_removes_only_nodes_of_that_pool(scene in scene()) {
        let plan = scene.plan(&PlanOptions { coverage: Coverage::NodePoolAz, ..PlanOptions::default() });
        for command in plan.command.iter().chain(&plan.further) {
            prop_assert_eq!(&command.node_pools, &[command.lane.split('/').nth(1).unwrap()]);
        }
    }

    #[test]
    fn full_search_is_never_worse_than_prefix_search(scene in scene()) {
        for coverage in [Coverage::Cluster, Coverage::NodePool, Coverage::Hybrid] {
            let plan_with = |search| scene.plan(&PlanOptions { coverage, search, ..PlanOptions::default() });
            let (full, prefixes) = (plan_with(Search::Full), plan_with(Search::Prefixes));
            prop_assert!(savings(&full) >= savings(&prefixes) - 0.0001, "{:?} {:?}", full, prefixes);
        }
    }

    #[test]
    fn every_evicted_pod_moves_to_a_remaining_node(scene in scene()) {
        for destinations in [Destinations::Cluster, Destinations::NodePool] {
            let plan = scene.plan(&PlanOptions { destinations, ..PlanOptions::default() });
            let removed = nodes(&plan);
            for command in plan.command.iter().chain(&plan.further) {
                for pod_move in &command.moves {
                    prop_assert!(command.nodes.contains(&pod_move.from) && !command.nodes.contains(&pod_move.to), "{:?}", command);
                }
                let pods = scene.objects.iter().filter(|object| object["kind"] == "Pod");
                let moved = pods.filter(|pod| command.nodes.iter().any(|node| pod["spec"]["nodeName"] == **node));
                prop_assert_eq!(moved.count(), command.moves.len());
            }
            for further in &plan.further {
                prop_assert!(further.moves.iter().all(|one| !removed.contains(&&*one.to)), "{:?}", further);
                prop_assert!(further.nodes.iter().all(|node| !removed.contains(&&**node)), "{:?}", further);
            }
        }
    }
}
