use crate::resource::ConsolidationPlanStatus;
use belay_messages::{Reason, Unread, Warning};
use belay_plan::{
    BlockerReport, Change, CommandReport, Excluded, HourlyPrice, LaneReport, LaneResult, Move,
    NewNodeReport, NodeVerdict, Obstacle, PlanVerdict, Prices, Step, Target,
};
use serde_json::json;

use super::*;
use crate::truncate::MAX_PLAN_BYTES;

fn node(number: usize) -> String {
    format!("ip-10-0-0-{number}.eu-west-1.compute.internal")
}

/// Returns a plan with this many entries in each list.
fn plan(entries: usize) -> Plan {
    let moved = |number| Move {
        pod: format!("shop/web-{number}"),
        from: node(number),
        to: node(0),
    };
    let command = CommandReport {
        decision: "Delete",
        lane: "Cluster".into(),
        nodes: (0..entries.min(100)).map(node).collect(),
        node_pools: vec!["general".into()],
        savings_per_hour: Some(HourlyPrice::new(0.25)),
        replacement: None,
        moves: (0..entries).map(moved).collect(),
    };
    let (reason, message) = (
        Reason::Resources,
        "no node that stays has room for it".to_owned(),
    );
    let obstacle = |number| Obstacle {
        nodes: vec![node(number)],
        pod: None,
        reason,
        message: message.clone(),
    };
    let lane = LaneReport {
        name: "Cluster".into(),
        candidates: entries,
        budget: None,
        result: LaneResult::Found,
        sets: 4,
        searched_to_end: true,
        obstacles: (0..entries).map(obstacle).collect(),
        obstacles_left_out: 0,
    };
    let excluded = |number| Excluded {
        node: node(number),
        node_pool: None,
        reason,
        message: message.clone(),
    };
    Plan {
        planned_for: jiff::Timestamp::UNIX_EPOCH,
        command: Some(command.clone()),
        further: vec![command],
        lanes: vec![lane],
        excluded: (0..entries).map(excluded).collect(),
        exhausted: true,
        diagnosis: vec!["The search timed out.".into()],
        unread: Vec::new(),
        next_lane: None,
    }
}

/// Returns a target with this many steps, each with `nodes` nodes and ten moves per node.
fn savings(steps: usize, nodes: usize) -> Savings {
    let pod_move = |number| Move {
        pod: format!("shop/web-{number}"),
        from: node(number),
        to: node(0),
    };
    let (names, moves): (Vec<_>, _) = (
        (0..nodes).map(node).collect(),
        (0..nodes * 10).map(pod_move).collect(),
    );
    let step = Step {
        nodes: names.clone(),
        new_nodes: Vec::new(),
        moves,
        savings_per_hour: HourlyPrice::new(0.25),
    };
    let verdict = |number| NodeVerdict {
        is_underused: false,
        name: node(number),
        node_pool: None,
        price_per_hour: None,
        price_source: None,
        verdict: PlanVerdict::Keep,
        reason: None,
        message: Some("see --group-label".into()),
        autoscaler: None,
    };
    let blocker = BlockerReport {
        reason: Reason::Resources,
        nodes: names,
        cost_per_hour: HourlyPrice::new(0.25),
        savings_per_hour: Some(HourlyPrice::new(0.1)),
        message: "€".repeat(100),
        fix: "Pass --prices FILE.".into(),
    };
    Savings {
        lacks_applications: false,
        target: Target {
            nodes: Change {
                now: steps * nodes + 1,
                after: 1,
            },
            cost_per_hour: Change {
                now: HourlyPrice::new(20.0),
                after: HourlyPrice::new(10.0),
            },
            lower_bound_per_hour: Some(HourlyPrice::new(9.0)),
            bound_keeps_blocked_nodes: false,
            moves_to_spot: false,
            pod_moves: steps * nodes * 10,
            steps: vec![step; steps],
        },
        warnings: vec![Warning::new(
            WarningReason::EstimatedPrices,
            "Pass --prices FILE.",
        )],
        blockers: vec![blocker; steps],
        nodes: (0..steps * nodes).map(verdict).collect(),
        prices: Prices {
            currency: "USD",
            sources: Vec::new(),
            message: String::new(),
        },
    }
}

/// Publishes a plan with a small target.
fn published(plan: &Plan, kept_by: Vec<KeptBy>) -> Published {
    super::published(plan.clone(), savings(1, 1), kept_by, MAX_PLAN_BYTES)
}

fn size(published: &Published) -> usize {
    serde_json::to_vec(published).unwrap().len()
}

fn fields(published: &Published) -> Map<String, Value> {
    serde_json::from_value(json!(published)).unwrap()
}

#[test]
fn large_plan_is_truncated_and_counts_omitted_entries() {
    let small = published(&plan(3), Vec::new());
    assert_eq!(
        (small.left_out, small.total),
        (
            None,
            Total {
                nodes: 6,
                savings_per_hour: Some(HourlyPrice::new(0.5))
            }
        )
    );
    let large = published(&plan(5000), Vec::new());
    assert!(
        (MAX_PLAN_BYTES / 2..=MAX_PLAN_BYTES).contains(&size(&large)),
        "{}",
        size(&large)
    );
    let (omitted, truncated) = (large.left_out.unwrap(), large.plan);
    assert_eq!(truncated.excluded.len() + omitted.excluded, 5000);
    assert_eq!(
        truncated.lanes[0].obstacles.len() + truncated.lanes[0].obstacles_left_out,
        5000
    );
    assert_eq!(
        commands(&truncated)
            .map(|command| command.moves.len())
            .sum::<usize>()
            + omitted.moves,
        10_000
    );
    assert_eq!(
        (omitted.nodes, omitted.further, large.total.nodes),
        (0, 0, 200)
    );
}

#[test]
fn large_target_keeps_totals_and_first_steps_and_counts_omitted_entries() {
    for (steps, nodes, has_whole_steps) in [
        (1000, 2, true),
        (200, 10, true),
        (2, 1000, false),
        (1, 3000, false),
    ] {
        let large = super::published(plan(500), savings(steps, nodes), Vec::new(), MAX_PLAN_BYTES);
        assert!(
            size(&large) <= MAX_PLAN_BYTES,
            "{steps} steps: {} bytes",
            size(&large)
        );
        let (
            omitted,
            Savings {
                target,
                blockers,
                nodes: verdicts,
                warnings,
                ..
            },
        ) = (large.left_out.unwrap(), large.savings);
        assert_eq!(
            (target.nodes.now, target.pod_moves),
            (steps * nodes + 1, steps * nodes * 10)
        );
        assert_eq!(target.steps.len() + omitted.steps, steps);
        assert_eq!(
            (target.steps.len() > 1, omitted.step_moves == 0),
            (has_whole_steps, has_whole_steps)
        );
        assert_eq!(target.steps[0].moves.len() + omitted.step_moves, nodes * 10);
        assert_eq!(target.steps[0].nodes.len() + omitted.step_nodes, nodes);
        assert_eq!(verdicts.len() + omitted.verdicts, steps * nodes);
        assert_eq!(blockers.len() + omitted.blockers, steps);
        let blocker_nodes: usize = blockers.iter().map(|blocker| blocker.nodes.len()).sum();
        assert_eq!(
            blocker_nodes + omitted.blocker_nodes,
            blockers.len() * nodes
        );
        assert_eq!((omitted.nodes, warnings.len()), (0, 1));
    }
}

#[test]
fn huge_step_is_shortened_but_not_omitted() {
    let new_node = |number: usize| NewNodeReport {
        name: format!("general (new {number})"),
        node_pool: "general".into(),
        instance_types: vec!["m7i.4xlarge".into()],
        zones: vec!["eu-west-1a".into()],
        capacity_types: vec!["on-demand".into()],
    };
    for empty_steps in [0, 2] {
        let mut full = savings(1, 5000);
        let mut huge = full.target.steps.remove(0);
        let empty = Step {
            nodes: vec![node(0)],
            new_nodes: Vec::new(),
            moves: Vec::new(),
            savings_per_hour: HourlyPrice::new(1.0),
        };
        huge.moves = vec![huge.moves[0].clone(); 150_000];
        huge.new_nodes = (0..1000).map(new_node).collect();
        full.target.steps = vec![empty.clone(); empty_steps];
        full.target.steps.extend([huge, empty]);
        let large = super::published(plan(500), full, Vec::new(), MAX_PLAN_BYTES);
        assert!(size(&large) <= MAX_PLAN_BYTES, "{} bytes", size(&large));
        let (omitted, target) = (large.left_out.unwrap(), large.savings.target);
        assert_eq!((target.steps.len(), omitted.steps), (empty_steps + 1, 1));
        let step = &target.steps[empty_steps];
        assert_eq!(step.nodes.len() + omitted.step_nodes, 5000);
        assert_eq!(step.new_nodes.len() + omitted.step_new_nodes, 1000);
        assert_eq!(step.moves.len() + omitted.step_moves, 150_000);
        assert!(
            step.nodes.len() >= 500,
            "deletion costs can rank 500 nodes, but {} are listed",
            step.nodes.len()
        );
    }
}

#[test]
fn long_message_does_not_exceed_the_size_limit() {
    let unread = vec![Unread {
        kind: "InstanceTypes".into(),
        message: "€".repeat(MAX_PLAN_BYTES),
    }];
    let published = published(&Plan { unread, ..plan(3) }, Vec::new());
    assert!(size(&published) <= MAX_PLAN_BYTES && published.left_out.is_none());
}

#[test]
fn status_of_an_earlier_version_gets_a_target() {
    let new = published(&plan(3), Vec::new());
    let mut old = fields(&new);
    old.retain(|key, _| !["target", "warnings", "blockers", "nodes", "prices"].contains(&&**key));
    let stored: ConsolidationPlanStatus = serde_json::from_value(old.into()).unwrap();
    assert_eq!(patch(&stored.plan, &new), Some(fields(&new)));
}

#[test]
fn timed_out_target_replaces_target_only_if_cheaper() {
    let target = |cost: f64, reason| {
        let mut savings = Savings {
            warnings: vec![Warning::new(reason, "")],
            ..savings(1, 1)
        };
        savings.target.cost_per_hour.after = HourlyPrice::new(cost);
        savings
    };
    let (timed_out, finished) = (
        WarningReason::SearchTimedOut,
        WarningReason::EstimatedPrices,
    );
    let table = [
        (11.0, timed_out, true),
        (10.0, timed_out, true),
        (9.0, timed_out, false),
        (11.0, finished, false),
    ];
    for (cost, reason, expected) in table {
        assert_eq!(
            is_no_cheaper(&target(10.0, timed_out), &target(cost, reason)),
            expected,
            "{cost} {reason:?}"
        );
    }
}

#[test]
fn timestamp_and_set_counts_do_not_cause_a_write() {
    let stored = fields(&published(&plan(3), Vec::new()));
    let mut later = plan(3);
    (later.planned_for, later.lanes[0].sets) = (jiff::Timestamp::MAX, 9);
    assert_eq!(patch(&stored, &published(&later, Vec::new())), None);
    later.exhausted = false;
    assert!(patch(&stored, &published(&later, Vec::new())).is_some());
}

#[test]
fn patch_replaces_plan_and_keeps_execution_status() {
    let (mut unpriced, mut empty) = (plan(2), plan(0));
    unpriced.command.as_mut().unwrap().savings_per_hour = None;
    (empty.command, empty.further) = (None, Vec::new());
    let refused = json!([{"nodePool": "general", "message": "no"}]);
    let mut status = json!({"refused": refused});
    for plan in [plan(3), unpriced, empty] {
        let new = published(&plan, Vec::new());
        let stored: ConsolidationPlanStatus = serde_json::from_value(status.clone()).unwrap();
        json_patch::merge(&mut status, &patch(&stored.plan, &new).unwrap().into());
        let mut expected = json!(new);
        expected["refused"] = refused.clone();
        assert_eq!(status, expected);
    }
    assert_eq!(
        status["total"],
        json!({"nodes": 0, "savingsPerHour": "0.0000"})
    );
}

#[test]
fn pool_blocker_is_reported_once_regardless_of_message() {
    let blocker = |by: &str, message: &str| KeptBy {
        node_pool: "a".into(),
        by: by.into(),
        message: message.into(),
        is_named_in_message: false,
    };
    let stored = fields(&published(&plan(1), vec![blocker("the pod a/b", "so")]));
    let new = published(
        &plan(1),
        vec![
            blocker("the pod a/b", "otherwise"),
            blocker("the pod a/c", "so"),
        ],
    );
    assert_eq!(new_blockers(&stored, &new), [&blocker("the pod a/c", "so")]);
}

#[test]
fn timed_out_search_replaces_plan_only_if_better() {
    let timed_out = |entries| Plan {
        next_lane: Some("Cluster".into()),
        ..plan(entries)
    };
    for (new, expected) in [
        (timed_out(2), true),
        (timed_out(3), true),
        (timed_out(4), false),
        (plan(2), false),
    ] {
        assert_eq!(is_no_better(&timed_out(3), &new), expected);
    }
    let (empty, mut unpriced) = (
        Plan {
            command: None,
            further: Vec::new(),
            ..timed_out(3)
        },
        timed_out(3),
    );
    unpriced
        .command
        .iter_mut()
        .chain(&mut unpriced.further)
        .for_each(|command| command.savings_per_hour = None);
    assert!(is_no_better(&unpriced, &empty) && !is_no_better(&empty, &unpriced));
}
