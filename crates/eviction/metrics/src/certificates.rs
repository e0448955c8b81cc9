//! Certificate metrics.

use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use webhook_certs::cert::Validity;

use super::{Metrics, register};

#[derive(Debug)]
pub(super) struct Certificates {
    not_before_times: Family<RoleLabel, Gauge<f64, AtomicU64>>,
    not_after_times: Family<RoleLabel, Gauge<f64, AtomicU64>>,
    steps: Family<StepLabel, Gauge>,
    refused: Counter,
    failed: Family<ReasonLabel, Counter>,
}

/// The role of a certificate.
#[derive(Clone, Copy, Debug)]
pub enum Role {
    /// The serving certificate.
    Leaf,
    /// The CA. If several are provided, the one that expires last.
    Authority,
}

impl Role {
    fn label(self) -> RoleLabel {
        let role = match self {
            Self::Leaf => "Leaf",
            Self::Authority => "Authority",
        };
        RoleLabel { role }
    }
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct RoleLabel {
    role: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct StepLabel {
    step: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReasonLabel {
    reason: &'static str,
}

impl Certificates {
    pub(super) fn register(registry: &mut Registry) -> Self {
        Self {
            not_before_times: register(
                registry,
                "certificate_not_before_timestamp_seconds",
                "Unix time when the certificate became valid, by role: Leaf (the serving certificate) or Authority \
                 (the CA). Absent if this process has not loaded the certificate",
            ),
            not_after_times: register(
                registry,
                "certificate_not_after_timestamp_seconds",
                "Unix time when the certificate expires, by role: Leaf (the serving certificate) or Authority (the \
                 CA; if there are several, the one that expires last). Absent if this process has not loaded the \
                 certificate",
            ),
            steps: register(
                registry,
                "certificate_rotation_step",
                "1 for the next step in the rotation of the CA that Belay manages. Publish means that no rotation is \
                 in progress, and Activate and Retire are waiting periods. Damaged means that the CA Secret is \
                 unreadable. If another step persists, check the controller log. Reported by the leader if certs.mode \
                 is auto",
            ),
            refused: register(
                registry,
                "certificate_files_refused",
                "Number of times the webhook rejected invalid mounted certificate files. Each distinct problem is \
                 counted once, and the webhook log describes it",
            ),
            failed: register(
                registry,
                "certificate_step_failures",
                "Number of failed attempts to update the CA or the caBundle of the webhook configurations, by reason: \
                 Damaged (the CA Secret is unreadable), NotMade (key generation failed), Unreadable or Unusable (the \
                 mounted ca.crt is missing or invalid), or an error result as in belay_writes_total. Each failure is \
                 retried",
            ),
        }
    }
}

impl Metrics {
    /// Sets the validity period of a certificate. `None` removes the series.
    pub fn certificate_validity(&self, role: Role, validity: Option<Validity>) {
        let label = role.label();
        let not_before_times = &self.certificates.not_before_times;
        let not_after_times = &self.certificates.not_after_times;

        let Some(validity) = validity else {
            not_before_times.remove(&label);
            not_after_times.remove(&label);
            return;
        };
        not_before_times
            .get_or_create(&label)
            .set(validity.not_before.as_second() as f64);
        not_after_times
            .get_or_create(&label)
            .set(validity.not_after.as_second() as f64);
    }

    /// Sets the next CA rotation step. `None` removes the series.
    pub fn rotation_step(&self, step: Option<&'static str>) {
        self.certificates.steps.clear();
        if let Some(step) = step {
            self.certificates
                .steps
                .get_or_create(&StepLabel { step })
                .set(1);
        }
    }

    /// Counts a failed attempt to update the CA or the `caBundle`.
    pub fn certificate_step_failed(&self, reason: &'static str) {
        self.certificates
            .failed
            .get_or_create(&ReasonLabel { reason })
            .inc();
    }

    /// Counts a rejection of the mounted certificate files.
    pub fn certificate_files_refused(&self) {
        self.certificates.refused.inc();
    }
}
