//! The webhook: answers admission reviews from the cache, with a live read where that may be late, and writes nothing on the way.
//!
//! Every review that can be read gets a 200 with a valid answer, whatever happens inside: an API server that gets
//! anything else falls back to `failurePolicy`, and many drainers give up at its errors.

pub mod bindings;
pub mod busy;
pub mod canary;
pub mod eviction;
pub mod leaf;
pub mod memory;
pub mod pods;
pub mod recorder;
pub mod review;
mod skim;
#[cfg(test)]
mod tests;
mod unseen;

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use axum::Router;
use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use belay_decide::lifecycle;
pub use belay_decide::probe::{CANARY_PATH, EVICTION_PATH};
use belay_decide::view::GroupKind;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use prometheus_client::metrics::histogram::Histogram;
use tokio::runtime::{Builder, Runtime};
use webhook_server::{LogThrottle, Options, Unserved, UnservedReason};

use belay_api::config::Selects;
use belay_cluster::cache::index::Index;
use belay_cluster::clock::Clock;
use belay_cluster::live::pods::LiveReader;
use belay_cluster::metrics::Metrics;
use belay_cluster::settings::Settings;
use belay_cluster::tasks::without_blocking;
use belay_cluster::watch::discovery::Resources;
use belay_cluster::watch::{Health, RuleHealth};
use bindings::BindTime;
use memory::Victims;
use recorder::Recorder;
use review::{Answer, Request, Review};

/// The path of creations of pods that busy rules select.
pub const BUSY_PATH: &str = "/mutate/busy";
/// The path of the entries that hold an eviction where the replica behind the first one has died.
pub const STANDBY_PATH: &str = "/validate/eviction/standby";
/// The path of bindings of pods.
pub const BINDINGS_PATH: &str = "/mutate/bindings";
/// The path of creations of Deployments' pods.
pub const PODS_PATH: &str = "/mutate/pods";

/// Of several refusals the API server passes on the first that comes (`k8s.io/apiserver`
/// `pkg/admission/plugin/webhook/validating/dispatcher.go`). That is to be the first entry's, whose name people know.
const STANDBY_DELAY: Duration = Duration::from_millis(100);

/// Up to so many bytes an object is read whole within a millisecond; most pods have a quarter of that.
const LARGE_BODY: usize = 32 << 10;

/// So many answers that take long may be under way before others wait for them. Each has a stack and a heap of its own.
const MOST_THREADS: usize = 16;

/// What the endpoints work with.
pub struct Handlers {
    /// The cache.
    pub index: Index,
    /// The watches that fill it.
    pub health: Vec<Health>,
    /// The watches that only busy rules need.
    pub rule_health: RuleHealth,
    /// The configuration in force.
    pub settings: Arc<ArcSwap<Settings>>,
    /// What this replica remembers of victims.
    pub victims: Victims<belay_decide::drain::Memory>,
    /// What it remembers of busy ones.
    pub busy_victims: Victims<belay_decide::busy::eviction::Memory>,
    /// What it remembers of those that its cache was behind with.
    pub unseen: Victims<memory::Unseen>,
    /// How each evictor has been asking for each pod that is held.
    pub paces: Victims<belay_decide::evictors::pace::Pace>,
    /// What each busy rule selects.
    pub selects: Arc<Vec<Selects>>,
    /// What deletion costs at a bind are made of; absent while they are off.
    pub bind_time: Option<BindTime>,
    /// Reads what an idle pod's state depends on; absent where there is no API server.
    pub live: Option<LiveReader>,
    /// Which kinds the API server serves.
    pub resources: Resources,
    /// Where holds are recorded.
    pub recorder: Recorder,
    /// The counters.
    pub metrics: Arc<Metrics>,
    /// The clock.
    pub clock: Clock,
    /// By what name this replica answers probes: its pod's.
    pub replica: String,
}

impl Handlers {
    /// What answers from this cache alone: nothing is remembered yet, no watch is waited for, there is no API server to
    /// ask, and costs are off.
    pub fn new(index: Index, settings: Arc<ArcSwap<Settings>>, recorder: Recorder, metrics: Arc<Metrics>) -> Self {
        Self {
            index,
            health: Vec::new(),
            rule_health: RuleHealth::default(),
            settings,
            victims: Victims::default(),
            busy_victims: Victims::default(),
            unseen: Victims::default(),
            paces: Victims::default(),
            selects: Arc::default(),
            bind_time: None,
            live: None,
            resources: Resources::default(),
            recorder,
            metrics,
            clock: Clock::start(),
            replica: String::new(),
        }
    }

    /// The caches that decisions about handovers need are filled.
    pub fn is_synced(&self) -> bool {
        self.health.iter().all(Health::is_synced)
    }

    /// The API server serves what responders respond to, so that a new pod may name one.
    pub fn is_responding(&self) -> bool {
        static EVICTION: LazyLock<GroupKind> = LazyLock::new(lifecycle::eviction);
        self.resources.has(&EVICTION)
    }

    /// It is known which pods busy rules govern.
    pub fn are_governed_pods_synced(&self) -> bool {
        self.is_synced() && self.rule_health.are_governed_pods_synced()
    }
}

/// An endpoint.
#[derive(Clone, Copy)]
enum Endpoint {
    Eviction,
    Standby,
    Canary,
    Pods,
    Busy,
    Bindings,
}

impl Endpoint {
    const ALL: [Self; 6] = [Self::Eviction, Self::Standby, Self::Canary, Self::Pods, Self::Busy, Self::Bindings];

    fn path(self) -> &'static str {
        match self {
            Self::Eviction => EVICTION_PATH,
            Self::Standby => STANDBY_PATH,
            Self::Canary => CANARY_PATH,
            Self::Pods => PODS_PATH,
            Self::Busy => BUSY_PATH,
            Self::Bindings => BINDINGS_PATH,
        }
    }

    async fn answer(self, handlers: &Handlers, request: &Request<'_>) -> Answer {
        match self {
            Self::Eviction => eviction::answer(handlers, request, eviction::Entry::First).await,
            Self::Standby => eviction::answer(handlers, request, eviction::Entry::Standby).await,
            Self::Canary => canary::answer(handlers, request),
            // Its pod is read with the review. What does not read so is none that could be steered.
            Self::Pods => Answer::default(),
            Self::Busy => busy::answer(handlers, request),
            Self::Bindings => bindings::answer(handlers, request).await,
        }
    }
}

/// The endpoints.
pub fn router(handlers: Arc<Handlers>) -> Router {
    Endpoint::ALL.into_iter().fold(Router::new(), move |routes, endpoint| {
        let seconds = handlers.metrics.review_seconds(endpoint.path());
        let route = Arc::new(Route { handlers: Arc::clone(&handlers), endpoint, seconds });
        let answer = async move |IsJson(is_json): IsJson, body: Bytes| {
            let may_take_long = route.may_take_long(&body);
            let mut response = pin!(respond(&route, is_json, &body));
            poll_fn(|cx| {
                if may_take_long { without_blocking(|| response.as_mut().poll(cx)) } else { response.as_mut().poll(cx) }
            })
            .await
        };
        routes.route(endpoint.path(), post(answer))
    })
}

/// An endpoint with what it needs.
struct Route {
    handlers: Arc<Handlers>,
    endpoint: Endpoint,
    /// How long its answers take.
    seconds: Histogram,
}

impl Route {
    /// Whether the answer may keep a thread for milliseconds: that to a large body, and one by the expressions of busy rules.
    /// A bind sees to it by itself, since it mostly waits for the API server.
    fn may_take_long(&self, body: &[u8]) -> bool {
        let asks_rules = matches!(self.endpoint, Endpoint::Eviction | Endpoint::Standby | Endpoint::Busy);
        body.len() > LARGE_BODY || asks_rules && !self.handlers.index.rules().is_empty()
    }
}

/// Whether the content type is JSON's: the one header that is read, and not worth a copy of all.
struct IsJson(bool);

impl<S: Sync> FromRequestParts<S> for IsJson {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self(is_json(parts.headers.get(header::CONTENT_TYPE))))
    }
}

async fn respond(Route { handlers, endpoint, seconds }: &Route, is_json: bool, body: &[u8]) -> Response {
    let started = Instant::now();
    if !is_json {
        return refuse("the content type must be application/json");
    }
    let took = || seconds.observe(started.elapsed().as_secs_f64());
    if let Endpoint::Pods = endpoint
        && let Some(Review { api_version, request: Some(request) }) = Review::parse_whole(body)
    {
        let answer = pods::answer(handlers, &request);
        took();
        return reply(&answer, api_version.as_deref(), &request.uid);
    }
    let review = match Review::parse(body) {
        Ok(review) => review,
        Err(error) => return refuse(&format!("the body is not an AdmissionReview: {error}")),
    };
    let Some(request) = &review.request else { return refuse("the AdmissionReview has no request") };
    // Or every request would carry, and copy, the room that the longest way of any endpoint needs.
    let answer = Box::pin(endpoint.answer(handlers, request)).await;
    took();
    if matches!(endpoint, Endpoint::Standby) && answer.refusal.is_some() {
        tokio::time::sleep(STANDBY_DELAY).await;
    }
    reply(&answer, review.api_version.as_deref(), &request.uid)
}

/// Answers a review that the endpoints did not get to, or not to the end of: overload, a read that hangs or a defect of
/// ours lets it through, and says so, since an error would end most drains and block pods.
pub fn unserved(unserved: Unserved<'_>) -> Response {
    if !is_json(unserved.content_type) {
        return refuse("the content type must be application/json");
    }
    let review = match Review::parse(unserved.body) {
        Ok(review) => review,
        Err(error) => return refuse(&format!("the body is not an AdmissionReview: {error}")),
    };
    let Some(request) = &review.request else { return refuse("the AdmissionReview has no request") };
    let why = match unserved.reason {
        UnservedReason::Overloaded => "too many requests at once",
        UnservedReason::Panicked => "internal error, see the webhook's log",
        UnservedReason::TimedOut => "not answered in time",
    };
    let api_version = review.api_version.as_deref();
    reply(&Answer::allow_with(format!("belay: {why}; request let through unlooked at")), api_version, &request.uid)
}

fn reply(answer: &Answer, api_version: Option<&str>, uid: &str) -> Response {
    let bytes = answer.encode(api_version, uid);
    let mut response = Response::new(bytes.into());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn is_json(content_type: Option<&HeaderValue>) -> bool {
    let kind = content_type.and_then(|value| value.as_bytes().split(|byte| *byte == b';').next());
    kind.is_some_and(|kind| kind.trim_ascii().eq_ignore_ascii_case(b"application/json"))
}

/// Longest problem that is answered and logged, in characters: it may quote what was sent.
const MAX_PROBLEM: usize = 200;

/// That something was refused is told by the process, whoever sent it and wherever to.
static REFUSED: LogThrottle = LogThrottle::new();

fn refuse(problem: &str) -> Response {
    let problem: String = problem.chars().take(MAX_PROBLEM).collect();
    if REFUSED.is_due() {
        tracing::warn!(%problem, "request refused");
    }
    (StatusCode::BAD_REQUEST, format!("belay: {problem}\n")).into_response()
}

/// The limits of the webhook's server.
pub fn server_options() -> Options {
    Options { name: "belay", ..Options::default() }
}

/// Where requests are answered: on one thread, which answers tens of times what the largest clusters ask. Threads that wake
/// each other and free each other's memory take half as long again for each. An answer that may take long keeps the thread,
/// and a further one goes on with the others ([`without_blocking`]).
pub fn runtime() -> std::io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(1)
        .max_blocking_threads(MOST_THREADS)
        .thread_name("requests")
        .enable_all()
        .build()
}
