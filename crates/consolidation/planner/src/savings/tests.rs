mod dedicated;
mod disks;
mod exhaustive;
mod node_pool_filter;
mod operators;
mod order;
mod recreation;
mod redundancy;

use std::collections::BTreeMap;

use belay_messages::{Reason, WarningReason};
use belay_objects::SettingStyle;
use belay_plan::{HourlyPrice, MinSavings, PlanVerdict};
use belay_scheduler::scheduler::Search;
use belay_scheduler::testing::{Scene, now};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::testing::runner;

fn run(scene: &Scene) -> Savings {
    run_with(scene, &PlanOptions::default())
}

fn run_with(scene: &Scene, options: &PlanOptions) -> Savings {
    savings(scene.builder(), now(), &scene.options, options, &mut || {
        true
    })
}

/// Creates a pool with these disruption settings, and nodes `n1` and so on with one pod each.
fn pool(disruption: &Value, nodes: usize, cpu: &str) -> Scene {
    let scene = Scene::default()
        .with(json!({"kind": "Namespace", "metadata": {"name": "shop"}}))
        .with(json!({"kind": "PodDisruptionBudget", "metadata": {"name": "none", "namespace": "shop"}}))
        .pool("a", &json!({"spec": {"disruption": disruption}}));
    (1..=nodes).fold(scene, |scene, number| {
        let node = format!("n{number}");
        scene
            .node(&node, "a", &json!({}))
            .pod(&format!("web-{number}"), &node, cpu, &json!({}))
    })
}

fn warning(savings: &Savings, reason: WarningReason) -> &str {
    let warning = savings
        .warnings
        .iter()
        .find(|warning| warning.reason == reason);
    &warning
        .unwrap_or_else(|| panic!("no {reason:?} in {:#?}", savings.warnings))
        .message
}

#[track_caller]
fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "{text:?} lacks {expected:?}");
}

#[test]
fn total_is_reached_in_steps_that_fit_the_shrinking_budget() {
    for (search, nodes) in [
        (Search::Full, 12),
        (Search::Prefixes, 12),
        (Search::Full, 70),
    ] {
        let scene = pool(&json!({"budgets": [{"nodes": "10%"}]}), nodes, "50m");
        let target = run_with(
            &scene,
            &PlanOptions {
                search,
                ..PlanOptions::default()
            },
        )
        .target;
        assert_eq!(
            (target.nodes, target.cost_per_hour.after),
            (
                Change {
                    now: nodes,
                    after: 1
                },
                HourlyPrice::new(0.1)
            )
        );
        assert_eq!(target.pod_moves, nodes - 1, "no pod moves twice");
        let mut left = nodes;
        for step in &target.steps {
            assert!(
                step.nodes.len() <= left.div_ceil(10),
                "{:?} of {left} nodes",
                step.nodes
            );
            left -= step.nodes.len();
        }
    }
}

#[test]
fn empty_node_is_removed_instead_of_receiving_pods() {
    let savings = run(&pool(&json!({}), 1, "1").node("spare", "a", &json!({})));
    assert_eq!(
        savings
            .target
            .steps
            .iter()
            .map(|step| &step.nodes[..])
            .collect::<Vec<_>>(),
        [["spare"]]
    );
    assert_eq!(savings.target.pod_moves, 0);
    let verdicts = savings.nodes.iter().map(|node| {
        (
            node.verdict,
            node.autoscaler.as_ref().map(|one| one.removes),
        )
    });
    assert_eq!(
        verdicts.collect::<Vec<_>>(),
        [
            (PlanVerdict::Keep, Some(false)),
            (PlanVerdict::Remove, Some(true))
        ]
    );
    assert_contains(
        warning(&savings, WarningReason::LostRedundancy),
        "single worker",
    );
}

#[test]
fn empty_node_remains_if_a_waiting_pod_needs_it() {
    let draining =
        json!({"spec": {"taints": [{"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}]}});
    let scene = || pool(&json!({}), 1, "3").node("spare", "a", &json!({}));
    for scene in [
        scene().change("n1", &draining),
        scene().pending("job", 1, "2", &json!({})),
    ] {
        assert_eq!(run(&scene).nodes[1].reason, Some(Reason::Nominated));
    }
}

#[test]
fn karpenter_keeps_the_nodes_of_an_execute_pool() {
    let budgets = json!({"consolidateAfter": "13h", "budgets": [{"nodes": "0", "reasons": ["Underutilized"]}]});
    let options = PlanOptions {
        execute_node_pools: vec!["a".to_owned()],
        ..PlanOptions::default()
    };
    let node = run_with(&pool(&budgets, 2, "1"), &options).nodes.remove(0);
    assert_eq!(
        (node.verdict, node.autoscaler.unwrap().reason),
        (PlanVerdict::Remove, Some("DisruptionBudget"))
    );
}

#[test]
fn later_step_uses_a_new_node_and_respects_its_daemon_set() {
    // The budget allows one node at a time. A new node has 8 cores, of which the DaemonSet uses 1.
    let scene = pool(&json!({"budgets": [{"nodes": "1"}]}), 4, "2500m").daemon_set(
        "agent",
        "1",
        &json!({}),
    );
    let target = run(&scene
        .offer("m4", 4, 0.1, &["a"])
        .offer("m8", 8, 0.09, &["a", "b"]))
    .target;
    assert_eq!(
        (target.nodes.after, target.cost_per_hour.after),
        (2, HourlyPrice::new(0.18)),
        "{target:#?}"
    );
    let new_nodes: Vec<_> = target
        .steps
        .iter()
        .flat_map(|step| &step.new_nodes)
        .map(|new| (&*new.name, &new.zones[..]))
        .collect();
    assert_eq!(
        new_nodes,
        [
            ("a (new 1)", &["a".to_owned()][..]),
            ("a (new 2)", &["a".to_owned()][..])
        ]
    );
}

#[test]
fn temporary_conditions_are_skipped_and_their_end_is_reported() {
    let nightly = json!({"budgets": [{"nodes": "2"}, {"nodes": "0", "schedule": "0 7 * * *", "duration": "20h"}]});
    let annotated = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "14h"}}});
    let cases = [
        (
            pool(&nightly, 2, "1"),
            r#"schedule "0 7 * * *" until 2026-12-25 03:00 UTC"#,
        ),
        (
            pool(&json!({"consolidateAfter": "13h"}), 2, "1"),
            "ends at 2026-12-24 13:00 UTC",
        ),
        (
            pool(&json!({}), 2, "1")
                .change("web-1", &annotated)
                .change("web-2", &annotated),
            "2026-12-24 14:00 UTC",
        ),
    ];
    for (scene, expected) in cases {
        let savings = run(&scene);
        assert_eq!(savings.target.nodes.after, 1, "{expected}");
        assert_contains(warning(&savings, WarningReason::NotYet), expected);
    }
    let weekend =
        json!({"budgets": [{"nodes": "0", "schedule": "0 0 * * sat", "duration": "48h"}]});
    assert_contains(
        warning(&run(&pool(&weekend, 2, "1")), WarningReason::NoActiveBudget),
        "2026-12-26 00:00 UTC",
    );
}

#[test]
fn permanent_blockers_name_the_root_cause_and_its_fix() {
    let two = || pool(&json!({}), 2, "1");
    let budget = |spec: Value, status: Value| {
        let selector = json!({"spec": {"selector": {"matchLabels": {"app": "web"}}}});
        two()
            .change("none", &selector)
            .change("none", &json!({"spec": spec, "status": status}))
    };
    let unready = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    let not_ready = json!({"spec": {"taints": [{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}]},
        "status": {"conditions": [{"type": "Ready", "status": "Unknown", "lastTransitionTime": "2026-12-20T08:00:00Z"}]}});
    let stuck = json!({"metadata": {"deletionTimestamp": "2026-12-20T08:00:00Z"}});
    let one_at_a_time = || pool(&json!({"budgets": [{"nodes": "1"}]}), 3, "1");
    let always = json!({"budgets": [{"nodes": "0", "schedule": "@daily", "duration": "24h"}]});
    let failed = json!({"conditions": [{"type": "DisruptionAllowed", "status": "False", "reason": "SyncFailed"}]});
    let cases = [
        (
            pool(&json!({"budgets": [{"nodes": "0"}]}), 2, "1"),
            "0 of 2 nodes",
            "spec.disruption.budgets",
        ),
        (pool(&always, 2, "1"), "@daily", "spec.disruption.budgets"),
        (
            one_at_a_time().change("n3", &not_ready),
            "n3 has been NotReady since 2026-12-20 08:00 UTC",
            "delete node n3",
        ),
        (
            one_at_a_time().change("n3", &stuck),
            "n3 has been stuck deleting since 2026-12-20",
            "deletion of node n3",
        ),
        (
            pool(&json!({"consolidationPolicy": "WhenEmpty"}), 2, "1"),
            "runs shop/web-1",
            "WhenEmptyOrUnderutilized",
        ),
        (
            pool(&json!({"consolidateAfter": "Never"}), 2, "1"),
            "consolidateAfter: Never",
            "such as 10m",
        ),
        (
            budget(json!({"maxUnavailable": 1}), json!({})).change("web-2", &unready),
            "1 of its 2 pods is not ready (shop/web-2), which uses up maxUnavailable: 1",
            "why pod shop/web-2 is not ready",
        ),
        (
            budget(json!({"minAvailable": 2}), json!({})),
            "minAvailable: 2 and selects 2 pods",
            "Add a replica",
        ),
        (
            budget(json!({"minAvailable": "60%"}), json!({})),
            "minAvailable: 60%",
            "maxUnavailable: 1",
        ),
        (
            budget(json!({"maxUnavailable": 1}), failed),
            "SyncFailed",
            "integer minAvailable",
        ),
    ];
    for (scene, cause, fix) in cases {
        let savings = run(&scene);
        assert!(
            savings.target.steps.is_empty(),
            "{cause}: {:#?}",
            savings.target
        );
        assert_contains(&savings.blockers[0].message, cause);
        assert_contains(&savings.blockers[0].fix, fix);
    }
}

#[test]
fn blockers_are_ordered_by_money_and_omit_changes_that_would_not_help() {
    let annotated = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
    let priced =
        |price: &str| json!({"metadata": {"labels": {"eks-node-viewer/instance-price": price}}});
    let scene = |cpu| {
        pool(&json!({}), 2, cpu)
            .change("web-1", &annotated)
            .change("n2", &annotated)
            .change("n2", &priced("0.5"))
    };
    let nodes = |savings: Savings| {
        savings
            .blockers
            .into_iter()
            .flat_map(|blocker| blocker.nodes)
            .collect::<Vec<_>>()
    };
    assert_eq!(nodes(run(&scene("1"))), ["n2", "n1"]);
    assert_eq!(nodes(run(&scene("3").offer("m4", 4, 0.1, &["a"]))), [""; 0]);
}

#[test]
fn node_that_never_initialized_is_reported_with_its_taint() {
    let taints = json!([{"key": "secrets/not-ready", "effect": "NoSchedule"}]);
    let starting = json!({"metadata": {"creationTimestamp": "2026-12-18T08:00:00Z", "labels": {"karpenter.sh/initialized": ""}},
        "spec": {"taints": taints}});
    let scene = pool(&json!({}), 1, "1")
        .node("b", "a", &starting)
        .change("claim-b", &json!({"spec": {"startupTaints": taints}}));
    assert_contains(
        warning(&run(&scene), WarningReason::NodeNotReady),
        "b has not initialized since 2026-12-18 08:00 UTC, because it still has the startup taint secrets/not-ready",
    );
}

#[test]
fn thin_input_gets_a_warning() {
    let two = || pool(&json!({}), 2, "1");
    let in_both = |overrides: Value| {
        two()
            .change("web-1", &overrides)
            .change("web-2", &overrides)
    };
    let without_status = json!({"status": null});
    let cases = [
        (
            two().without(&["Namespace"]),
            WarningReason::PartialInput,
            "only contains pods from shop",
            1,
        ),
        (
            in_both(json!({"metadata": {"namespace": "openshift-dns"}})),
            WarningReason::PartialInput,
            "must-gather",
            1,
        ),
        (
            two().without(&["Pod"]),
            WarningReason::PartialInput,
            "no pods",
            2,
        ),
        (
            in_both(json!({"spec": {"nodeName": ""}})),
            WarningReason::PartialInput,
            "no pod in the input runs",
            2,
        ),
        (
            two()
                .change("n1", &without_status)
                .change("n2", &without_status),
            WarningReason::PartialInput,
            "allocatable",
            2,
        ),
        (
            in_both(json!({"spec": {"containers": [{"name": "main"}]}})),
            WarningReason::NoRequests,
            "1 of 1 pod",
            1,
        ),
    ];
    for (scene, reason, expected, after) in cases {
        let savings = run(&scene);
        assert_contains(warning(&savings, reason), expected);
        assert_eq!(savings.target.nodes.after, after, "{expected}");
    }
}

#[test]
fn last_worker_of_a_cluster_without_karpenter_remains() {
    let scene = ["a", "b"].iter().fold(Scene::default(), |scene, name| {
        scene
            .group_node(name, name, &json!({}))
            .daemon_pod("agent", name, "100m", &json!({}))
    });
    let savings = run(&scene);
    assert_eq!(savings.target.nodes, Change { now: 2, after: 1 });
    assert_eq!(savings.nodes[1].reason, Some(Reason::MinSize));
    assert!(
        savings
            .warnings
            .iter()
            .any(|warning| warning.message.contains("all nodes of node group a"))
    );
}

#[test]
fn timeout_keeps_the_steps_so_far_and_says_so() {
    let (scene, mut simulations) = (pool(&json!({"budgets": [{"nodes": "1"}]}), 6, "100m"), 0..3);
    let savings = savings(
        scene.builder(),
        now(),
        &scene.options,
        &PlanOptions::default(),
        &mut || simulations.next().is_some(),
    );
    assert_contains(
        warning(&savings, WarningReason::SearchTimedOut),
        "timed out",
    );
    assert!(
        (2..6).contains(&savings.target.nodes.after),
        "{:#?}",
        savings.target
    );
}

#[test]
fn timeout_after_the_search_only_omits_the_estimates_of_blockers() {
    let annotated = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
    let scene = pool(&json!({}), 2, "1")
        .change("web-1", &annotated)
        .change("n2", &annotated);
    let run_until = |limit: usize| {
        let mut calls = 0;
        let savings = savings(
            scene.builder(),
            now(),
            &scene.options,
            &PlanOptions::default(),
            &mut || {
                calls += 1;
                calls <= limit
            },
        );
        (savings, calls)
    };
    let estimates = |savings: &Savings| -> Vec<Option<HourlyPrice>> {
        savings
            .blockers
            .iter()
            .map(|blocker| blocker.savings_per_hour)
            .collect()
    };
    let (complete, calls) = run_until(usize::MAX);
    assert_eq!(
        estimates(&complete),
        [Some(HourlyPrice::new(0.1)), Some(HourlyPrice::new(0.1))]
    );
    let is_interrupted = |savings: &Savings| estimates(savings) != estimates(&complete);
    let interrupted = (0..calls)
        .rev()
        .map(|limit| run_until(limit).0)
        .find(is_interrupted)
        .unwrap();
    assert_eq!(estimates(&interrupted), [Some(HourlyPrice::new(0.1)), None]);
    assert!(
        interrupted
            .warnings
            .iter()
            .all(|warning| warning.reason != WarningReason::SearchTimedOut)
    );
}

#[test]
fn blocker_savings_exclude_nodes_that_remain_blocked_or_receive_pods() {
    let (never, annotated) = (
        json!({"budgets": [{"nodes": "0"}]}),
        json!({"karpenter.sh/do-not-disrupt": "true"}),
    );
    let savings = |scene: Scene, reason: Reason| {
        run(&scene)
            .blockers
            .into_iter()
            .find(|blocker| blocker.reason == reason)
            .unwrap()
            .savings_per_hour
    };
    let with_spare = pool(&never, 1, "1").node("spare", "a", &json!({}));
    assert_eq!(
        savings(with_spare, Reason::DisruptionBudget),
        Some(HourlyPrice::new(0.1))
    );
    let blocked_twice =
        pool(&never, 2, "1").change("n1", &json!({"metadata": {"annotations": annotated}}));
    assert_eq!(savings(blocked_twice, Reason::DoNotDisrupt), None);
}

#[test]
fn minimum_savings_are_a_blocker_that_does_not_affect_karpenter() {
    let options = PlanOptions {
        min_savings: MinSavings::PerHour(50.0),
        ..PlanOptions::default()
    };
    let savings = run_with(&pool(&json!({}), 2, "1"), &options);
    assert_contains(&savings.blockers[0].message, "minimum of 50 per hour");
    assert_eq!(
        savings.blockers[0].savings_per_hour,
        Some(HourlyPrice::new(0.1))
    );
    let removed = savings.nodes.iter().filter(|node| {
        node.autoscaler
            .as_ref()
            .is_some_and(|verdict| verdict.removes)
    });
    assert_eq!(removed.count(), 1, "each node is removable, but not both");
}

#[test]
fn messages_name_flags_or_helm_values() {
    let options = PlanOptions {
        min_savings: MinSavings::PerHour(50.0),
        ..PlanOptions::default()
    };
    let table = [
        (
            SettingStyle::Flag,
            [
                "Lower --min-savings or consolidation.minSavings",
                "(--group-label)",
                "increase --deadline",
            ],
        ),
        (
            SettingStyle::HelmValue,
            [
                "Lower consolidation.minSavings",
                "(consolidation.groupLabel)",
                "increase consolidation.deadline",
            ],
        ),
    ];
    for (style, [fix, label, deadline]) in table {
        let mut scene = pool(&json!({}), 2, "1");
        scene.options.setting_style = style;
        scene.options.group_label = Some("team".to_owned());
        let finished = run_with(&scene, &options);
        assert_eq!(finished.blockers[0].fix, fix);
        assert_contains(warning(&finished, WarningReason::UnusedSetting), label);
        let timed_out = savings(
            scene.builder(),
            now(),
            &scene.options,
            &options,
            &mut || false,
        );
        assert_contains(warning(&timed_out, WarningReason::SearchTimedOut), deadline);
        let output = json!([
            json!(finished),
            json!(timed_out),
            json!(crate::plan(&scene.cluster(), &options, &mut || true))
        ]);
        assert_eq!(
            output.to_string().contains("--"),
            style == SettingStyle::Flag,
            "{output}"
        );
    }
}

#[test]
fn bound_reports_whether_it_keeps_blocked_nodes() {
    let blocked = json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
    let scene = || pool(&json!({}), 2, "1");
    assert!(!run(&scene()).target.bound_keeps_blocked_nodes);
    assert!(
        run(&scene().change("web-1", &blocked))
            .target
            .bound_keeps_blocked_nodes
    );
}

#[test]
fn steps_that_save_less_than_the_minimum_are_dropped() {
    let unlimited = json!({"budgets": [{"nodes": "100%"}]});
    let empty = ["a", "b", "c"]
        .iter()
        .fold(pool(&unlimited, 1, "1"), |scene, name| {
            scene.node(name, "a", &json!({}))
        });
    let in_use = pool(&unlimited, 2, "1");
    let replaceable =
        pool(&unlimited, 1, "1")
            .offer("m4", 4, 0.1, &["a"])
            .offer("m2", 2, 0.09, &["a"]);
    let cases = [
        (&empty, MinSavings::PerHour(0.3), Search::Full, "0.1000"),
        (&empty, MinSavings::PerHour(0.31), Search::Full, "0.4000"),
        (&in_use, MinSavings::PerHour(0.1), Search::Full, "0.1000"),
        (&in_use, MinSavings::PerHour(0.11), Search::Full, "0.2000"),
        (
            &in_use,
            MinSavings::PerHour(0.11),
            Search::Prefixes,
            "0.1000",
        ),
        (
            &replaceable,
            MinSavings::Percent(10.0),
            Search::Full,
            "0.0900",
        ),
        (
            &replaceable,
            MinSavings::Percent(11.0),
            Search::Full,
            "0.1000",
        ),
    ];
    for (scene, minimum, search, cost) in cases {
        let options = PlanOptions {
            min_savings: minimum,
            search,
            ..PlanOptions::default()
        };
        assert_eq!(
            run_with(scene, &options)
                .target
                .cost_per_hour
                .after
                .to_string(),
            cost,
            "{minimum:?} with {search:?}"
        );
    }
}

#[test]
fn step_launches_no_node_after_the_pool_has_exceeded_its_limits() {
    // Two nodes of 4 cores are best replaced by two of 3 cores. Only the first launch fits before a removal.
    for (limit, most_launches) in [("8", 1), ("11", 2)] {
        let scene = pool(&json!({"budgets": [{"nodes": "100%"}]}), 2, "2500m")
            .change("a", &json!({"spec": {"limits": {"cpu": limit}}}));
        let target = run(&scene
            .offer("m4", 4, 0.1, &["a"])
            .offer("m3", 3, 0.07, &["a"]))
        .target;
        assert_eq!(
            target.cost_per_hour.after,
            HourlyPrice::new(0.14),
            "limit {limit}"
        );
        assert!(
            target
                .steps
                .iter()
                .all(|step| step.new_nodes.len() <= most_launches),
            "{target:#?}"
        );
    }
}

proptest! {
    #![proptest_config(runner(40))]

    /// Replays the steps on a separate model of CPU, anti-affinity, budgets and prices.
    #[test]
    fn every_step_is_valid_after_the_earlier_ones(
        nodes in prop::collection::vec(prop::collection::vec((1..13_i64, any::<bool>()), 0..4), 2..9),
        budget in 1..4_usize,
    ) {
        let types = BTreeMap::from([("m2", (2, 0.06)), ("m4", (4, 0.1)), ("m8", (8, 0.17))]);
        let mut scene = pool(&json!({"budgets": [{"nodes": budget.to_string()}]}), 0, "1");
        for (name, (cpu, price)) in &types {
            scene = scene.offer(name, *cpu, *price, &["a"]);
        }
        let apart = json!({"spec": {"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [
            {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "db"}}}]}}}});
        let (mut type_of, mut pods) = (BTreeMap::new(), BTreeMap::new());
        for (number, node_pods) in nodes.iter().enumerate() {
            let node = format!("n{number}");
            scene = scene.node(&node, "a", &json!({}));
            for (index, (tenths, is_db)) in node_pods.iter().enumerate() {
                let is_db = *is_db && index == 0;
                let name = format!("{}-{number}-{index}", if is_db { "db" } else { "web" });
                scene = scene.pod(&name, &node, &format!("{tenths}00m"), &if is_db { apart.clone() } else { json!({}) });
                pods.insert(format!("shop/{name}"), (node.clone(), *tenths, is_db));
            }
            type_of.insert(node, "m4".to_owned());
        }
        let target = run(&scene).target;
        let cost = |type_of: &BTreeMap<String, String>| type_of.values().map(|name| types[&**name].1).sum::<f64>();
        for step in &target.steps {
            let before = cost(&type_of);
            prop_assert!(step.nodes.len() <= budget);
            prop_assert!(step.nodes.iter().all(|node| type_of.remove(node).is_some()));
            for new in &step.new_nodes {
                prop_assert!(type_of.insert(new.name.clone(), new.instance_types[0].clone()).is_none());
            }
            for one in &step.moves {
                let pod = pods.get_mut(&one.pod).unwrap();
                prop_assert_eq!(&std::mem::replace(&mut pod.0, one.to.clone()), &one.from);
            }
            prop_assert!(pods.values().all(|(node, ..)| type_of.contains_key(node)), "{step:#?}");
            for (node, name) in &type_of {
                let on_node = || pods.values().filter(|pod| pod.0 == *node);
                prop_assert!(on_node().map(|pod| pod.1).sum::<i64>() <= types[&**name].0 * 10, "{node}: {step:#?}");
                prop_assert!(on_node().filter(|pod| pod.2).count() <= 1, "{node}: {step:#?}");
            }
            prop_assert!(cost(&type_of) < before);
            prop_assert_eq!(&HourlyPrice::new(before - cost(&type_of)), &step.savings_per_hour);
        }
        prop_assert_eq!((target.nodes.after, target.cost_per_hour.after), (type_of.len(), HourlyPrice::new(cost(&type_of))));
    }
}

#[test]
fn preference_is_a_blocker_only_if_the_pods_fit_without_it() {
    let spread = json!({"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": {}});
    let prefers = json!({"spec": {"topologySpreadConstraints": [spread]}});
    for (cpu, expected) in [("1", true), ("3", false)] {
        let scene = pool(&json!({}), 2, cpu)
            .offer("m4", 4, 0.1, &["a"])
            .change("web-1", &prefers)
            .change("web-2", &prefers);
        let blockers = run(&scene).blockers;
        assert_eq!(
            blockers
                .iter()
                .any(|blocker| blocker.fix.contains("PREFERENCE_POLICY")),
            expected,
            "{blockers:?}"
        );
    }
}
