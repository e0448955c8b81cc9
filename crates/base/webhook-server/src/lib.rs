//! An HTTPS server for admission webhooks, with resource limits, load shedding and graceful shutdown.
//!
//! An API server treats anything except HTTP 200 with a valid response as a webhook failure, and many eviction clients
//! give up after the first failure. Every request that can be read therefore gets a response, even on overload, a panic
//! or a handler timeout. The caller's [fallback](Server::fallback) builds that response from the request body, because
//! the response must include the review's UID. For the same reason, the server detects overload when the head arrives
//! but sheds the request only after reading the body. Ready-made load shedding layers reject before there is a body.
//!
//! An API server keeps using its connections to a terminating pod (kubernetes/kubernetes#127335). To avoid losing those
//! requests, the server keeps serving for the [linger period](Options::linger) while readiness fails, and asks clients
//! to reconnect (`Connection: close`, GOAWAY). It then closes idle connections, and waits for in-flight requests until
//! the [drain period](Options::drain) ends.
//!
//! `accept` accepts connections, `connection` serves one, and `connections` tracks all of them. `request` handles one
//! request. `head_timer` and `stall_timer` close the connections of clients that send or read too slowly.
//!
//! This crate depends on no other crate of Belay.

mod accept;
mod connection;
mod connections;
mod head_timer;
mod log_throttle;
mod request;
mod stall_timer;
mod telemetry;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::response::Response;
use futures::future::BoxFuture;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use connections::Connections;
pub use log_throttle::LogThrottle;
pub use request::{Unserved, UnservedReason};
pub use telemetry::Telemetry;

/// How long to wait for aborted connections to close. They close immediately unless a handler blocks its thread.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The server's limits. The defaults suit admission webhooks.
#[derive(Clone, Debug)]
pub struct Options {
    /// The prefix of error responses that the server generates itself.
    pub name: &'static str,
    /// Maximum number of open connections. At the limit, an idle connection is closed. If there is none, new connections
    /// wait in the listener's backlog. An API server keeps 25 idle connections per webhook (client-go, transport/cache.go)
    /// and opens more under load. A connection uses about 45 kB.
    pub max_connections: usize,
    /// How long a connection must be idle before it can be closed to free a slot. An API server's connections are only
    /// briefly idle while it has requests to send.
    pub reclaim_idle_after: Duration,
    /// Maximum time from accepting a connection to completing its TLS handshake.
    pub handshake_timeout: Duration,
    /// Maximum time from the first to the last byte of an HTTP/1.1 request head.
    pub head_timeout: Duration,
    /// How long a write may wait for the client to read.
    pub stall_timeout: Duration,
    /// How long a connection may be idle. It exceeds the API server's 90 s (http.DefaultTransport) so that the client
    /// closes first. A request that races with a close by the server is lost.
    pub idle_timeout: Duration,
    /// Maximum body size in bytes. Larger bodies get HTTP 413. API servers accept objects of up to 3 MiB.
    pub body_limit: usize,
    /// Maximum total bytes of bodies in memory, excluding small bodies. At the limit, an HTTP/1.1 request waits until
    /// memory is free, and an HTTP/2 request gets HTTP 503.
    pub body_budget: usize,
    /// Maximum number of requests between reading the head and responding. Further requests are shed.
    pub max_in_flight: usize,
    /// Maximum time from a request's head to its response. It is well below the webhook timeouts of several seconds,
    /// because the API server discards a late response.
    pub request_timeout: Duration,
    /// How long after `request_timeout` a body can still arrive. The handler then gets no time to wait.
    pub late_body_grace: Duration,
    /// How long to keep serving after shutdown starts. New connections arrive until the endpoints update has propagated.
    pub linger: Duration,
    /// How long to wait for in-flight requests after the linger period.
    pub drain: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            name: "webhook",
            max_connections: 1024,
            reclaim_idle_after: Duration::from_secs(1),
            handshake_timeout: Duration::from_secs(5),
            head_timeout: Duration::from_secs(5),
            stall_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(150),
            body_limit: 3 << 20,
            body_budget: 32 << 20,
            // At 15,000 responses per second, this is a 70 ms queue.
            max_in_flight: 1024,
            request_timeout: Duration::from_secs(1),
            late_body_grace: Duration::ZERO,
            linger: Duration::from_secs(10),
            drain: Duration::from_secs(5),
        }
    }
}

type Fallback = dyn Fn(Unserved<'_>) -> Response + Send + Sync;

/// A configured server that has not started yet.
pub struct Server {
    tls: Option<TlsAcceptor>,
    router: Router,
    options: Options,
    fallback: Option<Arc<Fallback>>,
    telemetry: Telemetry,
}

/// The work that was aborted during shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShutdownReport {
    /// Connections that were still open at the end of the drain period.
    pub aborted_connections: usize,
    /// In-flight requests on those connections. Each is a failed webhook call.
    pub aborted_requests: usize,
}

/// The server's shutdown phase, which every connection watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Serving,
    /// Shutdown has started. Requests are still served, and clients are asked to reconnect.
    Lingering,
    /// No new connections; idle ones are closed.
    Closing,
    /// The remaining connections are dropped.
    Aborting,
}

/// The state shared by all connections.
struct Shared {
    tls: Option<TlsAcceptor>,
    router: Router,
    options: Options,
    fallback: Option<Arc<Fallback>>,
    telemetry: Telemetry,
    /// One permit for each request, up to [`Options::max_in_flight`].
    in_flight: Semaphore,
    /// One permit for each KiB of [`Options::body_budget`].
    body_budget: Semaphore,
    connections: Connections,
    shutting_down: AtomicBool,
    aborted_connections: AtomicUsize,
    aborted_requests: AtomicUsize,
    /// Throttles the warning that a client does not trust the serving certificate.
    refusal_log: LogThrottle,
    /// Throttles the warning that a client has no acceptable certificate.
    rejection_log: LogThrottle,
}

impl Server {
    /// Creates an HTTPS server for HTTP/1.1 and HTTP/2. It disables the router's body limit, because the server enforces
    /// its own.
    pub fn https(tls: Arc<ServerConfig>, router: Router) -> Self {
        Self::new(Some(TlsAcceptor::from(tls)), router)
    }

    /// Creates a plaintext HTTP/1.1 server.
    pub fn http(router: Router) -> Self {
        Self::new(None, router)
    }

    fn new(tls: Option<TlsAcceptor>, router: Router) -> Self {
        Self {
            tls,
            router: router.layer(DefaultBodyLimit::disable()),
            options: Options::default(),
            fallback: None,
            telemetry: Telemetry::default(),
        }
    }

    /// Sets the limits.
    #[must_use]
    pub fn options(mut self, options: Options) -> Self {
        self.options = options;
        self
    }

    /// Sets the handler for requests that were fully read but got no response from the router. It should be fast and
    /// infallible. If it panics, the server responds with HTTP 500.
    #[must_use]
    pub fn fallback(
        mut self,
        handler: impl Fn(Unserved<'_>) -> Response + Send + Sync + 'static,
    ) -> Self {
        self.fallback = Some(Arc::new(handler));
        self
    }

    /// Sets the metrics.
    #[must_use]
    pub fn telemetry(mut self, telemetry: Telemetry) -> Self {
        self.telemetry = telemetry;
        self
    }

    /// Serves until `terminate` is canceled, and then shuts down within [`linger`](Options::linger) plus
    /// [`drain`](Options::drain) plus one second. The caller must fail its readiness check when `terminate` is canceled.
    /// Socket errors do not stop the server.
    pub fn serve(
        self,
        listener: TcpListener,
        terminate: CancellationToken,
    ) -> BoxFuture<'static, ShutdownReport> {
        // An unboxed future is compiled in the calling crate, which the image optimizes for size.
        Box::pin(self.run(listener, terminate))
    }

    fn into_shared(self) -> Shared {
        Shared {
            in_flight: Semaphore::new(self.options.max_in_flight),
            body_budget: Semaphore::new(request::kibibytes(self.options.body_budget) as usize),
            connections: Connections::default(),
            shutting_down: AtomicBool::new(false),
            aborted_connections: AtomicUsize::new(0),
            aborted_requests: AtomicUsize::new(0),
            refusal_log: LogThrottle::new(),
            rejection_log: LogThrottle::new(),
            tls: self.tls,
            router: self.router,
            options: self.options,
            fallback: self.fallback,
            telemetry: self.telemetry,
        }
    }

    async fn run(self, listener: TcpListener, terminate: CancellationToken) -> ShutdownReport {
        let shared = Arc::new(self.into_shared());
        let phase = watch::Sender::new(Phase::Serving);
        let tasks = TaskTracker::new();

        let lingered = async {
            terminate.cancelled().await;
            shared.shutting_down.store(true, Ordering::Relaxed);
            phase.send_replace(Phase::Lingering);
            sleep(shared.options.linger).await;
        };
        accept::until(lingered, &listener, &shared, |permit, stream| {
            let serve_connection = connection::run(Arc::clone(&shared), stream, phase.subscribe());
            tasks.spawn(async move {
                serve_connection.await;
                drop(permit);
            });
        })
        .await;
        drop(listener);

        phase.send_replace(Phase::Closing);
        tasks.close();
        if timeout(shared.options.drain, tasks.wait()).await.is_err() {
            phase.send_replace(Phase::Aborting);
            if timeout(ABORT_TIMEOUT, tasks.wait()).await.is_err() {
                tracing::warn!(
                    connections = tasks.len(),
                    "connections did not close during shutdown because a handler is blocking its thread; this is a bug"
                );
            }
        }

        ShutdownReport {
            aborted_connections: shared.aborted_connections.load(Ordering::Relaxed),
            aborted_requests: shared.aborted_requests.load(Ordering::Relaxed),
        }
    }
}
