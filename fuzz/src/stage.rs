//! The stage, which is the fuzz fixture: a webhook with a populated cache. Also checks the invariants of its responses.

use std::cell::LazyCell;
use std::convert::Infallible;
use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use base64::Engine as _;
use belay_busy_hints::handler::BUSY_PATH;
use belay_busy_hints::handler::HintHandler;
use belay_cache::index::Index;
use belay_cache::live::pods::LiveReader;
use belay_cache::project::scale_down::CostExclusions;
use belay_cache::rule_health::RuleHealth;
use belay_cache::settings::Settings;
use belay_client::clock::Clock;
use belay_client::tasks::Tasks;
use belay_client::watch::discovery::Resources;
use belay_config::{Config, RuleSelector};
use belay_cost_controller::bindings::BINDINGS_PATH;
use belay_cost_controller::bindings::BindingHandler;
use belay_cost_controller::metrics::CostMetrics;
use belay_execute_controller::steering::STEERING_PATH;
use belay_holds::new_pod::NewPod;
use belay_metrics::Metrics;
use belay_webhook::recorder::Recorder;
use belay_webhook::review::Review;
use belay_webhook::{Disabled, Handler};
use belay_webhook::{EVICTION_PATH, Handlers, PODS_PATH, fail_open, router};
use http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use kube::Client;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;
use webhook_server::{Unserved, UnservedReason};

use super::fill;

/// Enables every feature. The rules also select the pods of the recorded reviews.
const CONFIG: &str = "
certs: {secretName: ca, dnsNames: [belay.svc]}
webhookConfigurations: {validating: b, mutating: b}
evictionHold: {defaultPolicy: {enabled: true, namespaces: [shop]}, ignoreEvictors: ['system:node:*']}
deletionCost: {enabled: true}
busyHints:
  enabled: true
  rules:
    - name: set
      podSelector: {matchLabels: {app: rec}}
      owner: {group: apps, kind: ReplicaSet}
      linkedPods: {labelKey: of}
      states:
        - {state: Busy, when: owner.status.busy}
        - {state: Starting, when: 'size(linked) > 3'}
      hints: {castAi: true, spotOcean: true}
      eviction: {idle: DeleteOwner}
    - name: bare
      podSelector: {matchExpressions: [{key: app, operator: DoesNotExist}]}
      states: [{state: Busy, when: 'has(pod.metadata.annotations) && pod.metadata.annotations.exists(k, k == \"busy\")'}]
";

/// The endpoints that may respond with a patch.
const MUTATING: [&str; 3] = [PODS_PATH, BUSY_PATH, BINDINGS_PATH];

thread_local! {
    static STAGE: LazyCell<Stage> = LazyCell::new(Stage::new);
}

/// Runs a closure with this thread's fixture, which is created on first use.
pub(crate) fn with(play: impl FnOnce(&Stage)) {
    STAGE.with(|stage| play(stage));
}

/// The state that calls share. It excludes what the webhook remembers about held and recently bound pods.
pub(crate) struct Stage {
    runtime: Runtime,
    config: Config,
    index: Index,
    rule_selectors: Arc<Vec<RuleSelector>>,
    left_out: CostExclusions,
    client: Client,
    recorder: Recorder,
    metrics: Arc<Metrics>,
    clock: Clock,
}

impl Stage {
    fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .expect("a runtime");
        let entered = runtime.enter();
        let config =
            Config::parse("config.yaml".as_ref(), CONFIG).expect("the configuration is valid");
        let (rules, rule_selectors) = config.busy_hints.compile().expect("the rules are valid");
        let left_out = CostExclusions::new(config.rules("belay-system"), &rule_selectors, &rules);
        let index = Index::new(rules);
        fill::index(&index);
        let api_server = tower::service_fn(async |request| Ok::<_, Infallible>(serve(&request)));
        let client = Client::new(api_server, "default");
        let metrics = Arc::new(Metrics::default());
        let stop = CancellationToken::new();
        let recorder = Recorder::start(
            &client,
            20,
            Arc::clone(&metrics),
            &Tasks::new(stop.clone()),
            &stop,
        );
        drop(entered);
        let (rule_selectors, clock) = (Arc::new(rule_selectors), Clock::start());
        Self {
            runtime,
            config,
            index,
            rule_selectors,
            left_out,
            client,
            recorder,
            metrics,
            clock,
        }
    }

    /// Returns a webhook that has not handled any request.
    fn webhook(&self) -> Router {
        let live = LiveReader::new(self.client.clone(), Resources::default());
        let costs = fill::costs(&self.config.deletion_cost);
        let settings = Arc::new(ArcSwap::from_pointee(Settings::from_config(
            &self.config,
            "belay-system",
        )));
        let cost_metrics = Metrics::default().register(CostMetrics::register);
        let others: Vec<Arc<dyn Handler>> = vec![
            Arc::new(HintHandler),
            Arc::new(BindingHandler::new(
                costs,
                Vec::new(),
                self.left_out.clone(),
                cost_metrics,
            )),
            Arc::new(Disabled(STEERING_PATH)),
        ];
        let handlers = Arc::new(Handlers {
            rule_health: RuleHealth {
                pods: Vec::new(),
                inputs: vec![Vec::new(); self.index.rules().len()],
            },
            rule_selectors: Arc::clone(&self.rule_selectors),
            live: Some(live),
            clock: self.clock,
            ..Handlers::new(
                self.index.clone(),
                settings,
                self.recorder.clone(),
                Arc::clone(&self.metrics),
            )
        });
        router(&handlers, others)
    }

    /// Posts a body to every endpoint, and returns each outcome. Checks that:
    ///
    /// - a parsable review gets status 200, its UID and a verdict, and any other body gets status 400;
    /// - only evictions are denied, and only creations and bindings are patched;
    /// - a patch applies and changes no existing value.
    pub(crate) fn check(&self, body: &[u8]) -> Vec<String> {
        let readable = Review::parse(body)
            .ok()
            .and_then(|review| Some(review.request?.uid.into_owned()));
        // Most fields of a new pod are skipped without validation.
        let readable_pod =
            Review::<NewPod>::parse_with_object(body).and_then(|review| Some(review.request?.uid));
        let webhook = self.webhook();
        let mut kinds = Vec::new();
        for path in [EVICTION_PATH, STEERING_PATH].into_iter().chain(MUTATING) {
            let request = Request::post(path).header(header::CONTENT_TYPE, "application/json");
            let request = request.body(Body::from(body.to_vec())).expect("a request");
            let response = self
                .runtime
                .block_on(webhook.clone().oneshot(request))
                .expect("routers do not fail");
            let uid = readable
                .as_deref()
                .or(readable_pod.as_deref().filter(|_| path == PODS_PATH));
            let Some(response) = self.judge(uid, response) else {
                continue;
            };
            let is_allowed = response["allowed"] == true;
            assert!(is_allowed || path == EVICTION_PATH, "{path}: {response}");
            let code = &response["status"]["code"];
            assert!(
                is_allowed == code.is_null() && (is_allowed || *code == 429),
                "{path}: {response}"
            );
            if let Some(patch) = response["patch"].as_str() {
                assert!(MUTATING.contains(&path), "{path}: {response}");
                check_patch(body, patch);
            }
            let is_patched = response["patch"].is_string();
            let kind = if is_patched {
                "patched"
            } else if is_allowed {
                "allowed"
            } else {
                "denied"
            };
            kinds.push(format!("{path} {kind}"));
        }
        let bytes = Bytes::copy_from_slice(body);
        let (uri, json) = (
            Uri::from_static(EVICTION_PATH),
            HeaderValue::from_static("application/json"),
        );
        for reason in [
            UnservedReason::Overloaded,
            UnservedReason::Panicked,
            UnservedReason::TimedOut,
        ] {
            let response = fail_open(Unserved {
                reason,
                uri: &uri,
                content_type: Some(&json),
                body: &bytes,
            });
            if let Some(response) = self.judge(readable.as_deref(), response) {
                assert!(
                    response["allowed"] == true && response["warnings"].is_array(),
                    "{response}"
                );
            }
        }
        kinds
    }

    /// Checks the status and UID, and returns the review's `response`. `readable` is the request's UID. If it is
    /// `None`, the request was not a parsable review: the status must be 400, and the result is `None`.
    fn judge(&self, readable: Option<&str>, response: Response<Body>) -> Option<Value> {
        let status = response.status();
        let bytes = self
            .runtime
            .block_on(to_bytes(response.into_body(), usize::MAX))
            .expect("a body");
        let Some(uid) = readable else {
            assert_eq!(status, StatusCode::BAD_REQUEST);
            assert!(bytes.len() < 1024, "{} bytes", bytes.len());
            return None;
        };
        assert_eq!(status, StatusCode::OK);
        let answer: Value = serde_json::from_slice(&bytes).expect("the response is JSON");
        assert_eq!(
            (&answer["kind"], &answer["response"]["uid"]),
            (&json!("AdmissionReview"), &json!(uid))
        );
        Some(answer["response"].clone())
    }
}

/// Simulates an API server that contains only one unscheduled pod.
fn serve(request: &Request<kube::client::Body>) -> Response<kube::client::Body> {
    let (status, body) = match request.uri().path() {
        "/api/v1/namespaces/default/pods/many-1" => (
            200,
            fill::pod("many", "1", "many-1", &json!({ "app": "many" })),
        ),
        _ => (
            404,
            json!({ "kind": "Status", "apiVersion": "v1", "status": "Failure", "code": 404 }),
        ),
    };
    let mut response = Response::new(body.to_string().into_bytes().into());
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or_default();
    response
}

/// Checks that the patch applies and preserves all existing values.
fn check_patch(body: &[u8], patch: &str) {
    // Fields that the webhook skips can be invalid UTF-8, invalid JSON, or unrepresentable in a `Value` (`1e999`, a lone
    // surrogate). In that case there is no object to patch.
    let Ok(review) = serde_json::from_str::<Value>(&String::from_utf8_lossy(body)) else {
        return;
    };
    let before = &review["request"]["object"];
    let patch = base64::engine::general_purpose::STANDARD
        .decode(patch)
        .expect("base64");
    let patch: json_patch::Patch = serde_json::from_slice(&patch).expect("a JSON Patch");
    let mut after = before.clone();
    json_patch::patch(&mut after, &patch)
        .unwrap_or_else(|error| panic!("{error}: {patch} of {before}"));
    assert!(contains(&after, before), "{patch} of {before}");
}

/// Returns whether `whole` contains all of `part`. Lists must match as a prefix, and empty values match anything.
fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (_, Value::Null) => true,
        (_, Value::String(text)) if text.is_empty() => true,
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
