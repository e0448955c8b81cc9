//! Metrics for pods that left unprotected, and for policies that report `Protected: False`.

use std::collections::BTreeMap;

use belay_holds::hold::unprotected::{BYPASSED, SKIPPED};
use belay_holds::view::hold::Outcome as HoldOutcome;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::{Metrics, OutcomeLabel, register};

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReasonLabel {
    reason: String,
}

#[derive(Debug)]
pub(super) struct Unprotected {
    evictions: Family<OutcomeLabel, Counter>,
    policies: Family<ReasonLabel, Gauge>,
}

impl Unprotected {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let evictions: Family<OutcomeLabel, Counter> = register(
            registry,
            "unprotected_evictions",
            "Number of pods that left unprotected, by outcome: that of the failed handover (Expired, Failed or Reverted), \
             Skipped if a hold could not have succeeded, Bypassed if the webhook did not deny the eviction, or \
             Unprotected for any other eviction that took a workload down, took its majority or killed a job",
        );
        let failures = [
            HoldOutcome::Expired,
            HoldOutcome::Failed,
            HoldOutcome::Reverted,
            HoldOutcome::Unprotected,
        ]
        .map(HoldOutcome::as_str);
        for outcome in failures.into_iter().chain([SKIPPED, BYPASSED]) {
            evictions.get_or_create(&OutcomeLabel { outcome }).inc_by(0);
        }

        let policies = register(
            registry,
            "unprotected_policies",
            "Current number of HandoverPolicies whose condition Protected is False, by its reason. Reported by every \
             controller replica",
        );

        Self {
            evictions,
            policies,
        }
    }
}

impl Metrics {
    /// Counts a pod that left unprotected.
    pub fn unprotected_eviction(&self, outcome: &'static str) {
        self.unprotected
            .evictions
            .get_or_create(&OutcomeLabel { outcome })
            .inc();
    }

    /// Sets the number of policies with `Protected: False` for each reason. Skips a reason that is not alphanumeric.
    pub fn set_unprotected_policies(&self, counts: BTreeMap<String, i64>) {
        // A scrape between clearing and setting would restart the timer of an alert.
        let _no_scrape = self.registry.lock();

        self.unprotected.policies.clear();
        for (reason, count) in counts {
            // The encoder does not escape label values, and any client with permission can write a status.
            if reason.chars().all(|letter| letter.is_ascii_alphanumeric()) {
                self.unprotected
                    .policies
                    .get_or_create(&ReasonLabel { reason })
                    .set(count);
            }
        }
    }
}
