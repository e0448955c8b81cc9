//! Which nodes are ranked, and in which order.

use jiff::SignedDuration;

use super::super::testing::*;
use super::super::*;
use belay_testing::after;

/// Creates `web` with the given number of pods on each node of one zone.
fn cluster(pods: &[usize]) -> World {
    let nodes: Vec<_> = (1..=pods.len()).map(|at| format!("a{at}")).collect();
    let pods: Vec<_> = nodes
        .iter()
        .map(String::as_str)
        .zip(pods.iter().copied())
        .collect();
    World::with_zones(&[("a", pods.len())]).with(set("web", 10_000), &pods)
}

fn protection(world: &World, node: &str) -> Option<Protection> {
    match world.dry_run().ranking.verdict(node)? {
        Verdict::Protected(protection) => Some(protection.clone()),
        _ => None,
    }
}

#[test]
fn nodes_rank_by_pod_count_then_name() {
    let world = cluster(&[9, 3, 5, 3]).settled();
    assert_eq!(world.order(), ["a2", "a4", "a3", "a1"]);
}

#[test]
fn draining_nodes_rank_before_drifted_nodes() {
    let mut world = cluster(&[1, 9, 9, 9, 9]);
    world.node("a2").node.unschedulable = true;
    world.node("a3").node.taints = vec!["ToBeDeletedByClusterAutoscaler".into()];
    world.node("a4").drifted = true;
    world.node("a5").leaving = true;
    assert_eq!(world.settled().order(), ["a2", "a3", "a5", "a4", "a1"]);
}

#[test]
fn protected_node_is_never_ranked() {
    type Mutation = fn(&mut World);
    let protected_by = |keep| Protection::Node(keep);
    let table: [(&str, Mutation, Protection); 9] = [
        (
            "the node has do-not-disrupt",
            |world| world.node("a1").keep = Some(KeepReason::DoNotDisrupt),
            protected_by(KeepReason::DoNotDisrupt),
        ),
        (
            "the node has do-not-disrupt and is cordoned",
            |world| {
                world.node("a1").keep = Some(KeepReason::DoNotDisrupt);
                world.node("a1").node.unschedulable = true;
            },
            protected_by(KeepReason::DoNotDisrupt),
        ),
        (
            "the node has scale-down-disabled",
            |world| world.node("a1").keep = Some(KeepReason::ScaleDownDisabled),
            protected_by(KeepReason::ScaleDownDisabled),
        ),
        (
            "the NodePool never consolidates",
            |world| world.node("a1").keep = Some(KeepReason::ConsolidationOff),
            protected_by(KeepReason::ConsolidationOff),
        ),
        (
            "the node is in an unlisted pool",
            |world| {
                world.options.pools = Some(["spot".into()].into());
                world.node("a1").pool = Some("metal".into());
            },
            Protection::OtherPool,
        ),
        (
            "the node has no pool",
            |world| world.options.pools = Some(["spot".into()].into()),
            Protection::OtherPool,
        ),
        (
            "Belay is paused on the node",
            |world| world.node("a1").paused = true,
            Protection::StoodDown,
        ),
        (
            "a pod has do-not-disrupt",
            |world| world.pods[0].hold = Some(PodHold::DoNotDisrupt),
            Protection::Pod {
                pod: "shop/web-001".into(),
                hold: PodHold::DoNotDisrupt,
            },
        ),
        (
            "a PodDisruptionBudget blocks a pod",
            |world| world.pods[0].blocked_since = Some(after(-1)),
            Protection::Budget {
                pod: "shop/web-001".into(),
            },
        ),
    ];
    for (name, mutate, expected) in table {
        let mut world = cluster(&[2, 2]);
        mutate(&mut world);
        assert_eq!(protection(&world, "a1"), Some(expected), "{name}");
        assert!(
            world.dry_run().desired[..2].iter().all(Option::is_none),
            "{name}"
        );
    }
}

#[test]
fn consolidation_off_does_not_protect_node_being_removed() {
    for mutate in [
        |node: &mut NodeFacts| node.drifted = true,
        |node: &mut NodeFacts| node.node.unschedulable = true,
    ] {
        let mut world = cluster(&[2, 2]);
        world.node("a1").keep = Some(KeepReason::ConsolidationOff);
        mutate(world.node("a1"));
        assert_eq!(protection(&world, "a1"), None);
    }
}

#[test]
fn briefly_exhausted_budget_keeps_rank() {
    let mut world = cluster(&[2, 2]).settled();
    world.pods[0].blocked_since = Some(world.now);
    assert_eq!(world.pass().len(), 0);
    world.now = after(299);
    assert_eq!(world.pass().len(), 0);
    world.now = after(300);
    assert_eq!(
        world.pass().len(),
        2,
        "the rank is removed after five minutes"
    );
    // An unranked node gets no rank while a budget is exhausted, so that a restart changes nothing.
    world.pods[0].blocked_since = Some(world.now);
    assert_eq!(world.pass().len(), 0);
    world.pods[0].blocked_since = None;
    assert_eq!(world.pass().len(), 2);
}

#[test]
fn immovable_and_terminating_pods_are_not_counted() {
    let mut world = cluster(&[4, 2]);
    for at in 0..3 {
        world.pods[at].movable = false;
    }
    assert_eq!(world.clone().settled().order(), ["a1", "a2"]);
    world.pods[0].movable = true;
    world.pods[0].terminating = true;
    assert_eq!(world.clone().settled().order(), ["a1", "a2"]);
    for at in 0..3 {
        world.pods[at] = CostPod {
            movable: true,
            terminating: false,
            ..world.pods[at].clone()
        };
    }
    assert_eq!(world.settled().order(), ["a2", "a1"]);
}

#[test]
fn node_keeps_position_until_clearly_fuller() {
    let mut world = cluster(&[8, 8, 8]).settled();
    let ranks: Vec<_> = ["a1", "a2", "a3"]
        .map(|node| world.last.as_ref().unwrap().rank_of(node))
        .into();
    for _ in 0..4 {
        world.bind("web", "a1");
        assert_eq!(world.pass().len(), 0);
    }
    assert_eq!(
        world.order(),
        ["a1", "a2", "a3"],
        "12 and 8 are not clearly different"
    );
    world.bind("web", "a1");
    let written = world.pass();
    assert_eq!(world.order(), ["a2", "a3", "a1"]);
    assert_eq!(
        written.len(),
        13,
        "only the pods on the node that moved should be written"
    );
    let last = world.last.as_ref().unwrap();
    assert_eq!(
        [last.rank_of("a2"), last.rank_of("a3")],
        [ranks[1], ranks[2]]
    );
    // The node does not move back as soon as pod counts drop.
    world.ready();
    world.remove("web", 8);
    world.pass();
    assert_eq!(world.placement("web"), [("a1", 13), ("a3", 8)].into());
    assert_eq!(world.order(), ["a2", "a3", "a1"]);
}

#[test]
fn misordered_node_with_fewer_pods_moves() {
    let mut world = cluster(&[2, 3]).settled();
    for _ in 0..9 {
        world.bind("web", "a1");
    }
    assert_eq!(world.pass().len(), 3);
    assert_eq!(world.order(), ["a2", "a1"]);
}

#[test]
fn new_node_ranks_last_until_settled() {
    let mut world = cluster(&[8, 9, 9]).settled();
    world.nodes.insert(
        "a0".into(),
        NodeFacts {
            created: world.now,
            ..node("a0", "a")
        },
    );
    assert_eq!(world.pass().len(), 0);
    assert_eq!(world.order(), ["a1", "a2", "a3", "a0"]);
    for _ in 0..3 {
        world.bind("web", "a0");
        assert_eq!(world.pass().len(), 0, "pods get their value at bind time");
    }
    world.now += SignedDuration::from_secs(300);
    assert_eq!(world.pass().len(), 3);
    assert_eq!(world.order(), ["a0", "a1", "a2", "a3"]);
}

#[test]
fn new_node_that_fills_needs_no_writes_after_binding() {
    let mut world = cluster(&[8, 9, 9]).settled();
    world.nodes.insert(
        "a0".into(),
        NodeFacts {
            created: world.now,
            ..node("a0", "a")
        },
    );
    for _ in 0..9 {
        world.bind("web", "a0");
        assert_eq!(world.pass().len(), 0);
    }
    world.now += SignedDuration::from_secs(3600);
    assert_eq!(world.pass().len(), 0);
}

#[test]
fn emptiest_nodes_are_ranked_up_to_max_nodes() {
    let mut world = cluster(&[5, 4, 3, 2, 1]);
    world.options.max_nodes = 3;
    assert_eq!(world.clone().settled().order(), ["a5", "a4", "a3"]);
    world.node("a1").node.unschedulable = true;
    assert_eq!(world.settled().order(), ["a1", "a5", "a4"]);
}

#[test]
fn empty_nodes_take_only_free_slots() {
    let mut world = cluster(&[0, 4, 3, 0, 0]);
    world.options.max_nodes = 3;
    assert_eq!(world.clone().settled().order(), ["a1", "a3", "a2"]);
    world.options.max_nodes = 1;
    assert_eq!(world.settled().order(), ["a3"]);
}

#[test]
fn protecting_a_ranked_node_rewrites_only_its_pods() {
    let mut world = cluster(&[30; 100]).settled();
    assert_eq!(world.order().len(), 50);
    assert_eq!(world.pass().len(), 0);
    let chosen = world.order()[7].to_owned();
    let pods_on_node: std::collections::BTreeSet<_> = world
        .pods
        .iter()
        .filter(|pod| pod.node.as_deref() == Some(&chosen))
        .map(|pod| pod.name.to_string())
        .collect();
    world.node(&chosen).keep = Some(KeepReason::DoNotDisrupt);
    assert_eq!(world.pass(), pods_on_node);
    assert_eq!(world.values("web", &chosen), [0; 0]);
    world.node(&chosen).keep = None;
    assert_eq!(
        world.pass().len(),
        0,
        "the slot stays free, and the node does not regain it immediately"
    );
}

#[test]
fn slots_refill_at_a_fifth_free_or_for_clearly_emptier_node() {
    let mut world = cluster(&[30; 100]).settled();
    let chosen: Vec<String> = world.order().into_iter().map(str::to_owned).collect();
    for (count, node) in chosen.iter().enumerate().take(11) {
        assert_eq!(world.order().len(), 50 - count);
        world.node(node).keep = Some(KeepReason::DoNotDisrupt);
        world.pass();
    }
    assert_eq!(
        world.order().len(),
        50,
        "the slots should refill once more than a fifth are free"
    );
    world.node(&chosen[20]).keep = Some(KeepReason::DoNotDisrupt);
    world.pass();
    let mut world = world.with(set("small", 9), &[]);
    world.nodes.insert("b1".into(), node("b1", "b"));
    world.run("small", "b1");
    assert_eq!(world.pass().len(), 1);
    assert_eq!(world.order()[0], "b1");
}

#[test]
fn ranks_are_recovered_from_pod_values() {
    let mut world = cluster(&[9, 3, 5, 3, 30, 12, 12, 12]).settled();
    for _ in 0..2 {
        world.bind("web", "a2");
    }
    world.pass();
    let before = world.last.take().unwrap();
    assert_eq!(before.renumbered, 0);
    assert_eq!(world.pass().len(), 0);
    assert_eq!(
        world.last,
        Some(before),
        "the ranks are read from the pods alone"
    );
}

#[test]
fn partly_written_rank_is_completed() {
    let mut world = cluster(&[8, 8, 8]).settled();
    for _ in 0..9 {
        world.run("web", "a1");
    }
    let result = world.dry_run();
    assert_eq!(
        result.writes.len(),
        17,
        "all pods on a1 should get a new rank"
    );
    let rank = result.ranking.rank_of("a1");
    for (done, at) in result.writes.iter().enumerate() {
        let again = world.dry_run();
        assert_eq!(
            (again.writes.len(), again.ranking.rank_of("a1")),
            (17 - done, rank),
            "{done}"
        );
        world.pods[*at].cost_owner = CostOwner::Ours(result.desired[*at].unwrap());
    }
    assert_eq!(world.pass().len(), 0);
}

#[test]
fn duplicate_rank_is_changed_on_node_with_fewer_values() {
    let mut world = cluster(&[3, 2, 4]).settled();
    let rank = world.last.as_ref().unwrap().rank_of("a1").unwrap();
    for at in 3..5 {
        world.pods[at].cost_owner = CostOwner::Ours(rank);
    }
    assert_eq!(
        world.pass(),
        ["web-004".to_owned(), "web-005".to_owned()].into()
    );
    assert_eq!(world.pass().len(), 0);
}

#[test]
fn changed_since_lists_changed_nodes() {
    let mut world = cluster(&[3, 3, 3]).settled();
    let before = world.last.clone().unwrap();
    assert_eq!(before.neighbors("a2"), (Some("a1"), Some("a3")));
    world.node("a2").keep = Some(KeepReason::DoNotDisrupt);
    world.nodes.insert("a4".into(), node("a4", "a"));
    world.pass();
    let after = world.last.as_ref().unwrap();
    assert_eq!(after.changed_since(&before), ["a2", "a4"]);
    assert!(!after.same_order(&before));
    assert_eq!(after.changed_since(after), [""; 0]);
}

#[test]
fn unranked_node_changes_only_on_pause_or_resume() {
    let mut world = cluster(&[3, 3]);
    world.options.max_nodes = 1;
    let mut world = world.settled();
    assert!(matches!(
        world.last.as_ref().unwrap().verdict("a2"),
        Some(Verdict::Waiting { .. })
    ));
    let mut changed_by = |mutate: fn(&mut NodeFacts)| {
        let before = world.last.clone().unwrap();
        mutate(world.node("a2"));
        world.pass();
        world.last.as_ref().unwrap().changed_since(&before).len()
    };
    assert_eq!(
        changed_by(|node| node.keep = Some(KeepReason::DoNotDisrupt)),
        0,
        "the pods' values are unaffected"
    );
    assert_eq!(changed_by(|node| node.keep = None), 0);
    assert_eq!(changed_by(|node| node.paused = true), 1);
    assert_eq!(changed_by(|node| node.paused = false), 1);
}
