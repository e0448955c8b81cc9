use belay_plan_controller::objects::Objects;
use belay_planner::ValidationFailure;
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::*;

/// One minute before the scheduled budget starts.
const START: &str = "2026-03-02T08:59:00Z";

/// Returns a NodePool that allows one disruption, except from 09:00 to 10:00, and its nodes `a` and `b`.
fn cluster() -> Value {
    let meta = |name: &str| {
        json!({"name": name, "resourceVersion": "1",
            "labels": {"karpenter.sh/nodepool": "general", "karpenter.sh/initialized": "true"}})
    };
    let node = |name: &str| {
        json!({"metadata": meta(name), "spec": {"providerID": name},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]}})
    };
    let claim = |name: &str| {
        json!({"metadata": meta(name),
            "status": {"providerID": name, "lastPodEventTime": "2026-03-02T08:00:00Z", "conditions": []}})
    };
    let budgets = json!([{"nodes": "0", "reasons": ["Underutilized"]}, {"nodes": "1"},
        {"nodes": "0", "schedule": "0 9 * * *", "duration": "1h"}]);
    json!({"Node": [node("a"), node("b")], "NodeClaim": [claim("a"), claim("b")],
        "NodePool": [{"metadata": {"name": "general"}, "spec": {"disruption": {"budgets": budgets}}}]})
}

fn evaluate(previous: Option<Evaluation>, cluster: &Value, now: Timestamp) -> Option<Evaluation> {
    let cache = Objects::new(tokio::sync::watch::Sender::new(0));
    let read = |kind: Kind| {
        let objects = cluster[kind.name()].as_array().unwrap().iter();
        objects
            .map(|object| cache.entry(kind.read_json(&object.to_string()).unwrap()))
            .collect()
    };
    let options = PlanOptions {
        execute_node_pools: vec!["general".into()],
        ..PlanOptions::default()
    };
    Evaluation::current(previous, &read, &|| now, &options, vec!["a".into()])
}

#[test]
fn result_is_reused_until_an_input_changes_or_a_budget_starts() {
    let start: Timestamp = START.parse().unwrap();
    let condition = |type_: &str| json!([{"type": type_, "status": "True"}]);
    // The changed field, its value, the seconds that pass, and the outcome.
    let table = [
        ("/Node/1/metadata/resourceVersion", json!("2"), 59, "reused"),
        (
            "/NodeClaim/1/status/lastPodEventTime",
            json!(START),
            1,
            "reused",
        ),
        (
            "/NodeClaim/1/status/conditions",
            condition("Consolidatable"),
            1,
            "reused",
        ),
        (
            "/NodeClaim/1/status/conditions",
            condition("Drifted"),
            1,
            "granted",
        ),
        (
            "/NodeClaim/1/status/conditions",
            condition("Rebooting"),
            1,
            "paused",
        ),
        (
            "/Node/1/status/conditions/0/status",
            json!("False"),
            1,
            "paused",
        ),
        ("/Node", json!([cluster()["Node"][0]]), 1, "granted"),
        (
            "/NodePool/0/spec/disruption/budgets/1/nodes",
            json!("0"),
            1,
            "no budget",
        ),
        ("/NodePool", json!([]), 1, "unknown"),
        ("", cluster(), 60, "no budget"),
        ("", cluster(), -1, "granted"),
    ];
    for (field, value, seconds, expected) in table {
        let mut objects = cluster();
        let first = evaluate(None, &objects, start).unwrap();
        assert!(matches!(first.pause, Ok(None)));
        *objects.pointer_mut(field).unwrap() = value;
        let outcome = match evaluate(
            Some(first),
            &objects,
            start + SignedDuration::from_secs(seconds),
        ) {
            None => "unknown",
            Some(Evaluation { period, .. }) if period.start == start => "reused",
            Some(Evaluation {
                pause: Ok(None), ..
            }) => "granted",
            Some(Evaluation {
                pause: Ok(Some(_)), ..
            }) => "paused",
            Some(Evaluation {
                pause: Err(invalid),
                ..
            }) if invalid.reason == ValidationFailure::NoBudget => "no budget",
            Some(_) => "withdrawn",
        };
        assert_eq!(outcome, expected, "{field} after {seconds} s");
    }
}
