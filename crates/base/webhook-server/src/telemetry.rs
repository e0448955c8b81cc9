//! The server's metrics: the number of open connections, and counters of failures and of reclaimed idle connections.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::connection::PEER_REFUSED;
use super::request::UnservedReason;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Reason {
    reason: &'static str,
}

/// The server's metrics. Clones are cheap and share the same counters.
#[derive(Clone, Debug, Default)]
pub struct Telemetry {
    connections: Gauge,
    accept_failures: Counter,
    idle_connections_closed: Counter,
    handshake_failures: Family<Reason, Counter>,
    unserved: Family<Reason, Counter>,
}

impl Telemetry {
    /// Creates the metrics and registers them in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        let telemetry = Self::default();
        registry.register(
            "webhook_connections",
            "Open connections to the webhook",
            telemetry.connections.clone(),
        );
        registry.register(
            "webhook_accept_failures",
            "Failures to accept a connection, for example because the process ran out of file descriptors",
            telemetry.accept_failures.clone(),
        );
        registry.register(
            "webhook_connections_made_room",
            "Idle connections that were closed because the connection limit was reached",
            telemetry.idle_connections_closed.clone(),
        );
        registry.register(
            "webhook_handshake_failures",
            "Failed TLS handshakes, by reason. PeerRefused means that a client does not trust the serving certificate",
            telemetry.handshake_failures.clone(),
        );
        registry.register(
            "webhook_requests_unserved",
            "Requests that no admission handler completed, by reason. Overloaded and TimedOut evictions are \
             decided from the cache. Other Overloaded, Panicked and TimedOut requests are allowed without checks, and \
             the rest get an HTTP error",
            telemetry.unserved.clone(),
        );

        telemetry.initialize_alert_series();
        telemetry
    }

    /// Initializes the series that alerts use to 0. `increase()` misses the first increment of a new series.
    fn initialize_alert_series(&self) {
        let initialize = |family: &Family<Reason, Counter>, reason| {
            family.get_or_create(&Reason { reason }).inc_by(0);
        };
        initialize(&self.handshake_failures, PEER_REFUSED);
        initialize(&self.unserved, UnservedReason::Overloaded.name());
        initialize(&self.unserved, UnservedReason::Panicked.name());
        initialize(&self.unserved, UnservedReason::TimedOut.name());
    }

    /// Increments one series of each labeled metric, so that tests can compare all metrics with the documentation.
    pub fn count_everything(&self) {
        self.handshake_failed("PeerRefused");
        self.unserved("Overloaded");
    }

    /// Returns the number of open connections.
    pub fn open_connections(&self) -> i64 {
        self.connections.get()
    }

    /// Returns the number of unserved requests with this reason.
    pub fn unserved_count(&self, reason: &'static str) -> u64 {
        self.unserved.get_or_create(&Reason { reason }).get()
    }

    /// Returns the number of failed handshakes with this reason.
    pub fn handshake_failure_count(&self, reason: &'static str) -> u64 {
        self.handshake_failures
            .get_or_create(&Reason { reason })
            .get()
    }

    /// Counts a connection as open until the guard is dropped.
    pub(super) fn connection(&self) -> OpenConnection {
        self.connections.inc();
        OpenConnection(self.connections.clone())
    }

    pub(super) fn accept_failed(&self) {
        self.accept_failures.inc();
    }

    pub(super) fn idle_connection_closed(&self) {
        self.idle_connections_closed.inc();
    }

    pub(super) fn handshake_failed(&self, reason: &'static str) {
        self.handshake_failures
            .get_or_create(&Reason { reason })
            .inc();
    }

    pub(super) fn unserved(&self, reason: &'static str) {
        self.unserved.get_or_create(&Reason { reason }).inc();
    }
}

pub(super) struct OpenConnection(Gauge);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.dec();
    }
}
