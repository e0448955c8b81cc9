//! Tests that call the endpoints with reviews recorded from an API server.

mod busy_evictions;
mod canary;
mod handovers;
mod pinned;
mod server;

use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::body::Body;
use belay_holds::view::handover::RECORDS_ANNOTATION;
use http::{Method, Request, StatusCode, header};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tower::ServiceExt as _;

use super::recorder::{Entry, Operation};
use super::*;
use belay_cache::index::{IndexSink, ObservedNode, Policy, PolicyTarget};
use belay_cache::project;
use belay_cache::testing;
use belay_client::watch::Sink as _;
use belay_cache::subset::{DeploymentSubset, NodeSubset, PodSubset, ReplicaSetSubset};
use belay_config::Config;

pub(super) const EVICTION: &str =
    include_str!("../../../../tests/fixtures/admission-reviews/pod-eviction-by-kubectl-drain.json");
const DRY_RUN: &str = include_str!(
    "../../../../tests/fixtures/admission-reviews/pod-eviction-by-kubectl-drain-dryrun-server.json"
);
const CREATION: &str =
    include_str!("../../../../tests/fixtures/admission-reviews/pod-create-by-replicaset.json");

/// A webhook and the receiving end of its recorder's queue.
pub(super) struct Webhook {
    pub(super) handlers: Arc<Handlers>,
    records: mpsc::Receiver<Entry>,
}

impl Webhook {
    /// Creates a webhook with this configuration and an empty cache.
    pub(super) fn new(config: &Config) -> Self {
        Self::with_setup(config, |_| {})
    }

    fn with_setup(config: &Config, set_up: impl FnOnce(&mut Handlers)) -> Self {
        let metrics = Arc::new(Metrics::default());
        let (recorder, records) = Recorder::queue(Arc::clone(&metrics));
        let (rules, rule_selectors) = config.busy_hints.compile().unwrap();
        let settings = Arc::new(ArcSwap::from_pointee(Settings::from_config(
            config,
            "belay-system",
        )));
        let mut handlers = Handlers {
            rule_selectors: Arc::new(rule_selectors),
            replica: "belay-webhook-1".to_owned(),
            ..Handlers::new(Index::new(rules), settings, recorder, metrics)
        };
        set_up(&mut handlers);
        Self {
            handlers: Arc::new(handlers),
            records,
        }
    }

    /// Adds the protected Deployment `default/web` to the cache. Its only pod is ready, and is the target of the recorded
    /// eviction.
    pub(super) fn cache_deployment(&self) {
        let owner = |kind: &str, name: &str, uid: &str| json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": uid, "controller": true}]);
        let deployment = json!({
            "metadata": {"namespace": "default", "name": "web", "uid": "d", "generation": 1, "resourceVersion": "1",
                "annotations": {"deployment.kubernetes.io/revision": "1", RECORDS_ANNOTATION: "[]"}},
            "spec": {"replicas": 1, "selector": {"matchLabels": {"app": "web"}}},
            "status": {"observedGeneration": 1, "replicas": 1, "updatedReplicas": 1, "availableReplicas": 1},
        });
        let set = json!({
            "metadata": {"namespace": "default", "name": "web-d7f965486", "uid": "r",
                "annotations": {"deployment.kubernetes.io/revision": "1"},
                "labels": {"pod-template-hash": "d7f965486"}, "ownerReferences": owner("Deployment", "web", "d")},
        });
        let pod = json!({
            "metadata": {"namespace": "default", "name": "web-d7f965486-ppzlz", "uid": "p",
                "labels": {"pod-template-hash": "d7f965486"}, "ownerReferences": owner("ReplicaSet", "web-d7f965486", "r")},
            "spec": {"nodeName": "node-1"},
            "status": {"phase": "Running", "conditions": [
                {"type": "Ready", "status": "True", "lastTransitionTime": "2026-11-29T23:00:00Z"}]},
        });
        let mut sink = IndexSink(self.handlers.index.clone());
        let node: NodeSubset =
            serde_json::from_value(json!({"metadata": {"name": "node-1"}})).unwrap();
        sink.apply(ObservedNode {
            view: project::node(&node),
            at: Clock::wall(),
        });
        sink.apply(project::deployment(
            &serde_json::from_value::<DeploymentSubset>(deployment).unwrap(),
        ));
        sink.apply(project::replica_set(
            &serde_json::from_value::<ReplicaSetSubset>(set).unwrap(),
        ));
        sink.apply(project::pod(
            &serde_json::from_value::<PodSubset>(pod).unwrap(),
            false,
        ));
        self.protect(&json!({"targetRef": {"name": "web"}}));
    }

    /// Protects the Deployment with a policy that has this spec.
    fn protect(&self, spec: &Value) {
        IndexSink(self.handlers.index.clone()).apply(Self::policy(spec));
    }

    fn policy(spec: &Value) -> Policy {
        let policy: belay_resources::HandoverPolicy = serde_json::from_value(json!({
            "apiVersion": "belay.dev/v1alpha1", "kind": "HandoverPolicy",
            "metadata": {"namespace": "default", "name": "web", "uid": "h"}, "spec": spec,
        }))
        .unwrap();
        Policy {
            view: project::policy(&policy),
            target: PolicyTarget::parse(Some("web"), None),
            generation: 1,
            resource_version: "1".into(),
            uid: "h".into(),
            status: None,
        }
    }

    /// Adds a hold for the pod of the recorded eviction to the cache.
    fn cache_handover_hold(&self) {
        self.cache_handover_hold_with(&json!({}));
    }

    /// Adds that hold to the cache with this status.
    fn cache_handover_hold_with(&self, status: &Value) {
        let requested = Clock::wall() - jiff::SignedDuration::from_mins(2);
        let hold = json!({
            "status": status,
            "apiVersion": "belay.dev/v1alpha1", "kind": "EvictionHold",
            "metadata": {"namespace": "default", "name": "web-d7f965486-ppzlz-p", "uid": "e"},
            "spec": {
                "victim": {"name": "web-d7f965486-ppzlz", "uid": "p", "node": "node-1", "templateHash": "d7f965486"},
                "workload": {"kind": "Deployment", "name": "web", "uid": "d"}, "reason": "Handover",
                "requestedAt": requested, "deadline": requested + jiff::SignedDuration::from_mins(1)},
        });
        let hold: belay_resources::EvictionHold = serde_json::from_value(hold).unwrap();
        IndexSink(self.handlers.index.clone()).apply(project::hold(&hold));
    }

    async fn post(
        &self,
        path: &str,
        content_type: &str,
        body: impl Into<Body>,
    ) -> (StatusCode, String) {
        let request = Request::builder()
            .method(Method::POST)
            .uri(path)
            .header(header::CONTENT_TYPE, content_type)
            .body(body.into())
            .unwrap();
        let response = router(Arc::clone(&self.handlers))
            .oneshot(request)
            .await
            .unwrap();
        let status = response.status();
        let bytes = response.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(bytes.to_vec()).unwrap())
    }

    /// Posts a valid review and returns its `response`.
    async fn review(&self, path: &str, body: impl Into<String>) -> Value {
        let (status, text) = self.post(path, "application/json", body.into()).await;
        assert_eq!(status, StatusCode::OK, "{text}");
        let answer: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(
            (&answer["kind"], &answer["apiVersion"]),
            (&json!("AdmissionReview"), &json!("admission.k8s.io/v1"))
        );
        answer["response"].clone()
    }
}

/// Spawns a request that blocks, and asserts that the runtime still runs another task.
fn assert_other_tasks_run<T: Send + 'static>(
    runtime: &Runtime,
    request: impl Future<Output = T> + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    let (sender, receiver) = std::sync::mpsc::channel();
    let start_sender = sender.clone();
    let request = runtime.spawn(async move {
        start_sender.send("begun").unwrap();
        request.await
    });
    assert_eq!(receiver.recv(), Ok("begun"));
    runtime.spawn(async move { sender.send("passed") });
    assert_eq!(receiver.recv_timeout(Duration::from_mins(1)), Ok("passed"));
    request
}

#[test]
fn slow_review_does_not_block_other_requests() {
    let rules = "busyHints: {enabled: true, rules: [{name: a, podSelector: {matchLabels: {a: b}}, states: [{state: Busy, when: 'true'}]}]}";
    for (config, body) in [
        ("", format!("{EVICTION}{}", " ".repeat(LARGE_BODY))),
        (rules, EVICTION.to_owned()),
    ] {
        let (runtime, webhook) = (runtime().unwrap(), Webhook::new(&testing::config(config)));
        webhook.cache_deployment();
        let handlers = Arc::clone(&webhook.handlers);
        let blocking_guard = handlers.victims.lock();
        let eviction = assert_other_tasks_run(&runtime, async move {
            webhook.review(EVICTION_PATH, body).await
        });
        drop(blocking_guard);
        assert_eq!(runtime.block_on(eviction).unwrap()["status"]["code"], 429);
    }
}

#[tokio::test]
async fn parsable_review_gets_200_regardless_of_content() {
    let webhook = Webhook::new(&testing::config(""));
    let request = |request: Value| {
        json!({"apiVersion": "admission.k8s.io/v1", "request": request}).to_string()
    };
    let table = [
        ("the request has only a uid", request(json!({"uid": "u"}))),
        (
            "null fields",
            request(
                json!({"uid": "u", "object": null, "oldObject": null, "userInfo": null, "dryRun": null}),
            ),
        ),
        (
            "a string object",
            request(json!({"uid": "u", "name": "x", "namespace": "default", "object": "text"})),
        ),
        (
            "the object is an array",
            request(json!({"uid": "u", "object": [1, 2, {"a": []}]})),
        ),
        (
            "deleteOptions is a number",
            request(json!({"uid": "u", "object": {"deleteOptions": 7}})),
        ),
        (
            "ownerReferences is a map",
            request(json!({"uid": "u", "object": {"metadata": {"ownerReferences": {}}}})),
        ),
        (
            "the name is 100 kB",
            request(json!({"uid": "u", "name": "x".repeat(100_000), "namespace": "default"})),
        ),
        (
            "fields of a future version",
            request(json!({"uid": "u", "novel": {"deep": [[[[1]]]]}})),
        ),
        ("an unread field contains an escaped surrogate pair", {
            r#"{"request":{"uid":"u","object":{"x":"\ud83d\ude00"}}}"#.to_owned()
        }),
    ];
    for path in [
        EVICTION_PATH,
        CANARY_PATH,
        PODS_PATH,
        BUSY_PATH,
        BINDINGS_PATH,
        STEERING_PATH,
    ] {
        for (name, body) in &table {
            let response = webhook.review(path, body.clone()).await;
            assert_eq!(
                (&response["uid"], &response["allowed"]),
                (&json!("u"), &json!(true)),
                "{path}: {name}"
            );
            assert!(response["patch"].is_null(), "{path}: {name}");
        }
    }
}

#[tokio::test]
async fn invalid_review_gets_400_with_reason() {
    let webhook = Webhook::new(&testing::config(""));
    let deep = format!("{}1{}", "[".repeat(10_000), "]".repeat(10_000));
    let table = [
        (
            "truncated JSON",
            "application/json",
            "{".to_owned(),
            "not an AdmissionReview",
        ),
        (
            "an empty body",
            "application/json",
            String::new(),
            "not an AdmissionReview",
        ),
        (
            "the body is an array",
            "application/json",
            "[]".to_owned(),
            "AdmissionReview",
        ),
        (
            "no request",
            "application/json",
            "{}".to_owned(),
            "has no request",
        ),
        (
            "no uid",
            "application/json",
            r#"{"request":{}}"#.to_owned(),
            "uid",
        ),
        (
            "nested too deep",
            "application/json",
            format!(r#"{{"request":{deep}}}"#),
            "not an AdmissionReview",
        ),
        (
            "YAML",
            "application/yaml",
            EVICTION.to_owned(),
            "content type",
        ),
        ("no content type", "", EVICTION.to_owned(), "content type"),
    ];
    for path in [
        EVICTION_PATH,
        CANARY_PATH,
        PODS_PATH,
        BUSY_PATH,
        BINDINGS_PATH,
        STEERING_PATH,
    ] {
        for (name, content_type, body, expected) in &table {
            let (status, text) = webhook.post(path, content_type, body.clone()).await;
            assert_eq!(status, StatusCode::BAD_REQUEST, "{path}: {name}: {text}");
            assert!(text.contains(expected), "{path}: {name}: {text}");
        }
    }
    let (status, _) = webhook
        .post(EVICTION_PATH, "application/json; charset=utf-8", EVICTION)
        .await;
    assert_eq!(
        status,
        StatusCode::OK,
        "parameters of the content type do not matter"
    );
}

#[test]
fn unserved_review_is_allowed_with_uid_and_warning() {
    let json = HeaderValue::from_static("application/json");
    let body = Bytes::from_static(EVICTION.as_bytes());
    let uri = EVICTION_PATH.parse().unwrap();
    for reason in [
        UnservedReason::Overloaded,
        UnservedReason::Panicked,
        UnservedReason::TimedOut,
    ] {
        let response = fail_open(Unserved {
            reason,
            uri: &uri,
            content_type: Some(&json),
            body: &body,
        });
        assert_eq!(response.status(), StatusCode::OK);
        let bytes = tokio::runtime::Runtime::new()
            .unwrap()
            .block_on(response.into_body().collect())
            .unwrap()
            .to_bytes();
        let answer: Value = serde_json::from_slice(&bytes).unwrap();
        assert_eq!(
            answer["response"]["uid"],
            "371e4411-cf51-4018-ae12-4ddcc4b2a6c5"
        );
        assert_eq!(answer["response"]["allowed"], true);
        assert!(
            answer["response"]["warnings"][0]
                .as_str()
                .unwrap()
                .contains("allowed without checks"),
            "{answer}"
        );
    }
}

#[tokio::test]
async fn unserved_eviction_is_decided_from_the_cache() {
    use UnservedReason::{Overloaded, Panicked, TimedOut};

    let (json, body) = (
        HeaderValue::from_static("application/json"),
        Bytes::from_static(EVICTION.as_bytes()),
    );
    let api = busy_evictions::api(&[]).await;
    let table = [
        (EVICTION_PATH, TimedOut, true, false),
        (EVICTION_PATH, Overloaded, true, false),
        (STANDBY_PATH, TimedOut, true, false),
        (EVICTION_PATH, TimedOut, false, true),
        (EVICTION_PATH, Panicked, true, true),
        (PODS_PATH, TimedOut, true, true),
    ];
    for (path, reason, is_cached, is_allowed) in table {
        let live = LiveReader::new(api.client.clone(), Resources::default()).with_long_timeout();
        let mut webhook =
            Webhook::with_setup(&testing::config(""), |handlers| handlers.live = Some(live));
        if is_cached {
            webhook.cache_deployment();
        }
        let unserved = Unserved {
            reason,
            uri: &path.parse().unwrap(),
            content_type: Some(&json),
            body: &body,
        };
        let response = fallback(Arc::clone(&webhook.handlers))(unserved);
        let answer: Value =
            serde_json::from_slice(&response.into_body().collect().await.unwrap().to_bytes())
                .unwrap();
        assert_eq!(
            answer["response"]["allowed"], is_allowed,
            "{path} {reason:?}: {answer}"
        );
        assert_eq!(
            webhook.records.try_recv().is_ok(),
            !is_allowed,
            "a denial starts the handover"
        );
    }
}

/// Decodes the patch of a response.
fn decoded(response: &Value) -> Vec<u8> {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD
        .decode(response["patch"].as_str().expect("expected a patch"))
        .unwrap()
}

/// Returns the pod as the API server would store it after applying the patch.
fn patched(review: &Value, response: &Value) -> Value {
    let patch: json_patch::Patch = serde_json::from_slice(&decoded(response)).unwrap();
    let mut pod = review["request"]["object"].clone();
    json_patch::patch(&mut pod, &patch)
        .expect("the patch does not apply, which would block the pod's creation");
    pod
}

/// Returns whether `whole` contains everything in `part`. Arrays match by prefix.
fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (_, Value::Null) => true,
        (Value::Object(whole), Value::Object(part)) => part
            .iter()
            .all(|(key, value)| whole.get(key).is_some_and(|found| contains(found, value))),
        (Value::Array(whole), Value::Array(part)) => {
            whole.len() >= part.len()
                && part
                    .iter()
                    .zip(whole)
                    .all(|(part, whole)| contains(whole, part))
        }
        _ => whole == part,
    }
}
