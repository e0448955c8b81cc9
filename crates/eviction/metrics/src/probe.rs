//! Metrics for the self-probe, which checks that the API server can reach the webhook.

use std::sync::atomic::AtomicU64;

use jiff::Timestamp;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{Metrics, ResultLabel, Unlabelled, register};

/// The probe results. Each series starts at 0 for the reason given in [`super::initial_series`].
const RESULTS: [&str; 4] = ["Reached", "NotReached", "Refused", "Unreachable"];

/// Probe metrics. The gauges are families without labels, so that they can be absent while their value is unknown.
#[derive(Debug)]
pub(super) struct Probe {
    reached: Family<Unlabelled, Gauge>,
    last_reached: Family<Unlabelled, Gauge<f64, AtomicU64>>,
    results: Family<ResultLabel, Counter>,
}

impl Probe {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let probe = Self {
            reached: register(
                registry,
                "probe_reached",
                "1 if the most recent self-probe confirmed that the API server sends evictions to the webhook, 0 if \
                 it does not. Absent if the result is unknown. Reported by the leader",
            ),
            last_reached: register(
                registry,
                "probe_last_reached_timestamp_seconds",
                "Unix time of the most recent self-probe in which the API server reached the webhook. Absent until \
                 the first success",
            ),
            results: register(
                registry,
                "probes",
                "Number of self-probes (dry-run evictions that test the webhook), by result: Reached, NotReached \
                 (evictions do not reach the webhook), Refused (the API server rejected the probe) or Unreachable \
                 (the API server was unavailable)",
            ),
        };

        for result in RESULTS {
            probe
                .results
                .get_or_create(&ResultLabel { result })
                .inc_by(0);
        }
        probe
    }
}

impl Metrics {
    /// Records a probe result. `reached` is `None` if the probe was inconclusive.
    pub fn probed(&self, result: &'static str, reached: Option<bool>, at: Timestamp) {
        let probe = &self.probe;
        probe.results.get_or_create(&ResultLabel { result }).inc();

        let Some(reached) = reached else {
            probe.reached.clear();
            return;
        };
        probe
            .reached
            .get_or_create(&Unlabelled {})
            .set(i64::from(reached));
        if reached {
            let seconds = at.as_millisecond() as f64 / 1000.0;
            probe
                .last_reached
                .get_or_create(&Unlabelled {})
                .set(seconds);
        }
    }

    /// Clears the gauge that only the leader reports.
    pub fn clear_probe(&self) {
        self.probe.reached.clear();
    }
}

#[cfg(test)]
mod tests;
