use super::*;
use crate::random::Random;

/// Creates nodes as (price, size, pods) and offers as (price, size). A pod of class `n` requests `n`.
fn problem(nodes: &[(f64, i64, &[usize])], offers: &[(f64, i64)]) -> Problem {
    let node = |(price, size, pods): &(f64, i64, &[usize])| Node {
        price: *price,
        free: vec![size - pods.iter().sum::<usize>() as i64],
        is_removable: true,
        pods: pods.to_vec(),
        ..Node::default()
    };
    let offer = |(price, size): &(f64, i64)| Offer {
        price: *price,
        free: vec![*size],
        ..Offer::default()
    };
    Problem {
        nodes: nodes.iter().map(node).collect(),
        families: vec![Family {
            offers: offers.iter().map(offer).collect(),
        }],
        classes: (0..10)
            .map(|request| Class {
                requests: vec![request],
                ..Class::default()
            })
            .collect(),
        site_sets: vec![vec![u64::MAX]],
        move_cost: 0.001,
        ..Problem::default()
    }
}

/// Replays the steps, checks resources, budgets and savings, and returns the final cost.
fn cost_after(problem: &Problem, steps: &[Step]) -> f64 {
    let mut free: Vec<Option<i64>> = problem
        .nodes
        .iter()
        .map(|node| Some(node.free[0]))
        .collect();
    let mut cost: f64 = problem.nodes.iter().map(|node| node.price).sum();
    for (index, step) in steps.iter().enumerate() {
        let (before, first_new) = (cost, free.len());
        for node in &step.removed {
            assert!(free[*node].take().is_some());
            cost -= problem.nodes[*node].price;
        }
        for (family, offer) in &step.launched {
            free.push(Some(problem.families[*family].offers[*offer].free[0]));
            cost += problem.families[*family].offers[*offer].price;
        }
        assert!(cost < before, "{step:?}");
        assert!(
            problem
                .budgets
                .iter()
                .all(|budget| step.removed.len() <= budget.per_step[index] as usize)
        );
        assert_eq!(
            step.moves.len(),
            step.removed
                .iter()
                .map(|node| problem.nodes[*node].pods.len())
                .sum::<usize>()
        );
        let bin = |one: &Move| match one.to {
            Destination::Node(node) => node,
            Destination::NewNode(number) => problem.nodes.len() + number,
        };
        for one in &step.moves {
            *free[bin(one)].as_mut().unwrap() -= problem.nodes[one.from].pods[one.pod] as i64;
        }
        assert!(
            (first_new..free.len()).all(|new| step.moves.iter().any(|one| bin(one) == new)),
            "{step:?}"
        );
        assert!(free.iter().flatten().all(|free| *free >= 0));
    }
    cost
}

#[test]
fn cheapest_cluster_is_found() {
    let limited = |mut problem: Problem| {
        problem.quotas = vec![1];
        problem.families[0].offers[0].quota_changes = vec![(0, -1)];
        problem
    };
    let cases = [
        (
            "two new nodes",
            problem(&[(10.0, 20, &[4, 4])], &[(2.0, 4)]),
            4.0,
        ),
        (
            "a quota allows one new node",
            limited(problem(&[(10.0, 20, &[4, 4])], &[(2.0, 4)])),
            10.0,
        ),
        (
            "the expensive node goes",
            problem(&[(1.0, 8, &[4]), (1.0, 8, &[4]), (9.0, 16, &[8])], &[]),
            9.0,
        ),
        (
            "the cheap nodes remain",
            problem(&[(1.0, 8, &[4]), (1.0, 8, &[4]), (9.0, 16, &[4, 4])], &[]),
            2.0,
        ),
        (
            "the move is not worth it",
            problem(&[(1.0, 4, &[4])], &[(0.9995, 4)]),
            1.0,
        ),
    ];
    for (name, problem, expected) in cases {
        let cost = cost_after(&problem, &solve(&problem, 1.0, &mut || true));
        assert!((cost - expected).abs() < 1e-9, "{name}: {cost}");
    }
}

#[test]
fn steps_are_valid_and_deterministic_even_if_interrupted() {
    let mut random = Random::new();
    for _ in 0..20 {
        let pods: Vec<Vec<usize>> = (0..12)
            .map(|_| (0..=random.below(3)).map(|_| 1 + random.below(5)).collect())
            .collect();
        let nodes: Vec<_> = pods
            .iter()
            .map(|pods| (2.0 + f64::from(random.fraction()), 16, &pods[..]))
            .collect();
        let mut problem = problem(&nodes, &[(0.6, 4), (1.1, 8), (4.0, 32)]);
        problem.budgets = vec![Budget {
            per_step: vec![3, 2, 2, 1, 1, 1, 1, 1],
        }];
        problem
            .nodes
            .iter_mut()
            .for_each(|node| node.budgets = vec![0]);
        let steps = solve(&problem, 0.1, &mut || true);
        assert_eq!(steps, solve(&problem, 0.1, &mut || true));
        let mut checks = 0..1;
        let interrupted = solve(&problem, 0.1, &mut || checks.next().is_some());
        let start = cost_after(&problem, &[]);
        assert!(cost_after(&problem, &steps) < start && cost_after(&problem, &interrupted) < start);
    }
}

#[test]
fn rules_keep_pods_apart() {
    for (topology, rule, remaining) in [
        (None, Rule::Exclusive, 4),
        (None, Rule::MaxSkew(2), 2),
        (Some(0), Rule::MaxSkew(1), 2),
    ] {
        let mut problem = problem(&[(1.0, 8, &[1][..]); 4], &[]);
        problem.topologies = vec![Topology {
            domain_count: 2,
            domains: vec![Some(0), Some(0), Some(1), Some(1), None],
        }];
        let counts = if topology.is_some() {
            vec![(0, 2), (1, 2)]
        } else {
            (0..4).map(|node| (node, 1)).collect()
        };
        problem.groups = vec![Group {
            topology,
            rule,
            counts,
        }];
        (problem.classes[1].counted_in, problem.classes[1].obeys) = (vec![0], vec![0]);
        let cost = cost_after(&problem, &solve(&problem, 1.0, &mut || true));
        assert!(
            (cost - f64::from(remaining)).abs() < 1e-9,
            "{rule:?}: {cost}"
        );
    }
}

#[test]
fn bound_is_the_optimum_of_the_linear_program() {
    let supply = |price, cpu, memory| Supply {
        price,
        amounts: vec![cpu, memory],
    };
    let offers = vec![supply(1.0, 4.0, 1.0), supply(1.0, 1.0, 4.0)];
    let cases = [
        (vec![], vec![supply(9.0, 10.0, 10.0)], offers.clone(), 4.0),
        (vec![supply(9.0, 5.0, 5.0)], vec![], offers, 11.0),
        (
            vec![],
            vec![supply(1.0, 5.0, 5.0), supply(8.0, 10.0, 10.0)],
            vec![],
            5.0,
        ),
    ];
    for (required, optional, offers, expected) in cases {
        let bound = Relaxation {
            demand: vec![10.0, 10.0],
            required,
            optional,
            offers,
        }
        .lower_bound();
        assert!(
            (expected * 0.995..=expected + 1e-9).contains(&bound),
            "{bound} for {expected}"
        );
    }
}
