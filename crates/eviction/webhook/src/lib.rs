//! The admission handlers for evictions and new pods, and the router to which other capabilities add a [`Handler`]. The
//! handlers respond from the cache, read from the API server if the cache may be stale, and never write on the request
//! path.
//!
//! Every review that can be parsed gets HTTP 200 with a valid response, even after an internal failure. On any other
//! response the API server applies `failurePolicy`, and many eviction clients give up on the resulting error.
//!
//! This crate may depend on `base/` and `eviction/`, but not on the file readers or the controllers.

pub mod binding;
pub mod canary;
pub mod eviction;
mod eviction_review;
pub mod leaf;
mod limits;
pub mod memory;
mod own_replica;
mod pinned;
pub mod pods;
pub mod recorder;
pub mod review;
mod stale_cache;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod unseen_policy;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use axum::Router;
use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
pub use belay_holds::own_replica::SELF_PATH;
pub use belay_probe::{CANARY_PATH, EVICTION_PATH};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use parking_lot::Mutex;
use prometheus_client::metrics::histogram::Histogram;
use tokio::runtime::{Builder, Runtime};
use webhook_server::{LogThrottle, Options, Unserved, UnservedReason};

use belay_cache::index::Index;
use belay_cache::live::pods::LiveReader;
use belay_cache::rule_health::RuleHealth;
use belay_cache::settings::Settings;
use belay_client::clock::Clock;
use belay_client::tasks::without_blocking;
use belay_client::watch::Health;
use belay_config::RuleSelector;
use belay_metrics::Metrics;
use limits::ReviewMemory;
use memory::PodMemory;
pub use pinned::PlacementReads;
use recorder::Recorder;
use review::{AdmissionResponse, Request, Review};

/// The path for the standby entries, which hold an eviction if the replica behind the first entry has failed.
pub const STANDBY_PATH: &str = "/validate/eviction/standby";
/// The path for creations of Deployment pods.
pub const PODS_PATH: &str = "/mutate/pods";

/// How long standby entries delay a denial. The API server returns the first denial that it receives (`k8s.io/apiserver`
/// `pkg/admission/plugin/webhook/validating/dispatcher.go`). That should be the first entry's, whose name users know.
const STANDBY_DELAY: Duration = Duration::from_millis(100);

/// The largest body that can be fully parsed within a millisecond. Most pods are a quarter of this size.
const LARGE_BODY: usize = 32 << 10;

/// Maximum number of concurrent slow requests before other requests wait. Each thread has its own stack and heap.
const MAX_BLOCKING_THREADS: usize = 16;

/// The state shared by all endpoints.
pub struct Handlers {
    /// The cache of watched objects.
    pub index: Index,
    /// Health of the watches that populate `index`.
    pub health: Vec<Health>,
    /// Health of the watches that only busy rules need.
    pub rule_health: RuleHealth,
    /// The current configuration.
    pub settings: Arc<ArcSwap<Settings>>,
    /// In-memory state of pods held for a handover.
    pub victims: PodMemory<belay_holds::request_series::LocalHoldState>,
    /// In-memory state of pods held by a busy rule.
    pub busy_victims: PodMemory<belay_holds::eviction::busy::ReplicaMemory>,
    /// In-memory state of pods held because the cache was stale.
    pub stale_pods: PodMemory<memory::StaleSince>,
    /// In-memory state of pods that were checked for being pinned to their node.
    pub pinned_pods: Arc<PodMemory<memory::PinnedState>>,
    /// The reads in progress that fill `pinned_pods`.
    pub placement_reads: PlacementReads,
    /// The eviction requests for each of Belay's own pods, by name.
    pub own_requests: PodMemory<belay_holds::own_replica::Requests>,
    /// The retry rate of each eviction client for each held pod.
    pub paces: PodMemory<belay_holds::evictors::pace::Pace>,
    /// The memory that expensive reviews share.
    pub review_memory: ReviewMemory,
    /// The selectors of each busy rule.
    pub rule_selectors: Arc<Vec<RuleSelector>>,
    /// Reads objects directly from the API server. `None` if there is no API server.
    pub live: Option<LiveReader>,
    pub recorder: Recorder,
    pub metrics: Arc<Metrics>,
    pub clock: Clock,
    /// This replica's pod name, which it reports to the self-probe.
    pub replica: String,
}

impl Handlers {
    /// Creates handlers that use only `index`. They have empty in-memory state, no watches to wait for and no API
    /// server.
    pub fn new(
        index: Index,
        settings: Arc<ArcSwap<Settings>>,
        recorder: Recorder,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            index,
            health: Vec::new(),
            rule_health: RuleHealth::default(),
            settings,
            victims: PodMemory::default(),
            busy_victims: PodMemory::default(),
            stale_pods: PodMemory::default(),
            pinned_pods: Arc::default(),
            placement_reads: PlacementReads::default(),
            own_requests: PodMemory::default(),
            paces: PodMemory::default(),
            review_memory: ReviewMemory::default(),
            rule_selectors: Arc::default(),
            live: None,
            recorder,
            metrics,
            clock: Clock::start(),
            replica: String::new(),
        }
    }

    /// Returns whether the caches that handover decisions need have synced.
    pub fn is_synced(&self) -> bool {
        self.health.iter().all(Health::is_synced)
    }

    /// Returns a one-line error if a watch has failed since it synced, so that the cache may be out of date.
    pub fn stale_error(&self) -> Option<String> {
        self.health
            .iter()
            .chain(&self.rule_health.pods)
            .find_map(Health::stale_error)
    }

    /// Returns the index of the first busy rule that selects the pod. No rule selects a pod in an excluded namespace.
    pub fn matching_rule(&self, pod: &ObjectMeta) -> Option<usize> {
        let namespace = pod.namespace.as_ref()?;
        if self.settings.load().rules.excludes(namespace) {
            return None;
        }

        let no_labels = BTreeMap::new();
        let labels = pod.labels.as_ref().unwrap_or(&no_labels);
        self.rule_selectors
            .iter()
            .position(|selector| selector.matches(namespace, labels))
    }

    /// Returns whether the caches of the pods that busy rules select have synced.
    pub fn are_governed_pods_synced(&self) -> bool {
        self.is_synced() && self.rule_health.are_governed_pods_synced()
    }
}

/// The handler of an endpoint that belongs to another capability.
pub trait Handler: Send + Sync {
    fn path(&self) -> &'static str;

    fn answer<'a>(
        &'a self,
        handlers: &'a Handlers,
        request: &'a Request<'_>,
    ) -> BoxFuture<'a, AdmissionResponse>;

    /// Returns whether the handler evaluates the expressions of busy rules, which can occupy a thread for milliseconds.
    fn evaluates_rules(&self) -> bool {
        false
    }
}

/// The endpoint of a disabled capability, which allows every request. The API server still calls it while an upgrade
/// enables or disables that capability.
pub struct Disabled(pub &'static str);

impl Handler for Disabled {
    fn path(&self) -> &'static str {
        self.0
    }

    fn answer<'a>(
        &'a self,
        _: &'a Handlers,
        _: &'a Request<'_>,
    ) -> BoxFuture<'a, AdmissionResponse> {
        Box::pin(async { AdmissionResponse::default() })
    }
}

enum Endpoint {
    Eviction,
    Standby,
    Canary,
    OwnReplica,
    Pods,
    Other(Arc<dyn Handler>),
}

impl Endpoint {
    fn path(&self) -> &'static str {
        match self {
            Self::Eviction => EVICTION_PATH,
            Self::Standby => STANDBY_PATH,
            Self::Canary => CANARY_PATH,
            Self::OwnReplica => SELF_PATH,
            Self::Pods => PODS_PATH,
            Self::Other(handler) => handler.path(),
        }
    }

    fn evaluates_rules(&self) -> bool {
        match self {
            Self::Eviction | Self::Standby => true,
            Self::Canary | Self::OwnReplica | Self::Pods => false,
            Self::Other(handler) => handler.evaluates_rules(),
        }
    }

    async fn answer(&self, handlers: &Handlers, request: &Request<'_>) -> AdmissionResponse {
        if request.exceeds_limits() {
            return AdmissionResponse::allow_unchecked(
                "the request exceeds the webhook's size limits",
            );
        }

        match self {
            Self::Eviction => eviction::answer(handlers, request, eviction::Entry::First).await,
            Self::Standby => eviction::answer(handlers, request, eviction::Entry::Standby).await,
            Self::Canary => canary::answer(handlers, request),
            Self::OwnReplica => own_replica::answer(handlers, request).await,
            // `respond` handles every pod that it can parse with the review. Any other object is allowed unchanged.
            Self::Pods => AdmissionResponse::default(),
            Self::Other(handler) => handler.answer(handlers, request).await,
        }
    }
}

/// Builds the router for the endpoints of this crate, and for the `others`.
pub fn router(handlers: &Arc<Handlers>, others: Vec<Arc<dyn Handler>>) -> Router {
    let own = [
        Endpoint::Eviction,
        Endpoint::Standby,
        Endpoint::Canary,
        Endpoint::OwnReplica,
        Endpoint::Pods,
    ];
    let endpoints = own
        .into_iter()
        .chain(others.into_iter().map(Endpoint::Other));
    endpoints.fold(Router::new(), |router, endpoint| {
        router.route(endpoint.path(), post_handler(handlers, endpoint))
    })
}

fn post_handler(handlers: &Arc<Handlers>, endpoint: Endpoint) -> MethodRouter {
    let route = Arc::new(Route {
        handlers: Arc::clone(handlers),
        latency: handlers.metrics.review_seconds(endpoint.path()),
        endpoint,
    });
    post(async move |IsJson(is_json): IsJson, body: Bytes| route.handle(is_json, &body).await)
}

/// An endpoint and its state.
struct Route {
    handlers: Arc<Handlers>,
    endpoint: Endpoint,
    /// The latency of its responses, in seconds.
    latency: Histogram,
}

impl Route {
    /// Responds to a request. While a slow request occupies its thread, another thread serves the other requests.
    async fn handle(&self, is_json: bool, body: &[u8]) -> Response {
        let may_take_long = self.may_take_long(body);
        let mut response = pin!(self.respond(is_json, body));
        poll_fn(|cx| {
            if may_take_long {
                without_blocking(|| response.as_mut().poll(cx))
            } else {
                response.as_mut().poll(cx)
            }
        })
        .await
    }

    /// Returns whether the request may occupy a thread for milliseconds, because its body is large or busy rule expressions
    /// must be evaluated. A handler that mostly waits for the API server covers its own slow steps.
    fn may_take_long(&self, body: &[u8]) -> bool {
        let evaluates_rules = self.endpoint.evaluates_rules();
        body.len() > LARGE_BODY || (evaluates_rules && !self.handlers.index.rules().is_empty())
    }

    /// Parses a review, calls the endpoint's handler and encodes its response.
    async fn respond(&self, is_json: bool, body: &[u8]) -> Response {
        let started = Instant::now();
        let record_latency = || self.latency.observe(started.elapsed().as_secs_f64());
        if !is_json {
            return bad_request("the content type must be application/json");
        }

        let _memory = self.handlers.review_memory.reserve(body).await;

        // The object of the pods endpoint is parsed in the same pass as its review. Other handlers parse their own.
        if matches!(self.endpoint, Endpoint::Pods)
            && let Some(review) = Review::parse_with_object(body)
            && let Some(request) = &review.request
        {
            let answer = pods::answer(&self.handlers, request);
            record_latency();
            return reply(&answer, review.api_version.as_deref(), &request.uid);
        }

        let review = match Review::parse(body) {
            Ok(review) => review,
            Err(error) => {
                return bad_request(&format!("the body is not an AdmissionReview: {error}"));
            }
        };
        let Some(request) = &review.request else {
            return bad_request("the AdmissionReview has no request");
        };

        // This future is as large as the largest of any endpoint. Without the box, the requests that return above would
        // also allocate and copy it.
        let answer = Box::pin(self.endpoint.answer(&self.handlers, request)).await;
        record_latency();
        if matches!(self.endpoint, Endpoint::Standby) && answer.denial.is_some() {
            tokio::time::sleep(STANDBY_DELAY).await;
        }

        let mut response = reply(&answer, review.api_version.as_deref(), &request.uid);
        if matches!(self.endpoint, Endpoint::Canary) {
            // The Service selects a replica per connection. If the API server kept this connection open, every probe
            // would reach this replica.
            response
                .headers_mut()
                .insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

/// An extractor for whether the content type is JSON. It avoids copying all headers to read one.
struct IsJson(bool);

impl<S: Sync> FromRequestParts<S> for IsJson {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self(is_json(parts.headers.get(header::CONTENT_TYPE))))
    }
}

/// Returns the handler for reviews to which the router did not respond. It decides an eviction from the cache, unless
/// the eviction handler panicked or the cache has not synced. Any other review [fails open](fail_open).
pub fn fallback(handlers: Arc<Handlers>) -> impl Fn(Unserved<'_>) -> Response + Send + Sync {
    // The fallback cannot wait for a share of the memory, and many large reviews can time out together.
    let large_review = Mutex::new(());
    move |unserved| {
        let _turn = (unserved.body.len() > LARGE_BODY).then(|| large_review.lock());
        evict_from_cache(&handlers, unserved).unwrap_or_else(|| fail_open(unserved))
    }
}

/// Decides an unserved eviction from the cache. Returns `None` for any other request, for one above the limits, after a
/// panic, or if the cache has not synced.
fn evict_from_cache(handlers: &Handlers, unserved: Unserved<'_>) -> Option<Response> {
    if unserved.reason == UnservedReason::Panicked || !is_json(unserved.content_type) {
        return None;
    }
    let entry = match unserved.uri.path() {
        EVICTION_PATH => eviction::Entry::First,
        STANDBY_PATH => eviction::Entry::Standby,
        _ => return None,
    };

    let review = Review::parse(unserved.body).ok()?;
    let request = review.request.as_ref()?;
    if request.exceeds_limits() {
        return None;
    }
    let answer = eviction::answer_from_cache(handlers, request, entry)?;
    Some(reply(&answer, review.api_version.as_deref(), &request.uid))
}

/// Allows a review with a warning if its handler did not finish, because of overload, a timeout or a panic. An error
/// response would abort most drains and block pod creation.
pub fn fail_open(unserved: Unserved<'_>) -> Response {
    if !is_json(unserved.content_type) {
        return bad_request("the content type must be application/json");
    }
    let review = match Review::parse(unserved.body) {
        Ok(review) => review,
        Err(error) => return bad_request(&format!("the body is not an AdmissionReview: {error}")),
    };
    let Some(request) = &review.request else {
        return bad_request("the AdmissionReview has no request");
    };

    let reason = match unserved.reason {
        UnservedReason::Overloaded => "the webhook is overloaded",
        UnservedReason::Panicked => "internal error (see the webhook's logs)",
        UnservedReason::TimedOut => "the webhook timed out",
    };
    let answer = AdmissionResponse::allow_unchecked(reason);
    reply(&answer, review.api_version.as_deref(), &request.uid)
}

fn reply(answer: &AdmissionResponse, api_version: Option<&str>, uid: &str) -> Response {
    let mut response = Response::new(answer.encode(api_version, uid).into());
    response.headers_mut().insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/json"),
    );
    response
}

fn is_json(content_type: Option<&HeaderValue>) -> bool {
    let media_type =
        content_type.and_then(|value| value.as_bytes().split(|byte| *byte == b';').next());
    media_type.is_some_and(|media_type| {
        media_type
            .trim_ascii()
            .eq_ignore_ascii_case(b"application/json")
    })
}

/// Maximum length of an error in responses and logs, in characters. The error may quote the request.
const MAX_ERROR_CHARS: usize = 200;

/// Throttles the log of rejected requests across all clients and endpoints.
static BAD_REQUEST_LOG: LogThrottle = LogThrottle::new();

fn bad_request(problem: &str) -> Response {
    let problem: String = problem.chars().take(MAX_ERROR_CHARS).collect();
    if BAD_REQUEST_LOG.is_due() {
        tracing::warn!(
            %problem,
            "rejected a request that is not a valid AdmissionReview; to block clients other than the API server, set \
             networkPolicy.webhookFrom"
        );
    }
    (StatusCode::BAD_REQUEST, format!("belay: {problem}\n")).into_response()
}

/// Returns the limits of the webhook's server.
pub fn server_options() -> Options {
    // By default, the API server waits 3 seconds for an eviction's review. On a starved node, the body can take over a
    // second.
    Options {
        name: "belay",
        late_body_grace: Duration::from_secs(2),
        ..Options::default()
    }
}

/// Builds the runtime that serves requests.
///
/// One worker thread handles tens of times the load of the largest clusters. With more workers, each request takes 50%
/// longer, because threads wake each other and free each other's memory. A slow request keeps its thread, and another
/// thread takes over the remaining requests ([`without_blocking`]).
pub fn runtime() -> std::io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(1)
        .max_blocking_threads(MAX_BLOCKING_THREADS)
        .thread_name("requests")
        .enable_all()
        .build()
}
