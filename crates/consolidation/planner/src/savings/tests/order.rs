//! The order of the steps, and the work that remains after the deadline.

use super::*;

#[test]
fn steps_are_sorted_by_savings_per_moved_pod() {
    let mut scene = pool(&json!({"budgets": [{"nodes": "1"}]}), 1, "1").change(
        "n1",
        &json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}),
    );
    for (node, price, pods) in [
        ("a", "0.9", 9),
        ("b", "0.3", 1),
        ("c", "0.2", 4),
        ("d", "0.4", 2),
    ] {
        scene = scene.node(
            node,
            "a",
            &json!({"metadata": {"labels": {"eks-node-viewer/instance-price": price}}}),
        );
        scene = (0..pods).fold(scene, |scene, pod| {
            scene.pod(&format!("{node}-{pod}"), node, "10m", &json!({}))
        });
    }
    let steps = run(&scene).target.steps;
    assert_eq!(
        steps
            .iter()
            .map(|step| step.nodes.join(","))
            .collect::<Vec<_>>(),
        ["b", "d", "a", "c"]
    );
}

#[test]
fn first_step_does_not_pay_for_the_nodes_of_later_steps() {
    let mut scene = pool(&json!({"budgets": [{"nodes": "20%"}]}), 0, "1")
        .offer("m4", 4, 0.1, &["a"])
        .offer("c4", 4, 0.08, &["a"]);
    let mut millicores = BTreeMap::new();
    for number in 0..120_usize {
        let node = format!("n{number}");
        scene = (0..5).fold(scene.node(&node, "a", &json!({})), |scene, pod| {
            let cpu = 200 + (number * 5 + pod) * 37 % 400;
            *millicores.entry(node.clone()).or_insert(0) += cpu;
            scene.pod(
                &format!("web-{number}-{pod}"),
                &node,
                &format!("{cpu}m"),
                &json!({}),
            )
        });
    }
    let target = run(&scene).target;
    let needed = target.steps[0]
        .nodes
        .iter()
        .map(|node| millicores[node])
        .sum::<usize>()
        .div_ceil(4000);
    let launched = target.steps[0].new_nodes.len();
    // `needed` assumes that pods fill their nodes exactly.
    assert!(
        launched <= needed + 1,
        "the first step launches {launched} nodes, but needs {needed}"
    );
    let mut nodes: usize = 120;
    for step in &target.steps {
        assert!(
            step.nodes.len() <= nodes.div_ceil(5),
            "{} of {nodes} nodes",
            step.nodes.len()
        );
        nodes = nodes + step.new_nodes.len() - step.nodes.len();
    }
}

#[test]
fn few_nodes_are_simulated_after_the_deadline() {
    let scene = (0..LATE_VERDICTS + 7).fold(Scene::default(), |scene, number| {
        let node = format!("n{number}");
        scene.group_node(&node, "g", &json!({})).pod(
            &format!("web-{number}"),
            &node,
            "1",
            &json!({}),
        )
    });
    let savings = savings(
        scene.builder(),
        now(),
        &scene.options,
        &PlanOptions::default(),
        &mut || false,
    );
    let verdicts = savings.nodes.iter().flat_map(|node| &node.autoscaler);
    assert_eq!(
        verdicts
            .filter(|verdict| verdict.reason == Some("NotSearched"))
            .count(),
        7
    );
    assert_contains(
        warning(&savings, WarningReason::SearchTimedOut),
        "timed out",
    );
}

#[test]
fn small_budget_is_a_blocker_only_if_a_merge_would_save() {
    struct Case {
        budget: &'static str,
        large_price: f64,
        is_blocker: bool,
    }
    for case in [
        Case {
            budget: "0",
            large_price: 0.2,
            is_blocker: true,
        },
        Case {
            budget: "2",
            large_price: 0.2,
            is_blocker: true,
        },
        Case {
            budget: "10%",
            large_price: 0.2,
            is_blocker: true,
        },
        Case {
            budget: "10%",
            large_price: 0.9,
            is_blocker: false,
        },
        Case {
            budget: "3",
            large_price: 0.2,
            is_blocker: false,
        },
    ] {
        let scene = pool(&json!({"budgets": [{"nodes": case.budget}]}), 6, "2100m")
            .offer("m4", 4, 0.1, &["a"])
            .offer("m8", 8, case.large_price, &["a"]);
        let savings = run(&scene);
        let reasons: Vec<Reason> = savings.blockers.iter().map(|it| it.reason).collect();
        assert_eq!(
            reasons,
            Vec::from_iter(case.is_blocker.then_some(Reason::DisruptionBudget)),
            "{savings:#?}"
        );
    }
}

/// The optimizer, which makes the quick estimate, cannot express a pod affinity.
#[test]
fn small_budget_is_a_blocker_if_only_a_simulation_finds_the_merge() {
    let term = json!({"topologyKey": "topology.kubernetes.io/zone", "labelSelector": {"matchLabels": {"app": "web"}}});
    let affinity = json!({"spec": {"affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}}});

    for (large_price, is_blocker) in [(0.2, true), (0.9, false)] {
        let mut scene = pool(&json!({"budgets": [{"nodes": "10%"}]}), 6, "2100m")
            .offer("m4", 4, 0.1, &["a"])
            .offer("m8", 8, large_price, &["a"]);
        for number in 1..=6 {
            scene = scene.change(&format!("web-{number}"), &affinity);
        }

        let blockers = run(&scene).blockers;
        let reasons: Vec<Reason> = blockers.iter().map(|blocker| blocker.reason).collect();
        let expected = Vec::from_iter(is_blocker.then_some(Reason::DisruptionBudget));
        assert_eq!(reasons, expected, "{large_price}");
    }
}

#[test]
fn move_to_spot_is_a_spot_node_that_replaces_another_kind() {
    let step = |capacity_type: &str| Step {
        nodes: vec!["n1".to_owned()],
        new_nodes: vec![belay_plan::NewNodeReport {
            name: "a (new 1)".to_owned(),
            node_pool: "a".to_owned(),
            instance_types: Vec::new(),
            zones: Vec::new(),
            capacity_types: vec![capacity_type.to_owned()],
        }],
        moves: Vec::new(),
        savings_per_hour: HourlyPrice::new(0.1),
    };
    for (before, after, expected) in [
        ("on-demand", "spot", true),
        ("spot", "spot", false),
        ("on-demand", "on-demand", false),
    ] {
        let labels = json!({"metadata": {"labels": {"karpenter.sh/capacity-type": before}}});
        let cluster = pool(&json!({}), 1, "1").change("n1", &labels).cluster();
        assert_eq!(
            moves_to_spot(&cluster, &[step(after)]),
            expected,
            "{before} to {after}"
        );
    }
}
