//! Tests that a stale cache does not allow the eviction of a protected pod.

use super::*;

/// Returns the pod of the recorded eviction as the API server stores it, modified by `change`.
fn stored_pod(change: impl FnOnce(&mut Value)) -> Value {
    let set = controller("apps/v1", "ReplicaSet", "web-d7f965486", "r");
    let mut pod = pod("p", &set, &json!({}));
    pod["metadata"]["labels"] = json!({"pod-template-hash": "d7f965486", "rule": "plain"});
    change(&mut pod);
    pod
}

fn without_rule(pod: &mut Value) {
    pod["metadata"]["labels"]["rule"] = json!("none");
}

fn unowned(pod: &mut Value) {
    pod["metadata"]["ownerReferences"] = json!([]);
}

fn just_ready(pod: &mut Value) {
    pod["status"]["conditions"][0]["lastTransitionTime"] = json!(ago(0));
}

fn unready(pod: &mut Value) {
    pod["status"]["conditions"] = json!([]);
}

fn pending(pod: &mut Value) {
    unready(pod);
    pod["status"]["phase"] = json!("Pending");
}

#[tokio::test]
async fn protected_pod_is_held_if_cache_is_stale() {
    let both = |first: fn(&mut Value), second: fn(&mut Value)| {
        stored_pod(|pod| {
            first(pod);
            second(pod);
        })
    };
    let live = |pod: Value| vec![(POD, Reply::Json(pod))];
    let failed = || vec![(POD, Reply::Status(500, "etcdserver: request timed out"))];
    // Columns: name, cached pod, API server replies, expected decision.
    for (name, cached, replies, expected) in [
        (
            "uncached, selected by a rule",
            None,
            live(stored_pod(|_| {})),
            "Hold NotSeenYet",
        ),
        (
            "uncached, protected",
            None,
            live(stored_pod(without_rule)),
            "Hold NotSeenYet",
        ),
        ("uncached, not found", None, vec![], "Allow UnknownPod"),
        ("uncached, read fails", None, failed(), "Allow UnknownPod"),
        (
            "protected and cached as not ready, read fails",
            Some(both(without_rule, unready)),
            failed(),
            "Hold NotSeenYet",
        ),
        (
            "uncached, pending",
            None,
            live(stored_pod(pending)),
            "Allow UnknownPod",
        ),
        (
            "cached as pending, now running",
            Some(stored_pod(pending)),
            live(stored_pod(unready)),
            "Hold NotSeenYet",
        ),
        (
            "still not ready",
            Some(both(without_rule, unready)),
            live(both(without_rule, unready)),
            "Allow NotReady",
        ),
        (
            "cached as not ready, now ready and protected",
            Some(both(without_rule, unready)),
            live(stored_pod(without_rule)),
            "Hold NotSeenYet",
        ),
        (
            "just ready, not in the rule's cache yet",
            Some(both(unowned, just_ready)),
            live(both(unowned, just_ready)),
            "Hold NotSeenYet",
        ),
        (
            "long ready, not in the rule's cache",
            Some(stored_pod(unowned)),
            live(stored_pod(unowned)),
            "Allow NotProtected",
        ),
        (
            "protected, cache is current",
            Some(stored_pod(without_rule)),
            live(stored_pod(without_rule)),
            "Hold AwaitingDetach",
        ),
    ] {
        let api = api(&replies).await;
        let webhook = webhook_with_rules(Some(&api)).await;
        webhook.cache_deployment();
        let mut sink = IndexSink(webhook.handlers.index.clone());
        let read =
            |pod: Value| project::pod(&serde_json::from_value::<PodSubset>(pod).unwrap(), false);
        match cached {
            Some(pod) => sink.apply(read(pod)),
            None => sink.delete(read(stored_pod(|_| {}))),
        }
        let (decision, response) = webhook.evict(EVICTION).await;
        assert_eq!(decision, expected, "{name}: {response}");
    }
}

#[tokio::test]
async fn default_policy_notices_a_cordon_that_is_newer_than_the_cache() {
    let node = |is_cordoned: bool| {
        Reply::Json(
            json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-1"},
            "spec": {"unschedulable": is_cordoned}}),
        )
    };
    for (reply, expected) in [
        (node(true), "Hold NotSeenYet"),
        (node(false), "Allow NoRemovalSignal"),
        (Reply::Status(500, "timed out"), "Hold NotSeenYet"),
    ] {
        let pod = Reply::Json(stored_pod(without_rule));
        let api = api(&[(POD, pod), ("GET /api/v1/nodes/node-1", reply)]).await;
        let config = "evictionHold: {defaultPolicy: {enabled: true}}";
        let webhook = webhook_with_rules_and(config, Some(&api), |_| {}).await;
        webhook.cache_deployment();
        IndexSink(webhook.handlers.index.clone()).delete(Webhook::policy(&json!({})));

        let (decision, response) = webhook.evict(EVICTION).await;
        assert_eq!(decision, expected, "{response}");
    }
}

#[tokio::test]
async fn held_pod_cached_as_unready_is_not_rechecked() {
    let protected = stored_pod(without_rule);
    let api = api(&[(POD, Reply::Json(protected))]).await;
    let webhook = webhook_with_rules(Some(&api)).await;
    webhook.cache_deployment();
    let (decision, response) = webhook.evict(EVICTION).await;
    assert_eq!(decision, "Hold AwaitingDetach", "{response}");
    let flapping = stored_pod(|pod| {
        without_rule(pod);
        unready(pod);
    });
    let flapping = project::pod(
        &serde_json::from_value::<PodSubset>(flapping).unwrap(),
        false,
    );
    IndexSink(webhook.handlers.index.clone()).apply(flapping);
    let (decision, response) = webhook.evict(EVICTION).await;
    assert_eq!(decision, "Allow NotReady", "{response}");
}

#[tokio::test]
async fn unready_pod_allowed_by_rule_is_not_held_as_stale() {
    let since = Clock::wall()
        .checked_sub(SignedDuration::from_hours(7))
        .unwrap()
        .to_string();
    let busy_too_long = json!({"work": "", "belay.dev/busy-since": since,
        "belay.dev/managed": format!("{{\"belay.dev/busy-since\":\"{since}\"}}")});
    for (name, annotations, released, expected) in [
        ("idle", json!({}), false, "Allow NotReady"),
        (
            "released by its hold",
            json!({"work": ""}),
            true,
            "Allow NotReady",
        ),
        (
            "busy for longer than is allowed",
            busy_too_long,
            false,
            "Allow DeadlinePassed",
        ),
    ] {
        let pod = stored_pod(|pod| {
            unready(pod);
            pod["metadata"]["annotations"] = annotations;
        });
        let api = api(&[(POD, Reply::Json(pod.clone()))]).await;
        let webhook = webhook_with_rules(Some(&api)).await;
        webhook.cache_deployment();
        webhook.cache_pod(PLAIN, pod);
        if released {
            webhook.cache_hold(HoldReason::Busy, "Released");
        }
        let (decision, response) = webhook.evict(EVICTION).await;
        assert_eq!(decision, expected, "{name}: {response}");
    }
}

#[tokio::test]
async fn uncached_pod_is_not_held_if_policy_ignores_evictor() {
    let api = api(&[(POD, Reply::Json(stored_pod(without_rule)))]).await;
    let webhook = webhook_with_rules(Some(&api)).await;
    webhook.cache_deployment();
    let mut sink = IndexSink(webhook.handlers.index.clone());
    sink.delete(project::pod(
        &serde_json::from_value::<PodSubset>(stored_pod(without_rule)).unwrap(),
        false,
    ));
    assert_eq!(webhook.evict(EVICTION).await.0, "Hold NotSeenYet");
    webhook.protect(&json!({"targetRef": {"name": "web"}, "ignoreEvictors": ["drain*"]}));
    assert_eq!(webhook.evict(EVICTION).await.0, "Allow UnknownPod");
}

#[tokio::test]
async fn eviction_waits_for_caches_to_sync() {
    let pods = Health::new("pods", Gauge::default());
    let webhook =
        webhook_with_rules_and("", None, |handlers| handlers.health = vec![pods.clone()]).await;
    webhook.cache_deployment();
    let finish_sync = async {
        // Let the eviction start waiting first.
        tokio::task::yield_now().await;
        pods.mark_absent();
    };
    let ((decision, response), ()) = tokio::join!(webhook.evict(EVICTION), finish_sync);
    assert_eq!(decision, "Hold AwaitingDetach", "{response}");
}

/// Returns a watch that has synced and then lost its connection.
fn failing_watch(what: &str) -> Health {
    let health = Health::new(what, Gauge::default());
    health.mark_absent();
    health.report_error("connection timed out", false);
    health
}

#[tokio::test]
async fn new_pod_is_held_if_its_deployment_or_policy_may_be_uncached() {
    let ignoring = json!({"targetRef": {"name": "web"}, "ignoreEvictors": ["drain*"]});
    for (name, is_deployment_cached, policy, is_watch_failing, expected) in [
        (
            "the Deployment is uncached",
            false,
            None,
            false,
            "Hold NotSeenYet",
        ),
        (
            "no policy, and the watches work",
            true,
            None,
            false,
            "Allow UnknownPod",
        ),
        (
            "no policy, and a watch fails",
            true,
            None,
            true,
            "Hold NotSeenYet",
        ),
        (
            "the policy ignores the client, and a watch fails",
            true,
            Some(&ignoring),
            true,
            "Allow UnknownPod",
        ),
    ] {
        let api = api(&[(POD, Reply::Json(stored_pod(without_rule)))]).await;
        let health = is_watch_failing
            .then(|| failing_watch("HandoverPolicies"))
            .into_iter()
            .collect();
        let webhook =
            webhook_with_rules_and("", Some(&api), |handlers| handlers.health = health).await;
        if is_deployment_cached {
            webhook.cache_deployment();
            let mut sink = IndexSink(webhook.handlers.index.clone());
            sink.delete(project::pod(
                &serde_json::from_value::<PodSubset>(stored_pod(without_rule)).unwrap(),
                false,
            ));
            match policy {
                Some(spec) => webhook.protect(spec),
                None => belay_client::watch::Sink::<Policy>::replace(&mut sink, Vec::new()),
            }
        }
        assert_eq!(webhook.evict(EVICTION).await.0, expected, "{name}");
    }
}

#[tokio::test]
async fn read_on_a_silent_connection_is_repeated_on_a_new_one() {
    let (silent, working) = (
        api(&[(POD, Reply::Hang)]).await,
        api(&[(POD, Reply::Json(stored_pod(|_| {})))]).await,
    );
    let webhook = webhook_with_rules_and("", Some(&silent), |handlers| {
        handlers.live = handlers
            .live
            .take()
            .map(|live| live.with_fallback(working.client.clone()));
    })
    .await;
    assert_eq!(webhook.evict(EVICTION).await.0, "Hold NotSeenYet");
}

#[tokio::test]
async fn failed_read_of_an_uncached_pod_causes_a_warning() {
    let api = api(&[(POD, Reply::Status(500, "etcdserver: request timed out"))]).await;
    let (decision, response) = webhook_with_rules(Some(&api)).await.evict(EVICTION).await;
    assert_eq!(decision, "Allow UnknownPod");
    let warning = response["warnings"][0].as_str().unwrap_or_default();
    assert!(
        warning.ends_with("the pod could not be read: etcdserver: request timed out"),
        "{response}"
    );
}

#[tokio::test]
async fn failing_watch_of_holds_is_not_reported_as_a_failed_write() {
    use belay_holds::answer::{Allowed, Answer};

    for (watch, allowed, is_replaced) in [
        ("EvictionHolds", Allowed::NotRecorded, true),
        ("EvictionHolds", Allowed::DeadlinePassed, false),
        ("nodes", Allowed::NotRecorded, false),
    ] {
        let health = vec![failing_watch(watch)];
        let webhook = webhook_with_rules_and("", None, |handlers| handlers.health = health).await;
        let warning =
            crate::stale_cache::unseen_hold_warning(&webhook.handlers, &Answer::Allow(allowed));
        assert_eq!(warning.is_some(), is_replaced, "{watch}: {warning:?}");
    }
}

const POLICIES: &str = "GET /apis/belay.dev/v1alpha1/namespaces/default/handoverpolicies";

/// Returns a webhook that has cached the workload, but not the policy that the API server has.
async fn webhook_without_policy(spec: &Value, status: &str) -> (ApiServer, Webhook) {
    let condition = json!({"type": "Protected", "status": status, "reason": "Any", "message": "",
        "observedGeneration": 1, "lastTransitionTime": ago(0)});
    let policy = json!({"apiVersion": "belay.dev/v1alpha1", "kind": "HandoverPolicy", "spec": spec,
        "metadata": {"namespace": "default", "name": "web", "generation": 1}, "status": {"conditions": [condition]}});
    let api = api(&[
        (POD, Reply::Json(stored_pod(without_rule))),
        (
            POLICIES,
            Reply::Json(json!({"metadata": {}, "items": [policy]})),
        ),
        (
            "GET /apis/apps/v1/namespaces/default/deployments/web",
            Reply::Json(json!({"metadata": {"labels": {"added": "now"}}})),
        ),
    ])
    .await;
    let webhook = webhook_with_rules(Some(&api)).await;
    webhook.cache_deployment();
    belay_client::watch::Sink::<Policy>::replace(
        &mut IndexSink(webhook.handlers.index.clone()),
        Vec::new(),
    );
    (api, webhook)
}

#[tokio::test]
async fn pod_is_held_if_an_uncached_policy_reports_it_as_protected() {
    let (held, allowed) = ("Hold NotSeenYet", "Allow NotProtected");
    for (spec, status, expected) in [
        (json!({"targetRef": {"name": "web"}}), "True", held),
        (json!({"targetRef": {"name": "web"}}), "False", allowed),
        (json!({"targetRef": {"name": "other"}}), "True", allowed),
        (
            json!({"targetRef": {"name": "web"}, "ignoreEvictors": ["drain*"]}),
            "True",
            allowed,
        ),
        (
            json!({"selector": {"matchLabels": {"added": "now"}}}),
            "True",
            held,
        ),
        (
            json!({"selector": {"matchLabels": {"added": "never"}}}),
            "True",
            allowed,
        ),
    ] {
        let (_api, webhook) = webhook_without_policy(&spec, status).await;
        assert_eq!(webhook.evict(EVICTION).await.0, expected, "{spec} {status}");
    }
}

#[tokio::test]
async fn handover_starts_if_the_policy_is_cached_during_the_request() {
    let spec = json!({"targetRef": {"name": "web"}});
    let (api, webhook) = webhook_without_policy(&spec, "True").await;
    let catch_up = async {
        while !api
            .take_requests()
            .iter()
            .any(|request| request.method_and_path == POLICIES)
        {
            tokio::task::yield_now().await;
        }
        webhook.protect(&spec);
    };
    let ((decision, response), ()) = tokio::join!(webhook.evict(EVICTION), catch_up);
    assert_eq!(decision, "Hold AwaitingDetach", "{response}");
}
