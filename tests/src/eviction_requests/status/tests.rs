use serde_json::{Value, json};

use super::*;

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_second(1_796_047_200 + seconds).unwrap()
}

fn pod() -> Pod {
    serde_json::from_value(json!({
        "metadata": {"name": "web", "uid": "p"},
        "spec": {"containers": [], "evictionResponders": [
            {"name": "b.io/x", "priority": 2000}, {"name": "a.io/y", "priority": 11000},
            {"name": "a.io/x", "priority": 11000}, {"name": "z.com/x", "priority": 11000}]},
    }))
    .unwrap()
}

fn request(requester: &str, intent: &str) -> EvictionRequest {
    let target = json!({"pod": {"name": "web", "uid": "p"}});
    serde_json::from_value(
        json!({"spec": {"target": target, "requester": requester, "intent": intent}}),
    )
    .unwrap()
}

/// Applies status updates until nothing changes.
fn run(requests: &[EvictionRequest], pod: Option<&Pod>, status: &Value, now: Timestamp) -> Value {
    let mut eviction: Eviction = serde_json::from_value(
        json!({"spec": {"target": {"pod": {"name": "web", "uid": "p"}}}, "status": status}),
    )
    .unwrap();
    while let Some(status) = next(&eviction, &Observed { requests, pod, now }) {
        eviction.status = Some(status);
    }
    serde_json::to_value(eviction.status.unwrap()).unwrap()
}

fn states(status: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let targets = status["targetResponders"].as_array().unwrap();
    targets
        .iter()
        .map(|target| (text(&target["name"]), text(&target["state"])))
        .collect()
}

fn reasons(status: &Value) -> (String, String) {
    let condition = |index: usize| {
        format!(
            "{} {}",
            status["conditions"][index]["status"], status["conditions"][index]["reason"]
        )
    };
    (condition(0), condition(1))
}

#[test]
fn responders_are_ordered_by_priority_then_reversed_domain() {
    let status = run(
        &[request("acme.io/r", EVICTION)],
        Some(&pod()),
        &json!({}),
        at(0),
    );
    let names: Vec<_> = states(&status).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["z.com/x", "a.io/x", "a.io/y", "b.io/x", IMPERATIVE]);
    assert_eq!(states(&status)[0].1, ACTIVE);
    assert_eq!(status["responders"][0]["startTime"], "2026-11-30T14:00:00Z");
    assert!(status["responders"][1]["startTime"].is_null());
}

#[test]
fn next_responder_activates_on_completion_or_missed_heartbeat() {
    let requests = [request("acme.io/r", EVICTION)];
    let mut status = run(&requests, Some(&pod()), &json!({}), at(0));
    status["responders"][0]["completionTime"] = json!("2026-11-30T14:00:30Z");
    let mut status = run(&requests, Some(&pod()), &status, at(30));
    assert_eq!(
        (states(&status)[0].1.as_str(), states(&status)[1].1.as_str()),
        (COMPLETED, ACTIVE)
    );
    status["responders"][1]["heartbeatTime"] = json!("2026-11-30T14:01:00Z");
    let status = run(&requests, Some(&pod()), &status, at(60 + 1199));
    assert_eq!(states(&status)[1].1, ACTIVE);
    let status = run(&requests, Some(&pod()), &status, at(60 + 1200));
    assert_eq!(
        (states(&status)[1].1.as_str(), states(&status)[2].1.as_str()),
        (INTERRUPTED, ACTIVE)
    );
}

#[test]
fn eviction_ends_when_pod_requests_or_responders_are_gone() {
    let requests = [
        request("acme.io/r", EVICTION),
        request("acme.io/s", WITHDRAWN),
    ];
    let status = run(&requests, Some(&pod()), &json!({}), at(0));
    let gone = run(&requests, None, &status, at(1));
    assert_eq!(
        reasons(&gone),
        (
            r#""False" "Succeeded""#.into(),
            r#""True" "PodDeleted""#.into()
        )
    );
    assert_eq!(states(&gone)[0].1, INTERRUPTED);
    for remaining_requests in [&requests[1..], &[]] {
        let withdrawn = run(remaining_requests, Some(&pod()), &status, at(1));
        assert_eq!(
            reasons(&withdrawn).0,
            r#""True" "CanceledDueToNoRequesters""#
        );
        assert_eq!(states(&withdrawn)[0].1, CANCELED);
        let intents: Vec<_> = withdrawn["requesters"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| &one["intent"])
            .collect();
        assert_eq!(intents, [WITHDRAWN, WITHDRAWN]);
    }
    let pod_without_responders: Pod =
        serde_json::from_value(json!({"metadata": {"name": "web", "uid": "p"}})).unwrap();
    let mut last_responder_active =
        run(&requests, Some(&pod_without_responders), &json!({}), at(0));
    assert_eq!(
        states(&last_responder_active),
        [(IMPERATIVE.to_owned(), ACTIVE.to_owned())]
    );
    let gone = run(&requests, None, &last_responder_active, at(1));
    assert_eq!(
        (states(&gone)[0].1.as_str(), reasons(&gone).1.as_str()),
        (COMPLETED, r#""True" "PodDeleted""#)
    );
    last_responder_active["responders"][0]["completionTime"] = json!("2026-11-30T14:00:30Z");
    assert_eq!(
        reasons(&run(
            &requests,
            Some(&pod_without_responders),
            &last_responder_active,
            at(30)
        ))
        .0,
        r#""True" "NoFurtherResponder""#
    );
}
