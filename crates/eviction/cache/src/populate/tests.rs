//! Tests for the started watches, against a fake API server.

use std::time::Duration;

use belay_busy_rules::OwnerLookup;
use belay_client::watch::WatchMetrics;
use belay_holds::view::GroupKind;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::index::{BusyFacts, PodKey};
use crate::testing;
use belay_client::tasks::Tasks;
use belay_client::testing::{ApiServer, RecordedRequest, Reply};

const RULES: &str = "
- name: runner
  namespaces: [ci, shut]
  podSelector: {matchLabels: {app: runner}, matchExpressions: [{key: tier, operator: NotIn, values: [test]}]}
  owner: {group: ci.example, kind: Runner}
  linkedPods: {labelKey: job-of}
  states: [{state: Busy, when: owner.status.busy || linked.size() > 0}]
- name: member
  podSelector: {matchExpressions: [{key: member, operator: Exists}]}
  owner: {group: ci.example, kind: Pool, through: {group: gone.example, kind: Set}}
  states: [{state: Busy, when: owner.status.busy}]
- name: plain
  podSelector: {matchLabels: {app: plain}}
  states: [{state: Busy, when: 'true'}]
";

fn pod(namespace: &str, name: &str, labels: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": namespace, "name": name, "uid": format!("{namespace}/{name}"), "resourceVersion": "1",
            "labels": labels, "creationTimestamp": "2026-11-30T12:00:00Z",
            "ownerReferences": [{"apiVersion": "ci.example/v2", "kind": "Runner", "name": "r", "uid": "r-1",
                "controller": true}]}})
}

fn list(items: &[Value]) -> Reply {
    Reply::Json(
        json!({"kind": "List", "apiVersion": "v1", "metadata": {"resourceVersion": "1"}, "items": items}),
    )
}

/// Responds to list requests by label selector. Watches receive no events.
fn respond(request: &RecordedRequest) -> Reply {
    let query = |key: &str| request.query.get(key).map(String::as_str);
    if query("watch").is_some() {
        return Reply::Hang;
    }
    match (
        request.method_and_path.as_str(),
        query("labelSelector").unwrap_or_default(),
    ) {
        ("GET /api/v1/pods", "app=runner,tier notin (test)") => list(&[
            pod("ci", "one", &json!({"app": "runner"})),
            pod("other", "one", &json!({"app": "runner"})),
            pod("shut", "one", &json!({"app": "runner"})),
        ]),
        ("GET /api/v1/pods", "job-of") => list(&[pod("ci", "job", &json!({"job-of": "one"}))]),
        ("GET /api/v1/pods", "member" | "app=plain") => list(&[]),
        ("GET /apis/ci.example/v2/runners", "") => {
            list(&[json!({"apiVersion": "ci.example/v2", "kind": "Runner",
            "metadata": {"namespace": "ci", "name": "r", "uid": "r-1"}, "status": {"busy": true, "more": 1}})])
        }
        ("GET /apis/ci.example/v1/pools", "") => Reply::Status(403, "pools is forbidden"),
        _ => Reply::Status(404, "there is no such thing"),
    }
}

#[tokio::test]
async fn rule_inputs_are_watched_and_denial_affects_only_that_rule() {
    let api = ApiServer::start(respond).await;
    let (rules, selectors) = testing::rules(RULES);
    let (index, selectors, stop) = (
        Index::new(rules),
        Arc::new(selectors),
        CancellationToken::new(),
    );
    let watches = Watches {
        client: api.client.clone(),
        tasks: Tasks::new(stop.clone()),
        metrics: WatchMetrics::default(),
        stop: stop.clone(),
    };
    let resources = Resources::default();
    let rules = Rules {
        excluded_namespaces: vec!["kube-system".to_owned(), "shut".to_owned()],
        ..Rules::default()
    };
    let health = watch_busy_inputs(&watches, &index, &resources, &selectors, &rules);
    let wait_for_sync = async {
        while !health.are_governed_pods_synced()
            || health.inputs_ready(0).is_err()
            || health.inputs[1].iter().any(|one| one.settled().is_err())
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), wait_for_sync)
        .await
        .expect("the caches did not sync");

    let governed = |namespace: &str| {
        index.busy(
            &PodKey::new(namespace, "one"),
            None,
            |BusyFacts { governed, .. }| {
                governed.map(|governed| {
                    let owner = match governed.inputs.owner {
                        OwnerLookup::Owner(owner) => owner.object.clone(),
                        OwnerLookup::Missing | OwnerLookup::NotConfigured => Value::Null,
                    };
                    (governed.rule_index, owner, governed.inputs.linked.len())
                })
            },
        )
    };
    assert_eq!(
        governed("ci"),
        Some((Some(0), json!({"status": {"busy": true}}), 1)),
        "only the fields that the rule reads"
    );
    assert_eq!(
        governed("other"),
        None,
        "the pod's rule does not apply to this namespace"
    );
    assert_eq!(governed("shut"), None, "an excluded namespace");

    assert_eq!(
        (
            health.pods.len(),
            health.inputs.iter().map(Vec::len).collect::<Vec<_>>()
        ),
        (3, vec![2, 2, 0])
    );
    let error = health.inputs_ready(1).unwrap_err();
    assert!(
        error.contains("Pool.ci.example") && error.contains("pools is forbidden"),
        "{error}"
    );
    assert_eq!(
        health.inputs_ready(2),
        Ok(()),
        "the rule has no other inputs"
    );
    let served = |group: &str, kind: &str| resources.get(&GroupKind::new(group, kind)).is_some();
    assert!(served("ci.example", "Runner") && served("ci.example", "Pool"));
    assert!(
        !served("gone.example", "Set") && health.inputs[1].iter().any(Health::is_synced),
        "a kind that is not served is treated as synced"
    );

    let requests = api.take_requests();
    assert!(
        requests
            .iter()
            .all(|request| request.method_and_path.starts_with("GET ")),
        "nothing is written"
    );
    let lists_all = |request: &&RecordedRequest| {
        request.method_and_path == "GET /api/v1/pods"
            && !request.query.contains_key("labelSelector")
    };
    assert_eq!(
        requests.iter().filter(lists_all).count(),
        0,
        "no rule lists pods without a selector"
    );
    stop.cancel();
}

#[test]
fn unparsable_policy_is_invalid_and_unparsable_hold_is_skipped() {
    let guarded = |spec: Value| {
        serde_json::from_value::<DeserializeGuard<HandoverPolicy>>(json!({
            "apiVersion": "belay.dev/v1alpha1", "kind": "HandoverPolicy",
            "metadata": {"namespace": "ci", "name": "web", "uid": "h", "generation": 3}, "spec": spec,
        }))
        .unwrap()
    };
    let good = policy(&guarded(json!({"targetRef": {"name": "web"}})));
    assert!(
        matches!(&good.target, PolicyTarget::Name(name) if name == "web"),
        "{:?}",
        good.target
    );
    let newer = policy(&guarded(
        json!({"targetRef": {"name": "web"}, "handover": "Teleport"}),
    ));
    assert!(
        matches!(&newer.target, PolicyTarget::Invalid(problem) if problem.contains("Teleport")),
        "{:?}",
        newer.target
    );
    assert_eq!(
        (
            newer.view.name.as_str(),
            newer.uid.as_str(),
            newer.generation
        ),
        ("web", "h", 3),
        "an unparsable policy keeps its metadata, so that its status can be written"
    );

    let guarded = |reason: &str| {
        serde_json::from_value::<DeserializeGuard<EvictionHold>>(json!({
            "apiVersion": "belay.dev/v1alpha1", "kind": "EvictionHold",
            "metadata": {"namespace": "ci", "name": "w", "uid": "e"},
            "spec": {"victim": {"name": "w", "uid": "p"}, "reason": reason, "requestedAt": "2026-11-30T12:00:00Z",
                "deadline": "2026-11-30T13:00:00Z"},
        }))
        .unwrap()
    };
    assert_eq!(
        hold(&guarded("Retire")).map(|hold| hold.name),
        Some("w".to_owned())
    );
    assert_eq!(hold(&guarded("Moonlight")), None);
}
