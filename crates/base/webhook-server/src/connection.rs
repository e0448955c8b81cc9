//! The lifecycle of one connection: handshake, requests and shutdown.
//!
//! An HTTP/2 connection can be shut down at any time. GOAWAY specifies the last request that will be served, and the
//! client retries later requests elsewhere. With HTTP/1.1, closing an idle connection can race with a request that the
//! client must not retry. The server therefore adds `Connection: close` to responses, and closes only the connections
//! that are still idle when the linger period ends.
//!
//! With either protocol, a graceful shutdown waits for a connection's first request, because the client opened it to
//! send one.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, interval_at, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::connections::ConnectionSlot;
use super::head_timer::{Activity, HeadTimer};
use super::stall_timer::StallTimer;
use super::{Phase, Shared, request};

/// Maximum size of an HTTP/1.1 request head. An API server's is below 1 KiB, and its query has only a timeout.
const MAX_HEAD: usize = 32 << 10;

/// Read buffer size. Most reviews fit. Unbuffered, rustls reads 4 KiB at a time, and each read costs more than the copy.
const READ_BUFFER_SIZE: usize = 16 << 10;

/// The HTTP/2 ping interval and timeout. They limit how long a dead peer occupies a connection.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// The handshake failure for a client that does not trust the serving certificate. It is logged as a warning, because
/// calls keep failing until an operator intervenes.
pub(super) const PEER_REFUSED: &str = "PeerRefused";

/// The handshake failure for a client without an acceptable certificate.
const CLIENT_REJECTED: &str = "ClientRejected";

/// Serves one connection until it closes.
pub(super) async fn run(shared: Arc<Shared>, stream: TcpStream, phase: watch::Receiver<Phase>) {
    let _open = shared.telemetry.connection();
    // Responses are small and latency-sensitive. If the socket is already closed, the next read reports it.
    let _ = stream.set_nodelay(true);
    let slot = shared.connections.register();
    let Some(tls) = shared.tls.clone() else {
        return serve(&shared, &slot, stream, false, phase).await;
    };

    let mut abort_phase = phase.clone();
    let handshake = timeout(shared.options.handshake_timeout, handshake(&tls, stream));
    let finished = tokio::select! {
        finished = handshake => finished,
        () = slot.close_requested() => return,
        () = reached(&mut abort_phase, Phase::Aborting) => return count_aborted(&shared, 0),
    };

    match finished.unwrap_or(Err("Timeout")) {
        Ok(stream) => {
            let is_h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
            serve(&shared, &slot, stream, is_h2, phase).await;
        }
        Err(reason) => report_handshake_failure(&shared, reason),
    }
}

/// Performs the TLS handshake. On failure, returns the reason as a metric label value.
async fn handshake(
    tls: &TlsAcceptor,
    stream: TcpStream,
) -> Result<TlsStream<BufReader<TcpStream>>, &'static str> {
    let stream = BufReader::with_capacity(READ_BUFFER_SIZE, stream);
    tls.accept(stream).await.map_err(|error| {
        let reason = handshake_failure_reason(&error);
        tracing::debug!(%error, reason, "TLS handshake failed");
        reason
    })
}

fn handshake_failure_reason(error: &io::Error) -> &'static str {
    use rustls::AlertDescription as Alert;

    let tls_error = error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>());
    match tls_error {
        Some(rustls::Error::AlertReceived(
            Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::CertificateUnknown
            | Alert::CertificateExpired,
        )) => PEER_REFUSED,
        Some(rustls::Error::General(reason)) if reason.contains("no server certificate chain") => {
            "NoCertificate"
        }
        Some(rustls::Error::NoCertificatesPresented | rustls::Error::InvalidCertificate(_)) => {
            CLIENT_REJECTED
        }
        Some(_) => "Protocol",
        None => "PeerClosed",
    }
}

/// Counts a failed handshake, and logs the failures that need an operator.
fn report_handshake_failure(shared: &Shared, reason: &'static str) {
    shared.telemetry.handshake_failed(reason);

    match reason {
        PEER_REFUSED if shared.refusal_log.is_due() => tracing::warn!(
            "a client does not trust the serving certificate; if it is the API server, compare the caBundle of the \
             webhook configurations with the CA Secret and check the controller's logs"
        ),
        CLIENT_REJECTED if shared.rejection_log.is_due() => tracing::warn!(
            "rejected a client without an acceptable certificate; if it is the API server, compare its admission \
             configuration with webhook.clientAuth"
        ),
        _ => {}
    }
}

/// Serves requests until the connection ends, or is closed for being idle or for the server's shutdown.
async fn serve<S>(
    shared: &Arc<Shared>,
    slot: &ConnectionSlot<'_>,
    stream: S,
    is_h2: bool,
    phase: watch::Receiver<Phase>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let activity = &slot.activity;
    let head_timeout = (!is_h2).then_some(shared.options.head_timeout);
    let stream = StallTimer::new(stream, shared.options.stall_timeout);
    let io = TokioIo::new(HeadTimer::new(stream, head_timeout, Arc::clone(activity)));
    let service = service_fn(|request| {
        let shared = Arc::clone(shared);
        let activity = Arc::clone(activity);
        async move { Ok::<_, Infallible>(request::answer(&shared, &activity, request).await) }
    });
    let builder = builder(shared, is_h2);
    let mut connection = pin!(builder.serve_connection(io, service));

    let mut shutdown_phase = phase.clone();
    let mut abort_phase = phase;
    let shut_down_at = if is_h2 {
        Phase::Lingering
    } else {
        Phase::Closing
    };
    let mut is_shutting_down = false;

    let idle_timeout = shared.options.idle_timeout;
    let mut idle = interval_at(Instant::now() + idle_timeout, idle_timeout);
    let mut heads_at_last_tick = 0;

    loop {
        tokio::select! {
            // Poll the connection first, so that a request that has just arrived is read before an idle close.
            biased;
            ended = &mut connection => {
                if let Err(error) = ended {
                    tracing::debug!(%error, "connection closed with an error");
                }
                return;
            }
            () = shutdown_requested(&mut shutdown_phase, shut_down_at, activity), if !is_shutting_down => {
                is_shutting_down = true;
                connection.as_mut().graceful_shutdown();
            }
            // If a request is in flight by now, the connection stays open, and the accept loop tries again later.
            () = slot.close_requested() => {
                if activity.active() == 0 {
                    if is_shutting_down || !is_h2 {
                        return;
                    }
                    // The client retries requests that race with GOAWAY. If it ignores GOAWAY, the next close request
                    // drops the connection.
                    is_shutting_down = true;
                    connection.as_mut().graceful_shutdown();
                }
            }
            () = reached(&mut abort_phase, Phase::Aborting) => return count_aborted(shared, activity.active()),
            // hyper enforces the idle timeout for HTTP/1.1, but not for HTTP/2.
            _ = idle.tick(), if is_h2 => {
                let was_idle = heads_at_last_tick == activity.heads() && activity.active() == 0;
                if was_idle {
                    if is_shutting_down {
                        return;
                    }
                    is_shutting_down = true;
                    connection.as_mut().graceful_shutdown();
                }
                heads_at_last_tick = activity.heads();
            }
        }
    }
}

/// Configures hyper for the protocol negotiated in the handshake. hyper's own protocol detection has no timeout.
fn builder(shared: &Shared, is_h2: bool) -> Builder<TokioExecutor> {
    let builder = Builder::new(TokioExecutor::new());
    let mut builder = if is_h2 {
        builder.http2_only()
    } else {
        builder.http1_only()
    };

    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(shared.options.idle_timeout)
        .max_buf_size(MAX_HEAD);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    builder
}

/// Waits until the server reaches the `target` phase and the connection has had its first request.
async fn shutdown_requested(
    phase: &mut watch::Receiver<Phase>,
    target: Phase,
    activity: &Activity,
) {
    reached(phase, target).await;
    activity.wait_for_first_request().await;
}

/// Waits until the server reaches the `target` phase or a later one. Never completes if the server was dropped.
async fn reached(phase: &mut watch::Receiver<Phase>, target: Phase) {
    if phase.wait_for(|phase| *phase >= target).await.is_err() {
        std::future::pending::<()>().await;
    }
}

fn count_aborted(shared: &Shared, requests: usize) {
    shared.aborted_connections.fetch_add(1, Ordering::Relaxed);
    shared
        .aborted_requests
        .fetch_add(requests, Ordering::Relaxed);
}
