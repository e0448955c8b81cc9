//! Invariants that hold for every cluster, even one with arbitrary values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::SignedDuration;
use proptest::collection::vec;
use proptest::prelude::*;

use super::super::testing::*;
use super::super::*;
use belay_holds::view::PodPhase;
use belay_testing::{after, runner};

const ZONES: [&str; 3] = ["a", "b", "c"];

/// A node's zone, age in minutes, and variant.
type AnyNode = (usize, i64, u8);

/// A pod's ReplicaSet, node, current value, state and priority.
type AnyPod = (usize, usize, CostOwner, u8, i32);

fn cost_owner() -> impl Strategy<Value = CostOwner> {
    let any_value = prop_oneof![-MAX_COST_MAGNITUDE..=0, any::<i32>()];
    prop_oneof![
        4 => Just(CostOwner::Absent),
        3 => any_value.clone().prop_map(CostOwner::Ours),
        1 => any_value.clone().prop_map(CostOwner::Stripped),
        1 => (0..100, any::<bool>()).prop_map(|(value, replaced)| CostOwner::Theirs { value, replaced }),
        1 => Just(CostOwner::GivenUp),
        1 => (-100..100).prop_map(CostOwner::Handover),
    ]
}

fn priority() -> impl Strategy<Value = i32> {
    let edge = view::LOWEST_PRIORITY;
    prop_oneof![6 => Just(0), 1 => edge - 40..edge + 40, 1 => -(1 << 25) - 5..-(1 << 25) + 5, 1 => any::<i32>()]
}

fn set_kind() -> impl Strategy<Value = (i32, Vec<Constraint>)> {
    let constraints = prop_oneof![
        3 => Just(vec![]),
        3 => (1..3).prop_map(|skew| vec![spread_constraint(ZONE, skew)]),
        1 => Just(vec![spread_constraint(ZONE, 1), spread_constraint(HOSTNAME, 2)]),
        1 => Just(vec![spread_constraint(HOSTNAME, 1)]),
        1 => Just(vec![Constraint { hard: false, ..spread_constraint(ZONE, 1) }]),
    ];
    (prop_oneof![9 => Just(20), 1 => Just(1)], constraints)
}

prop_compose! {
    fn world()(
        nodes in vec((0..3_usize, 0..30_i64, 0..16_u8), 1..14),
        sets in vec(set_kind(), 1..5),
        pods in vec((0..5_usize, 0..16_usize, cost_owner(), 0..8_u8, priority()), 0..60),
        max_nodes in 1..16_usize,
        span_zones: bool,
    ) -> World {
        build(&nodes, sets, &pods, max_nodes, span_zones)
    }
}

fn build(
    nodes: &[AnyNode],
    sets: Vec<(i32, Vec<Constraint>)>,
    pods: &[AnyPod],
    max_nodes: usize,
    span_zones: bool,
) -> World {
    let mut world = World::with_zones(&[]);
    world.options = Options {
        max_nodes,
        span_zones,
        ..Options::default()
    };
    for (index, (zone, minutes, variant)) in nodes.iter().enumerate() {
        let name = format!("n{index:02}");
        let mut facts = node(&name, ZONES[*zone]);
        facts.created = after(-60 * minutes);
        match variant {
            0 => facts.node.unschedulable = true,
            1 => facts.drifted = true,
            2 => facts.keep = Some(KeepReason::DoNotDisrupt),
            3 => facts.paused = true,
            4 => facts.topology = Arc::default(),
            _ => {}
        }
        world.nodes.insert(name.into(), facts);
    }
    for (index, (replicas, constraints)) in sets.into_iter().enumerate() {
        world.sets.push(SetView {
            constraints,
            ..set(&format!("s{index}"), replicas)
        });
    }
    for (set, node_index, cost_owner, state, priority) in pods {
        // A node index that is out of range means that the pod is unbound.
        let index = world.run(&format!("s{set}"), &format!("n{node_index:02}"));
        let pod = &mut world.pods[index];
        pod.cost_owner = *cost_owner;
        pod.priority = *priority;
        if *node_index >= nodes.len() {
            pod.node = None;
        }
        match state {
            0 => pod.readiness = Readiness::NotReady(Some(after(-10))),
            1 => pod.readiness = Readiness::NotReady(Some(after(-1000))),
            2 => pod.phase = PodPhase::Pending,
            3 => pod.blocked_since = Some(after(-1000)),
            4 => pod.terminating = true,
            _ => {}
        }
    }
    world
}

/// Returns a pod's contribution to Karpenter's cost of disrupting its node (`pkg/utils/disruption`, `EvictionCost`).
fn share(cost: i32, priority: i32) -> f64 {
    let share = 1.0 + f64::from(cost) / 2_f64.powi(27) + f64::from(priority) / 2_f64.powi(25);
    share.clamp(-10.0, 10.0).max(0.0)
}

/// Returns the nodes that Karpenter treats as empty with these costs (`pkg/controllers/disruption/types.go`, `IsEmpty`).
fn empty_to_karpenter(world: &World, cost: impl Fn(usize) -> i32) -> BTreeSet<&str> {
    let mut sums: BTreeMap<&str, f64> = world.nodes.keys().map(|name| (&**name, 1.0)).collect();
    for (at, pod) in world
        .pods
        .iter()
        .enumerate()
        .filter(|(_, pod)| pod.is_active())
    {
        if let Some(sum) = pod.node.as_deref().and_then(|node| sums.get_mut(node)) {
            *sum += share(cost(at), pod.priority);
        }
    }
    sums.into_iter()
        .filter(|(_, sum)| *sum <= 1.0)
        .map(|(node, _)| node)
        .collect()
}

/// Formats the decisions by pod name instead of by index.
fn by_name(world: &World) -> String {
    let result = world.dry_run();
    let name = |at: usize| &world.pods[at].name;
    let desired: BTreeMap<_, _> = result
        .desired
        .iter()
        .enumerate()
        .map(|(at, value)| (name(at), value))
        .collect();
    let writes: BTreeSet<_> = result.writes.iter().map(|at| name(*at)).collect();
    format!("{:?} {desired:?} {writes:?}", result.ranking)
}

fn pods_on(world: &World, node: &str) -> BTreeSet<String> {
    let on_node = world
        .pods
        .iter()
        .filter(|pod| pod.node.as_deref() == Some(node));
    on_node.map(|pod| pod.name.to_string()).collect()
}

/// Removes all spread constraints, so that a pod's value is its node's rank.
fn without_spread(mut world: World) -> World {
    world.options.span_zones = false;
    for set in &mut world.sets {
        set.constraints.clear();
        // No ReplicaSet is scaling down, which would prevent values from being removed.
        set.replicas = 100;
    }
    world
}

proptest! {
    #![proptest_config(runner(600))]

    #[test]
    fn values_are_bounded_and_never_make_a_node_look_empty(world in world()) {
        let result = world.dry_run();
        for (at, value) in result.desired.iter().enumerate().filter(|(at, _)| world.pods[*at].is_active()) {
            if let Some(value) = value {
                prop_assert!((-MAX_COST_MAGNITUDE..0).contains(value), "{value}");
                prop_assert!(world.pods[at].node.is_some());
            }
        }
        // Foreign values are present in both cases.
        let is_writable = |at: usize| world.pods[at].cost_owner.is_writable();
        let cost_without_belay = |at: usize| if is_writable(at) { 0 } else { world.pods[at].cost_owner.effective() };
        let cost_with_belay = |at: usize| result.desired[at].filter(|_| is_writable(at)).unwrap_or(cost_without_belay(at));
        prop_assert_eq!(empty_to_karpenter(&world, cost_with_belay), empty_to_karpenter(&world, cost_without_belay));
    }

    #[test]
    fn input_order_does_not_affect_result(
        world in world(),
        keys in vec(any::<u32>(), 70),
    ) {
        let mut shuffled = world.clone();
        let mut pods: Vec<_> = keys.iter().zip(shuffled.pods).collect();
        pods.sort_by_key(|(key, _)| **key);
        shuffled.pods = pods.into_iter().map(|(_, pod)| pod).collect();
        shuffled.sets.reverse();
        prop_assert_eq!(by_name(&world), by_name(&shuffled));
    }

    #[test]
    fn converged_cluster_needs_no_writes(world in world(), hours in 0..3_i64) {
        let mut world = world.converged();
        prop_assert_eq!(world.pass(), BTreeSet::new());
        // New objects settle once. After that, time changes nothing.
        world.now += SignedDuration::from_hours(1);
        world.pass();
        prop_assert_eq!(world.pass(), BTreeSet::new());
        world.now += SignedDuration::from_hours(hours);
        prop_assert_eq!(world.pass(), BTreeSet::new());
    }

    #[test]
    fn protecting_a_node_rewrites_only_its_pods(world in world(), which in 0..14_usize) {
        let mut world = without_spread(world).converged();
        // A freed slot could be given to another node if more than a fifth of the slots were already free.
        world.options.max_nodes = 50;
        world.pass();
        let ranked: Vec<String> = world.order().into_iter().map(str::to_owned).collect();
        prop_assume!(!ranked.is_empty());
        let node = &ranked[which % ranked.len()];
        let has_belay_value = |pod: &CostPod| {
            pod.node.as_deref() == Some(node) && matches!(pod.cost_owner, CostOwner::Ours(_)) && pod.is_active()
        };
        let pods_on_node: BTreeSet<_> = world.pods.iter().filter(|pod| has_belay_value(pod)).map(|pod| pod.name.to_string()).collect();
        world.node(node).keep = Some(KeepReason::DoNotDisrupt);
        let written = world.pass();
        // Arbitrary values can exhaust an end of the range.
        if world.last.as_ref().is_some_and(|last| last.renumbered == 0) {
            prop_assert_eq!(written, pods_on_node);
        }
    }

    #[test]
    fn adding_a_node_rewrites_only_its_pods(
        world in world(),
        zone in 0..3_usize,
        pods in 0..6_usize,
        old: bool,
    ) {
        let mut world = world.converged();
        let created = after(if old { -10_000 } else { 0 });
        world.nodes.insert("m".into(), NodeFacts { created, ..node("m", ZONES[zone]) });
        let plain_set = world.sets.iter().position(|set| set.constraints.is_empty());
        if let (Some(at), false) = (plain_set, world.options.span_zones) {
            for _ in 0..pods {
                world.run(&format!("s{at}"), "m");
            }
        }
        let all_slots_taken = world.order().len() == world.options.max_nodes;
        let written = world.pass();
        let last = world.last.as_ref().unwrap();
        // If all slots are taken and the new node is clearly emptier than the fullest, the fullest loses its slot.
        let displaces_a_node = all_slots_taken && last.rank_of("m").is_some();
        if !displaces_a_node && last.renumbered == 0 {
            prop_assert!(written.is_subset(&pods_on(&world, "m")), "{written:?}");
        }
    }

    #[test]
    fn pod_count_change_moves_at_most_one_node(
        world in world(),
        which in 0..14_usize,
        added_pods in 1..30_usize,
    ) {
        let mut world = without_spread(world);
        world.options.max_nodes = 50;
        let mut world = world.converged();
        let before = world.last.clone().unwrap();
        let ranked: Vec<String> = world.order().into_iter().map(str::to_owned).collect();
        prop_assume!(!ranked.is_empty());
        let node = &ranked[which % ranked.len()];
        for _ in 0..added_pods {
            let at = world.run("s0", node);
            world.pods[at].cost_owner = before.rank_of(node).map_or(CostOwner::Absent, CostOwner::Ours);
        }
        world.pass();
        let after = world.last.as_ref().unwrap();
        // The rank of a node without any of Belay's values affects nothing.
        let has_belay_value = |node: &&str| {
            let on_node = world.pods.iter().filter(|pod| pod.node.as_deref() == Some(*node) && pod.is_active());
            on_node.map(|pod| pod.cost_owner.written()).any(|written| written.is_some())
        };
        let changed: Vec<_> = after.changed_since(&before).into_iter().filter(has_belay_value).collect();
        prop_assert!(after.renumbered > 0 || changed.len() <= 1, "{changed:?}");
        let pods = |node: &str| match after.verdict(node) {
            Some(Verdict::Ranked(ranked)) => ranked.pods,
            _ => 0,
        };
        for other in changed {
            prop_assert!(pods(other) <= pods(node));
        }
    }

    #[test]
    fn scale_down_keeps_constraints_if_all_pods_are_managed(world in world()) {
        let mut world = world;
        for pod in &mut world.pods {
            pod.priority = 0;
            pod.cost_owner = match pod.cost_owner {
                CostOwner::Theirs { .. } | CostOwner::GivenUp | CostOwner::Handover(_) => CostOwner::Absent,
                other => other,
            };
        }
        for node in world.nodes.values_mut() {
            node.paused = false;
        }
        let world = world.converged();
        for set in &world.sets {
            for constraint in set.constraints.iter().filter(|constraint| set.replicas > 1 && constraint.hard) {
                check_spread(&world, &set.name, constraint)?;
            }
        }
    }

    #[test]
    fn nodes_in_a_domain_empty_in_rank_order(
        world in world(),
        binds in vec((0..5_usize, 0..14_usize), 0..8),
    ) {
        let mut world = world.converged();
        for (set, node_index) in binds {
            let (set, node) = (format!("s{}", set % world.sets.len()), format!("n{:02}", node_index % world.nodes.len()));
            world.bind(&set, &node);
            world.pass();
        }
        world.ready();
        world.now += SignedDuration::from_hours(1);
        let world = world.converged();
        let ranking = world.dry_run().ranking;
        for set in &world.sets {
            let [constraint] = &set.constraints[..] else { continue };
            let mut last: BTreeMap<&str, (i32, &str)> = BTreeMap::new();
            for at in world.removal(&set.name) {
                let pod = &world.pods[at];
                let (CostOwner::Ours(_), true, Some(node)) = (pod.cost_owner, pod.is_serving(), pod.node.as_deref()) else {
                    continue;
                };
                let Some(domain) = world.nodes.get(node).and_then(|facts| facts.topology.get(&*constraint.key)) else {
                    continue;
                };
                // Unranked nodes are last, in any order.
                let rank = ranking.rank_of(node).unwrap_or(0);
                if let Some((previous_rank, previous_node)) = last.insert(domain, (rank, node)) {
                    prop_assert!(previous_rank <= rank, "{previous_node} and {node}");
                }
            }
        }
    }

    #[test]
    fn value_set_at_bind_is_final(world in world(), binds in vec((0..5_usize, 0..14_usize), 1..8)) {
        let mut world = world.converged();
        for (set, node_index) in binds {
            let set = format!("s{}", set % world.sets.len());
            let node = format!("n{:02}", node_index % world.nodes.len());
            let order = world.dry_run().ranking;
            let at = world.bind(&set, &node);
            let name = world.pods[at].name.to_string();
            let written = world.pass();
            if !world.last.as_ref().unwrap().same_order(&order) {
                continue;
            }
            prop_assert!(!written.contains(&name), "{name} on {node}: {written:?}");
            let has_constraints = |known: &SetView| *known.name == *set && !known.constraints.is_empty();
            let spread = world.options.span_zones || world.sets.iter().any(has_constraints);
            prop_assert!(spread || written.is_empty(), "{written:?}");
        }
    }
}

/// Checks that after every deletion ordered by Belay's values, the skew is at most its initial value or `maxSkew`. Each
/// starting pod can add one, and pods that have been unready for long are deleted first.
fn check_spread(world: &World, set: &str, constraint: &Constraint) -> Result<(), TestCaseError> {
    let is_ignored = |at: &usize| {
        world.options.is_down(&world.pods[*at], world.now) || world.pods[*at].node.is_none()
    };
    let mut order = world.removal(set);
    order.retain(|at| !is_ignored(at));
    let starting = order
        .iter()
        .filter(|at| !world.pods[**at].is_serving())
        .count();
    let mut world = world.clone();
    for at in 0..world.pods.len() {
        if !order.contains(&at) {
            world.pods[at].set = None;
        }
    }
    let is_ordered_by_value = |at: &usize| {
        matches!(world.pods[*at].cost_owner, CostOwner::Ours(_)) || !world.pods[*at].is_serving()
    };
    let ordered_count = order
        .iter()
        .take_while(|at| is_ordered_by_value(at))
        .count();
    let skews = world.skews(set, &constraint.key, &order[..ordered_count]);
    let limit = skews[0].max(constraint.max_skew as usize) + starting;
    prop_assert!(
        skews.iter().all(|skew| *skew <= limit),
        "{skews:?} with {constraint:?}, {starting} starting"
    );
    Ok(())
}
