//! Metrics for the self-probe, which checks that the API server can reach the webhook.

use std::sync::atomic::AtomicU64;

use jiff::Timestamp;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{Metrics, ResultLabel};

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Unlabelled {}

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
            reached: Family::default(),
            last_reached: Family::default(),
            results: Family::default(),
        };
        registry.register(
            "probe_reached",
            "1 if the most recent self-probe confirmed that the API server sends evictions to the webhook, 0 if it \
             does not. Absent if the result is unknown. Reported by the leader",
            probe.reached.clone(),
        );
        registry.register(
            "probe_last_reached_timestamp_seconds",
            "Unix time of the most recent self-probe in which the API server reached the webhook. Absent until the \
             first success",
            probe.last_reached.clone(),
        );
        registry.register(
            "probes",
            "Number of self-probes (dry-run evictions that test the webhook), by result: Reached, NotReached \
             (evictions do not reach the webhook), Refused (the API server rejected the probe) or Unreachable (the API \
             server was unavailable)",
            probe.results.clone(),
        );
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
        self.probe
            .results
            .get_or_create(&ResultLabel { result })
            .inc();
        match reached {
            Some(reached) => {
                self.probe
                    .reached
                    .get_or_create(&Unlabelled {})
                    .set(i64::from(reached));
            }
            None => self.probe.reached.clear(),
        }
        if reached == Some(true) {
            self.probe
                .last_reached
                .get_or_create(&Unlabelled {})
                .set(at.as_millisecond() as f64 / 1000.0);
        }
    }

    /// Clears the gauge that only the leader reports.
    pub fn clear_probe(&self) {
        self.probe.reached.clear();
    }
}

#[cfg(test)]
mod tests;
