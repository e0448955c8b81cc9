use belay_simulate::Reason;
use belay_simulate::plan::{Excluded, LaneReport, LaneResult, Move, Obstacle};
use serde_json::json;

use super::*;
use belay_api::ConsolidationPlanStatus;

fn node(number: usize) -> String {
    format!("ip-10-0-0-{number}.eu-west-1.compute.internal")
}

/// Returns a plan with this many entries in each list.
fn plan(entries: usize) -> Plan {
    let moved = |number| Move { pod: format!("shop/web-{number}"), from: node(number), to: node(0) };
    let command = CommandReport {
        decision: "Delete",
        lane: "Cluster".into(),
        nodes: (0..entries.min(100)).map(node).collect(),
        node_pools: vec!["general".into()],
        savings_per_hour: Some("0.2500".into()),
        replacement: None,
        moves: (0..entries).map(moved).collect(),
    };
    let (reason, message) = (Reason::Resources, "no node that stays has room for it".to_owned());
    let obstacle = |number| Obstacle { nodes: vec![node(number)], pod: None, reason, message: message.clone() };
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
    let excluded = |number| Excluded { node: node(number), node_pool: None, reason, message: message.clone() };
    Plan {
        planned_for: jiff::Timestamp::UNIX_EPOCH,
        command: Some(command.clone()),
        further: vec![command],
        lanes: vec![lane],
        excluded: (0..entries).map(excluded).collect(),
        exhausted: true,
        diagnosis: vec![format!("{TIME_WAS_UP} after 4 sets")],
        unread: Vec::new(),
        next_lane: None,
    }
}

fn fields(published: &Published) -> Map<String, Value> {
    serde_json::from_value(json!(published)).unwrap()
}

#[test]
fn large_plan_is_truncated_and_counts_omitted_entries() {
    let small = published(&plan(3), Vec::new());
    assert_eq!((small.left_out, small.total), (None, Total { nodes: 6, savings_per_hour: Some("0.5000".into()) }));
    let large = published(&plan(5000), Vec::new());
    assert!((MAX_PLAN_BYTES / 2..=MAX_PLAN_BYTES).contains(&size(&large)), "{}", size(&large));
    let (omitted, truncated) = (large.left_out.unwrap(), large.plan);
    assert_eq!(truncated.excluded.len() + omitted.excluded, 5000);
    assert_eq!(truncated.lanes[0].obstacles.len() + truncated.lanes[0].obstacles_left_out, 5000);
    assert_eq!(commands(&truncated).map(|command| command.moves.len()).sum::<usize>() + omitted.moves, 10_000);
    assert_eq!((omitted.nodes, omitted.further, large.total.nodes), (0, 0, 200));
}

#[test]
fn timestamp_and_set_counts_do_not_cause_a_write() {
    let stored = fields(&published(&plan(3), Vec::new()));
    let mut later = plan(3);
    (later.planned_for, later.lanes[0].sets) = (jiff::Timestamp::MAX, 9);
    later.diagnosis = vec![format!("{TIME_WAS_UP} after 9 sets")];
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
    assert_eq!(status["total"], json!({"nodes": 0, "savingsPerHour": "0.0000"}));
}

#[test]
fn pool_blocker_is_reported_once_regardless_of_message() {
    let blocker = |by: &str, message: &str| KeptBy { node_pool: "a".into(), by: by.into(), message: message.into() };
    let stored = fields(&published(&plan(1), vec![blocker("the pod a/b", "so")]));
    let new = published(&plan(1), vec![blocker("the pod a/b", "otherwise"), blocker("the pod a/c", "so")]);
    assert_eq!(new_blockers(&stored, &new), [&blocker("the pod a/c", "so")]);
}

#[test]
fn timed_out_search_replaces_plan_only_if_better() {
    let timed_out = |entries| Plan { next_lane: Some("Cluster".into()), ..plan(entries) };
    for (new, expected) in [(timed_out(2), true), (timed_out(3), true), (timed_out(4), false), (plan(2), false)] {
        assert_eq!(is_no_better(&timed_out(3), &new), expected);
    }
    let (empty, mut unpriced) = (Plan { command: None, further: Vec::new(), ..timed_out(3) }, timed_out(3));
    unpriced.command.iter_mut().chain(&mut unpriced.further).for_each(|command| command.savings_per_hour = None);
    assert!(is_no_better(&unpriced, &empty) && !is_no_better(&empty, &unpriced));
}
