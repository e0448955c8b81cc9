//! Which values pods get.

use super::super::testing::*;
use super::super::*;
use belay_holds::view::PodPhase;
use belay_testing::after;

fn spread(name: &str, replicas: i32) -> SetView {
    SetView {
        constraints: vec![spread_constraint(ZONE, 1)],
        ..set(name, replicas)
    }
}

/// Returns the node of each pod, in the order in which a scale-down deletes the pods.
fn nodes_in_deletion_order(world: &World, set: &str) -> Vec<String> {
    let order = world.removal(set).into_iter();
    order
        .map(|at| world.pods[at].node.as_deref().unwrap_or("").to_owned())
        .collect()
}

#[test]
fn a_scale_down_empties_one_node_after_the_other() {
    let mut world = World::with_zones(&[("a", 3)])
        .with(set("web", 9), &[("a1", 3), ("a2", 3), ("a3", 3)])
        .settled();
    world.remove("web", 3);
    assert_eq!(world.placement("web"), [("a2", 3), ("a3", 3)].into());
    assert_eq!(world.pass().len(), 0);
    world.bind("web", "a1");
    world.ready();
    assert_eq!(world.pass().len(), 0);
    world.remove("web", 2);
    assert_eq!(world.placement("web"), [("a2", 2), ("a3", 3)].into());
}

#[test]
fn every_pod_on_a_node_has_its_rank() {
    let world = World::with_zones(&[("a", 2)])
        .with(set("web", 4), &[("a1", 1), ("a2", 2)])
        .settled();
    let rank = |node| world.last.as_ref().unwrap().rank_of(node).unwrap();
    assert_eq!(world.values("web", "a1"), [rank("a1")]);
    assert_eq!(world.values("web", "a2"), [rank("a2"); 2]);
}

#[test]
fn skipped_set_gets_no_values() {
    type Mutation = fn(&mut World);
    let table: [(&str, Mutation, Option<Withheld>); 4] = [
        ("no reason to skip", |_| {}, None),
        (
            "the ReplicaSet is paused",
            |world| world.sets[0].paused = true,
            Some(Withheld::StoodDown),
        ),
        (
            "a negative foreign value",
            |world| {
                world.pods[1].cost_owner = CostOwner::Theirs {
                    value: -1,
                    replaced: false,
                }
            },
            Some(Withheld::Steered {
                pod: "web-002".into(),
            }),
        ),
        (
            "a positive foreign value",
            |world| {
                world.pods[1].cost_owner = CostOwner::Theirs {
                    value: 5,
                    replaced: false,
                }
            },
            None,
        ),
    ];
    for (name, mutate, expected) in table {
        let mut world = World::with_zones(&[("a", 2)]).with(set("web", 4), &[("a1", 2), ("a2", 2)]);
        mutate(&mut world);
        let pods: Vec<&CostPod> = world.pods.iter().collect();
        assert_eq!(withheld(&world.sets[0], &pods), expected, "{name}");
        let result = world.dry_run();
        assert_eq!(
            result.desired.iter().all(Option::is_none),
            expected.is_some(),
            "{name}"
        );
        assert_eq!(result.desired[3].is_none(), expected.is_some(), "{name}");
    }
}

#[test]
fn a_set_of_one_pod_or_none_gets_no_values() {
    for (replicas, pods, expected) in [
        (0, 0, true),
        (0, 1, true),
        (1, 1, true),
        (2, 1, false),
        (1, 2, false),
    ] {
        let mut world = World::with_zones(&[("a", 1)]).with(set("web", replicas), &[("a1", pods)]);
        // Terminating pods are not counted.
        let terminating_pod = world.run("web", "a1");
        world.pods[terminating_pod].terminating = true;
        let all_pods: Vec<&CostPod> = world.pods.iter().collect();
        let reason = withheld(&world.sets[0], &all_pods);
        assert_eq!(
            reason,
            expected.then_some(Withheld::SinglePod),
            "{replicas}, {pods}"
        );
        assert_eq!(
            world.dry_run().writes.is_empty(),
            replicas < 2,
            "{replicas}, {pods}"
        );
    }
}

#[test]
fn values_are_removed_only_after_scale_down_finishes() {
    for (replicas, written) in [(0, 0), (1, 1), (2, 2), (3, 3)] {
        let mut world = World::with_zones(&[("a", 2)])
            .with(set("web", 6), &[("a1", 3), ("a2", 3)])
            .settled();
        world.sets[0].replicas = replicas;
        // Removing values because the node lost its rank also waits.
        for node in ["a1", "a2"] {
            world.node(node).keep = Some(KeepReason::DoNotDisrupt);
        }
        for remaining in (replicas + 1..=6).rev() {
            assert_eq!(world.members("web").len() as i32, remaining);
            assert_eq!(world.pass().len(), 0, "{remaining} of {replicas}");
            world.remove("web", 1);
        }
        assert_eq!(world.pass().len(), written, "{replicas}");
        assert!(
            world
                .pods
                .iter()
                .all(|pod| pod.cost_owner == CostOwner::Absent)
        );
    }
}

#[test]
fn scale_down_still_updates_values_and_removes_unsafe_ones() {
    let mut world = World::with_zones(&[("a", 2)])
        .with(set("web", 8), &[("a1", 5), ("a2", 3)])
        .settled();
    world.sets[0].replicas = 2;
    world.pods[0].cost_owner = CostOwner::Ours(-7);
    world.pods[1].cost_owner = CostOwner::Absent;
    world.pods[2].priority = view::LOWEST_PRIORITY - 1;
    world.pods[5].cost_owner = CostOwner::Ours(MAX_COST_MAGNITUDE);
    world.node("a2").keep = Some(KeepReason::DoNotDisrupt);
    let names = ["web-001", "web-002", "web-003", "web-006"].map(str::to_owned);
    assert_eq!(world.pass(), names.into());
    let rank = world.last.as_ref().and_then(|last| last.rank_of("a1"));
    assert_eq!(
        [0, 1, 2, 5].map(|at| world.pods[at].cost_owner.written()),
        [rank, rank, None, None]
    );
}

#[test]
fn ineligible_pod_gets_no_value() {
    type Mutation = fn(&mut CostPod);
    let table: [(&str, Mutation, bool); 7] = [
        ("serving", |_| {}, true),
        (
            "starting",
            |pod| pod.readiness = Readiness::NotReady(Some(after(-9))),
            true,
        ),
        ("not bound", |pod| pod.node = None, false),
        ("not owned by a ReplicaSet", |pod| pod.set = None, false),
        ("terminating", |pod| pod.terminating = true, false),
        ("finished", |pod| pod.phase = PodPhase::Succeeded, false),
        (
            "priority too low for Karpenter",
            |pod| pod.priority = view::LOWEST_PRIORITY - 1,
            false,
        ),
    ];
    for constraints in [vec![], vec![spread_constraint(ZONE, 1)]] {
        for (name, mutate, expected) in table {
            let mut world = World::with_zones(&[("a", 2), ("b", 1)])
                .with(set("web", 3), &[("a1", 1), ("a2", 1), ("b1", 1)]);
            world.sets[0].constraints.clone_from(&constraints);
            mutate(&mut world.pods[0]);
            assert_eq!(world.dry_run().writes.contains(&0), expected, "{name}");
        }
    }
}

#[test]
fn foreign_values_are_kept_and_reported_once() {
    let mut world = World::with_zones(&[("a", 2)])
        .with(set("web", 4), &[("a1", 2), ("a2", 2)])
        .settled();
    world.pods[0].cost_owner = CostOwner::Theirs {
        value: 7,
        replaced: true,
    };
    world.pods[1].cost_owner = CostOwner::GivenUp;
    assert_eq!(
        world.dry_run().writes,
        [0],
        "only the replaced value's ownership record should be updated"
    );
    world.pass();
    assert_eq!(
        world.pods[0].cost_owner,
        CostOwner::Theirs {
            value: 7,
            replaced: false
        }
    );
    assert_eq!(world.pass().len(), 0);
    world.sets[0].paused = true;
    world.pass();
    let cost_owner: Vec<_> = world.pods.iter().map(|pod| pod.cost_owner).collect();
    let theirs = CostOwner::Theirs {
        value: 7,
        replaced: false,
    };
    assert_eq!(
        cost_owner,
        [
            theirs,
            CostOwner::GivenUp,
            CostOwner::Absent,
            CostOwner::Absent
        ]
    );
}

#[test]
fn spread_set_shrinks_from_first_node_of_fullest_zone() {
    let world = World::with_zones(&[("a", 2), ("b", 1), ("c", 1)])
        .with(
            spread("web", 9),
            &[("a1", 3), ("a2", 1), ("b1", 2), ("c1", 2)],
        )
        .settled();
    assert_eq!(world.order(), ["a2", "b1", "c1", "a1"]);
    assert_eq!(
        nodes_in_deletion_order(&world, "web"),
        ["a2", "a1", "b1", "c1", "a1", "b1", "c1", "a1"]
    );
}

#[test]
fn two_workloads_over_three_zones_keep_their_skew_down_to_one() {
    let pods = [("a1", 3), ("b1", 3), ("c1", 3)];
    let world = World::with_zones(&[("a", 1), ("b", 1), ("c", 1)]);
    let mut world = world
        .with(spread("web", 9), &pods)
        .with(spread("api", 9), &pods)
        .settled();
    for set in ["web", "api"] {
        assert!(
            world
                .skews(set, ZONE, &world.removal(set))
                .iter()
                .all(|skew| *skew <= 1)
        );
    }
    for _ in 0..8 {
        for set in ["web", "api"] {
            world.remove(set, 1);
            assert!(world.skews(set, ZONE, &[])[0] <= 1);
        }
        assert_eq!(world.pass().len(), 0, "a scale-down costs no write");
    }
}

#[test]
fn unconstrained_set_is_spread_only_with_span_zones() {
    let mut world =
        World::with_zones(&[("a", 1), ("b", 1)]).with(set("web", 4), &[("a1", 2), ("b1", 2)]);
    assert_eq!(
        nodes_in_deletion_order(&world.clone().settled(), "web"),
        ["a1", "a1", "b1", "b1"]
    );
    world.options.span_zones = true;
    assert_eq!(
        nodes_in_deletion_order(&world.settled(), "web"),
        ["a1", "b1", "a1", "b1"]
    );
}

#[test]
fn hostname_constraint_is_honored_only_if_hard() {
    for (hard, expected) in [
        (false, ["a1", "a1", "a2", "a2"]),
        (true, ["a1", "a2", "a1", "a2"]),
    ] {
        let mut world = World::with_zones(&[("a", 2)]).with(set("web", 4), &[("a1", 2), ("a2", 2)]);
        world.sets[0].constraints = vec![Constraint {
            hard,
            ..spread_constraint(HOSTNAME, 1)
        }];
        assert_eq!(
            nodes_in_deletion_order(&world.settled(), "web"),
            expected,
            "{hard}"
        );
    }
}

#[test]
fn soft_zone_constraint_is_honored() {
    let mut world =
        World::with_zones(&[("a", 1), ("b", 1)]).with(set("web", 4), &[("a1", 2), ("b1", 2)]);
    world.sets[0].constraints = vec![Constraint {
        hard: false,
        ..spread_constraint(ZONE, 1)
    }];
    assert_eq!(
        nodes_in_deletion_order(&world.settled(), "web"),
        ["a1", "b1", "a1", "b1"]
    );
}

#[test]
fn on_a_protected_node_only_the_tier_is_written() {
    let pods = [("a1", 2), ("a2", 2), ("b1", 2)];
    let mut world = World::with_zones(&[("a", 2), ("b", 1)]).with(spread("web", 6), &pods);
    world.node("a1").keep = Some(KeepReason::DoNotDisrupt);
    let world = world.settled();
    assert_eq!(world.values("web", "a1"), [-4096, -2048]);
    assert_eq!(
        nodes_in_deletion_order(&world, "web"),
        ["a2", "a2", "b1", "a1", "b1", "a1"]
    );
}

#[test]
fn paused_node_gets_no_values() {
    let pods = [("a1", 2), ("a2", 2), ("b1", 2)];
    let mut world = World::with_zones(&[("a", 2), ("b", 1)])
        .with(spread("web", 6), &pods)
        .settled();
    world.node("a1").paused = true;
    world.pass();
    assert_eq!(world.values("web", "a1"), [0; 0]);
    assert_eq!(world.values("web", "a2").len(), 2);
}

#[test]
fn constraints_hold_when_heights_are_insufficient() {
    for pods in [
        [("a1", 2), ("a2", 1), ("b1", 1), ("b2", 1)],
        [("a1", 1), ("a2", 2), ("b1", 2), ("b2", 1)],
    ] {
        let two_constraints = SetView {
            constraints: vec![spread_constraint(ZONE, 1), spread_constraint(HOSTNAME, 1)],
            ..set("web", 6)
        };
        let world = World::with_zones(&[("a", 2), ("b", 2)])
            .with(two_constraints, &pods)
            .settled();
        for key in [ZONE, HOSTNAME] {
            let skews = world.skews("web", key, &world.removal("web"));
            assert!(skews.iter().all(|skew| *skew <= 1), "{key}: {skews:?}");
        }
    }
}

#[test]
fn youngest_pod_on_a_node_is_deleted_first() {
    let mut world =
        World::with_zones(&[("a", 1), ("b", 1)]).with(spread("web", 4), &[("a1", 3), ("b1", 1)]);
    world.pods[1].created = after(-1000);
    world.pods[2].created = after(-2000);
    let world = world.settled();
    let first: Vec<_> = world
        .removal("web")
        .into_iter()
        .filter(|at| *at < 3)
        .collect();
    assert_eq!(first, [1, 2, 0]);
}

#[test]
fn inactive_pod_is_not_written() {
    let mut world = World::with_zones(&[("a", 2)])
        .with(set("web", 4), &[("a1", 2), ("a2", 2)])
        .settled();
    world.pods[0].terminating = true;
    world.pods[0].cost_owner = CostOwner::Stripped(-9);
    world.pods[1].phase = PodPhase::Failed;
    world.pods[1].cost_owner = CostOwner::Theirs {
        value: -9,
        replaced: true,
    };
    world.sets[0].paused = true;
    assert_eq!(world.dry_run().writes, [2, 3]);
}

#[test]
fn values_stop_where_deletions_would_exceed_skew() {
    let mut world = World::with_zones(&[("a", 1), ("b", 1), ("c", 1)])
        .with(spread("web", 9), &[("a1", 3), ("b1", 3), ("c1", 3)]);
    for at in 0..3 {
        world.pods[at].cost_owner = CostOwner::Theirs {
            value: 10,
            replaced: false,
        };
    }
    let world = world.settled();
    assert_eq!(
        [
            world.values("web", "b1").len(),
            world.values("web", "c1").len()
        ],
        [1, 1]
    );
}

#[test]
fn long_unready_pod_is_ignored() {
    let mut world = World::with_zones(&[("a", 2), ("b", 1)])
        .with(spread("web", 5), &[("a1", 1), ("a2", 2), ("b1", 2)]);
    let unready = world
        .pods
        .iter_mut()
        .find(|pod| pod.node.as_deref() == Some("a1"))
        .unwrap();
    unready.readiness = Readiness::NotReady(Some(after(-300)));
    let world = world.settled();
    assert_eq!(world.values("web", "a1"), [0; 0]);
    assert_eq!(
        world.skews("web", ZONE, &world.removal("web")),
        [1, 0, 1, 0, 1, 0]
    );
}

#[test]
fn unready_pod_keeps_its_tier() {
    let pods = [("a1", 2), ("b1", 2)];
    let mut world = World::with_zones(&[("a", 1), ("b", 1)])
        .with(spread("web", 4), &pods)
        .settled();
    world.pods[0].readiness = Readiness::NotReady(Some(after(-300)));
    assert_eq!(world.pass().len(), 0);
    world.pods[0].readiness = Readiness::Ready(Some(after(0)));
    assert_eq!(world.pass().len(), 0);
}

#[test]
fn pod_gets_value_at_bind_and_is_not_rewritten() {
    for constraints in [vec![], vec![spread_constraint(ZONE, 1)]] {
        let mut world =
            World::with_zones(&[("a", 1), ("b", 1), ("c", 1)]).with(set("web", 30), &[]);
        world.sets[0].constraints = constraints;
        world.pass();
        for _ in 0..5 {
            for node in ["a1", "b1", "c1"] {
                let at = world.bind("web", node);
                assert!(world.pods[at].cost_owner.written().is_some());
                assert_eq!(world.pass().len(), 0);
            }
        }
        world.ready();
        assert_eq!(world.pass().len(), 0);
    }
}

#[test]
fn at_bind_does_not_overwrite_foreign_value() {
    let world = World::with_zones(&[("a", 1)])
        .with(set("web", 3), &[("a1", 2)])
        .settled();
    let context = ValueContext {
        nodes: &world.nodes,
        ranking: world.last.as_ref().unwrap(),
        options: &world.options,
        now: world.now,
    };
    let pods: Vec<&CostPod> = world.pods.iter().collect();
    let unbound_pod = |cost_owner| CostPod {
        node: None,
        cost_owner,
        ..pod("web-new", "web", "a1")
    };
    let at_bind = |cost_owner| {
        at_bind(
            &world.sets[0],
            &pods,
            &unbound_pod(cost_owner),
            "a1",
            &context,
        )
    };
    assert_eq!(
        at_bind(CostOwner::Absent),
        world.pods[0].cost_owner.written()
    );
    assert_eq!(
        at_bind(CostOwner::Theirs {
            value: 3,
            replaced: false
        }),
        None
    );
    assert_eq!(at_bind(CostOwner::GivenUp), None);
}

#[test]
fn a_set_with_more_pods_than_there_are_tiers_keeps_its_skew_too() {
    let pods = [("a1", 225), ("a2", 225), ("b1", 450), ("c1", 449)];
    let world = World::with_zones(&[("a", 2), ("b", 1), ("c", 1)]).with(spread("web", 2000), &pods);
    // A second ReplicaSet stores the ranks, because the values of a tall one do not encode them.
    let mut world = world
        .with(set("api", 8), &[("a1", 2), ("a2", 2), ("b1", 2), ("c1", 2)])
        .settled();
    assert!(
        world
            .skews("web", ZONE, &world.removal("web"))
            .iter()
            .all(|skew| *skew <= 1)
    );
    assert_eq!(world.pass().len(), 0);
    world.bind("web", "c1");
    assert_eq!(world.pass().len(), 0);
    world.remove("web", 500);
    assert_eq!(
        world.pass().len(),
        0,
        "the ReplicaSet should keep the tall encoding"
    );
}

#[test]
fn constraints_over_zones_and_nodes_are_both_kept() {
    let pods = [
        ("a1", 2),
        ("a2", 1),
        ("b1", 1),
        ("b2", 2),
        ("c1", 2),
        ("c2", 1),
    ];
    let mut world =
        World::with_zones(&[("a", 2), ("b", 2), ("c", 2)]).with(spread("web", 9), &pods);
    world.sets[0]
        .constraints
        .push(spread_constraint(HOSTNAME, 1));
    let world = world.settled();
    for key in [ZONE, HOSTNAME] {
        let skews = world.skews("web", key, &world.removal("web"));
        assert!(skews.iter().all(|skew| *skew <= 1), "{key}: {skews:?}");
    }
}
