//! A load generator that sends requests to a Service at a steady rate and records each result.
//!
//! It watches the endpoints, syncs them and chooses among them as kube-proxy does, and opens a new connection for each
//! request. A request therefore fails exactly when a real client's request would.
//!
//! A pod's preStop sleep lasts until every load has synced the pod's termination, so a slow EndpointSlice update does not
//! fail a request. A pod without a preStop hook does not wait.

use std::fmt;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures::StreamExt as _;
use http::StatusCode;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::runtime::watcher;
use kube::{Api, ResourceExt as _};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::task::AbortOnDropHandle;

use crate::endpoints::{self, Endpoint};
use crate::network::{Network, RouteGuard};
use crate::plain_http;
use crate::service_proxy::{SERVICE_NAME, syncs};
use crate::watching::{Change, changes};

/// Request timeout. A pod responds within a millisecond, so a user would see a longer wait as an outage.
const REQUEST_WITHIN: Duration = Duration::from_secs(2);

/// The number of consecutive timers that make up the request timeout.
const TIMEOUT_TICKS: u32 = 20;

/// Timeout for a Service's first endpoint. EndpointSlices lag a second behind pods after two changes in quick
/// succession, because the controller backs off when its cache is stale.
const ENDPOINT_WITHIN: Duration = Duration::from_secs(30);

/// Number of failures that are recorded in detail. Later failures are only counted.
const FAILURES_KEPT: usize = 200;

/// The reason a request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Failure {
    /// The Service had no endpoint to choose.
    NoEndpoint,
    /// The connection was refused.
    Refused,
    /// The connection closed before the response was complete.
    Reset,
    /// No response arrived in time.
    TimedOut,
    /// The response status was not 200.
    BadStatus,
}

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedRequest {
    /// When the request was sent, relative to the start of the load.
    pub at: Duration,
    /// The reason the request failed.
    pub what: Failure,
    /// The pod it was sent to, empty when there was none.
    pub pod: String,
}

/// The results of the requests so far.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LoadStats {
    /// Responses with status 200.
    pub ok: u64,
    /// The Service had no endpoint.
    pub no_endpoint: u64,
    /// The connection was refused.
    pub refused: u64,
    /// The connection closed early.
    pub reset: u64,
    /// No response within 2 s.
    pub timed_out: u64,
    /// Responses with a status other than 200.
    pub bad_status: u64,
    /// When the first failed request was sent, relative to the start of the load.
    pub first_failure: Option<Duration>,
    /// When the last request that failed was sent.
    pub last_failure: Option<Duration>,
    /// The longest time between two successful responses, or since the last one. A user would see this as an outage.
    pub longest_gap: Duration,
    /// Details of the first failures.
    pub failures: Vec<FailedRequest>,
}

impl LoadStats {
    /// Returns the total number of failed requests.
    pub fn failed(&self) -> u64 {
        self.no_endpoint + self.refused + self.reset + self.timed_out + self.bad_status
    }

    fn record_failure(&mut self, failed: FailedRequest) {
        *match failed.what {
            Failure::NoEndpoint => &mut self.no_endpoint,
            Failure::Refused => &mut self.refused,
            Failure::Reset => &mut self.reset,
            Failure::TimedOut => &mut self.timed_out,
            Failure::BadStatus => &mut self.bad_status,
        } += 1;
        self.first_failure = Some(
            self.first_failure
                .map_or(failed.at, |first| first.min(failed.at)),
        );
        self.last_failure = Some(
            self.last_failure
                .map_or(failed.at, |last| last.max(failed.at)),
        );
        if self.failures.len() < FAILURES_KEPT {
            self.failures.push(failed);
        }
    }
}

impl fmt::Display for LoadStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} requests answered, {} failed", self.ok, self.failed())?;
        let kinds = [
            (self.no_endpoint, "without an endpoint"),
            (self.refused, "refused"),
            (self.reset, "cut off"),
            (self.timed_out, "timed out"),
            (self.bad_status, "with a bad status"),
        ];
        let kinds: Vec<String> = kinds
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{count} {what}"))
            .collect();
        if !kinds.is_empty() {
            write!(f, " ({})", kinds.join(", "))?;
        }
        if let (Some(first), Some(last)) = (self.first_failure, self.last_failure) {
            write!(
                f,
                ", between {:.1} s and {:.1} s",
                first.as_secs_f64(),
                last.as_secs_f64()
            )?;
        }
        write!(
            f,
            "; longest time without an answer {:.2} s",
            self.longest_gap.as_secs_f64()
        )
    }
}

/// A running load; dropping it stops it.
#[derive(Debug)]
pub struct Load {
    recorder: Arc<Mutex<Recorder>>,
    successes: watch::Receiver<u64>,
    stop: Option<oneshot::Sender<()>>,
    task: AbortOnDropHandle<()>,
}

#[derive(Debug)]
struct Recorder {
    stats: LoadStats,
    started: Instant,
    last_ok: Option<Instant>,
}

impl Recorder {
    fn record_success(&mut self, now: Instant) {
        self.stats.ok += 1;
        self.stats.longest_gap = self.gap_until(now);
        self.last_ok = Some(self.last_ok.map_or(now, |last| last.max(now)));
    }

    fn gap_until(&self, now: Instant) -> Duration {
        let gap = self
            .last_ok
            .map_or(Duration::ZERO, |last| now.saturating_duration_since(last));
        gap.max(self.stats.longest_gap)
    }

    fn stats_at(&self, now: Instant) -> LoadStats {
        LoadStats {
            longest_gap: self.gap_until(now),
            ..self.stats.clone()
        }
    }
}

/// The Service port that receives the load.
#[derive(Debug, Clone)]
struct Target {
    slices: Api<EndpointSlice>,
    service: String,
    port_name: String,
}

/// The endpoints of one sync. Each request keeps its table until it completes, so that a preStop sleep also outlasts
/// the requests that are in flight during the next sync.
#[derive(Debug)]
struct RoutingTable {
    endpoints: Vec<Endpoint>,
    _routes: RouteGuard,
}

impl RoutingTable {
    fn new(network: &Network, endpoints: Vec<Endpoint>) -> Arc<Self> {
        // A terminating pod is chosen only if no pod is ready. That outage must not extend the pod's preStop sleep.
        let non_terminating = endpoints.iter().filter(|endpoint| !endpoint.terminating);
        let routes =
            network.register_routes(non_terminating.map(|endpoint| endpoint.address).collect());
        Arc::new(Self {
            endpoints,
            _routes: routes,
        })
    }

    fn choose(&self, turn: usize) -> Option<&Endpoint> {
        endpoints::choose(&self.endpoints, turn)
    }
}

impl Load {
    /// Waits for the Service to have an endpoint, then starts sending `per_second` requests per second to its first
    /// port.
    ///
    /// # Errors
    /// If the Service does not exist, has no port, or gets no endpoint within 30 s.
    pub async fn start(
        client: kube::Client,
        network: Arc<Network>,
        namespace: &str,
        service: &str,
        per_second: u32,
    ) -> anyhow::Result<Self> {
        ensure!(per_second > 0, "the request rate must be greater than zero");
        let services: Api<Service> = Api::namespaced(client.clone(), namespace);
        let service_object = services
            .get(service)
            .await
            .with_context(|| format!("Service {namespace}/{service}"))?;
        let mut ports = service_object
            .spec
            .into_iter()
            .flat_map(|spec| spec.ports.unwrap_or_default());
        let port = ports
            .next()
            .with_context(|| format!("Service {namespace}/{service} has no port"))?;
        let target = Target {
            slices: Api::namespaced(client, namespace),
            service: service.to_owned(),
            port_name: port.name.unwrap_or_default(),
        };
        let (endpoints_tx, mut endpoints) = watch::channel(RoutingTable::new(&network, Vec::new()));
        let endpoint_watch = AbortOnDropHandle::new(tokio::spawn(watch_endpoints(
            target,
            network.clone(),
            endpoints_tx,
        )));
        let first_endpoint = endpoints.wait_for(|known| known.choose(0).is_some());
        let in_time = tokio::time::timeout(ENDPOINT_WITHIN, first_endpoint)
            .await
            .is_ok();
        ensure!(
            in_time,
            "Service {namespace}/{service} has no ready endpoint after {} s",
            ENDPOINT_WITHIN.as_secs()
        );

        let recorder = Arc::new(Mutex::new(Recorder {
            stats: LoadStats::default(),
            started: Instant::now(),
            last_ok: None,
        }));
        let (successes_tx, successes) = watch::channel(0);
        let (stop, stopped) = oneshot::channel();
        let sender = Sender {
            network,
            endpoints,
            recorder: recorder.clone(),
            successes_tx,
            _endpoint_watch: endpoint_watch,
        };
        let period = Duration::from_secs(1) / per_second;
        Ok(Self {
            recorder,
            successes,
            stop: Some(stop),
            task: AbortOnDropHandle::new(tokio::spawn(Arc::new(sender).run(period, stopped))),
        })
    }

    /// Returns the results so far.
    pub fn so_far(&self) -> LoadStats {
        self.recorder.lock().stats_at(Instant::now())
    }

    /// Waits for `more` additional successful responses.
    ///
    /// # Errors
    /// If they do not arrive `within` the timeout.
    pub async fn wait_for_successes(&self, more: u64, within: Duration) -> anyhow::Result<()> {
        let mut successes = self.successes.clone();
        let goal = *successes.borrow() + more;
        let waited = tokio::time::timeout(within, successes.wait_for(|count| *count >= goal)).await;
        if waited.is_err() {
            bail!(
                "fewer than {more} additional successful responses within {within:?}: {}",
                self.so_far()
            );
        }
        Ok(())
    }

    /// Stops sending, waits for requests in flight, and returns the results.
    pub async fn stop(mut self) -> LoadStats {
        drop(self.stop.take());
        // The task finishes when the last request completes or times out.
        let _ = (&mut self.task).await;
        self.so_far()
    }
}

/// Watches the Service's endpoints and publishes them to `endpoints_tx`.
async fn watch_endpoints(
    target: Target,
    network: Arc<Network>,
    endpoints_tx: watch::Sender<Arc<RoutingTable>>,
) {
    let service_selector =
        watcher::Config::default().labels(&format!("{SERVICE_NAME}={}", target.service));
    let mut slices = std::collections::BTreeMap::new();
    let mut syncs = std::pin::pin!(syncs(changes(target.slices, service_selector)));
    while let Some(sync) = syncs.next().await {
        for change in sync {
            match change {
                Change::Applied(slice) => {
                    slices.insert(slice.uid().unwrap_or_default(), slice);
                }
                Change::Gone(key) => {
                    slices.remove(&key.uid);
                }
                Change::Synced => {}
            }
        }
        let endpoints = endpoints::from_slices(slices.values(), &target.port_name);
        endpoints_tx.send_replace(RoutingTable::new(&network, endpoints));
    }
}

struct Sender {
    network: Arc<Network>,
    endpoints: watch::Receiver<Arc<RoutingTable>>,
    recorder: Arc<Mutex<Recorder>>,
    successes_tx: watch::Sender<u64>,
    _endpoint_watch: AbortOnDropHandle<()>,
}

impl Sender {
    async fn run(self: Arc<Self>, period: Duration, mut stopped: oneshot::Receiver<()>) {
        let mut ticks = tokio::time::interval(period);
        // An overloaded machine sends fewer requests instead of a burst of late ones.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut requests = JoinSet::new();
        for turn in 0.. {
            tokio::select! {
                _ = &mut stopped => break,
                _ = ticks.tick() => {}
            }
            requests.spawn(self.clone().request(turn));
            while requests.try_join_next().is_some() {}
        }
        while requests.join_next().await.is_some() {}
    }

    async fn request(self: Arc<Self>, turn: usize) {
        let sent = Instant::now();
        let table = self.endpoints.borrow().clone();
        let chosen = table.choose(turn);
        let outcome = match chosen {
            None => Err(Failure::NoEndpoint),
            Some(endpoint) => {
                let address = self.network.resolve(endpoint.address, endpoint.port);
                tokio::select! {
                    biased;
                    response = get(address) => response,
                    () = request_timeout() => Err(Failure::TimedOut),
                }
            }
        };
        let mut recorder = self.recorder.lock();
        match outcome {
            Ok(()) => {
                recorder.record_success(Instant::now());
                self.successes_tx.send_replace(recorder.stats.ok);
            }
            Err(reason) => {
                let failed = FailedRequest {
                    at: sent.saturating_duration_since(recorder.started),
                    what: reason,
                    pod: chosen
                        .map(|endpoint| endpoint.pod.clone())
                        .unwrap_or_default(),
                };
                recorder.stats.record_failure(failed);
            }
        }
    }
}

/// Completes after the test process has run for [`REQUEST_WITHIN`]. The process also serves the pods, so a period in
/// which a busy machine does not run it is no outage of the workload. Such a period expires only one timer.
async fn request_timeout() {
    for _ in 0..TIMEOUT_TICKS {
        tokio::time::sleep(REQUEST_WITHIN / TIMEOUT_TICKS).await;
    }
}

/// Sends one GET on a new connection and reads the full response.
async fn get(address: SocketAddr) -> Result<(), Failure> {
    let stream = TcpStream::connect(address)
        .await
        .map_err(|error| match error.kind() {
            ErrorKind::ConnectionRefused => Failure::Refused,
            _ => Failure::Reset,
        })?;
    match plain_http::exchange(stream, address, "/", &[]).await {
        Ok((StatusCode::OK, _)) => Ok(()),
        Ok(_) => Err(Failure::BadStatus),
        Err(_) => Err(Failure::Reset),
    }
}

#[cfg(test)]
mod tests;
