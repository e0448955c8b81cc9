//! Belay's Prometheus metrics. Names follow the Prometheus conventions. To bound cardinality, label values come from
//! enums, the configuration and a limited number of pool names, never from the names of pods, nodes or workloads.
//!
//! The registry appends a period to each help text.
//!
//! This crate may depend on `base/` and `belay-holds`. The capabilities in `consolidation/` register their own metrics.

mod certificates;
mod initial_series;
mod probe;
mod unprotected;

use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry};

use belay_client::watch::WatchMetrics;
use certificates::Certificates;
pub use certificates::Role;
use probe::Probe;
use unprotected::Unprotected;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReviewLabels {
    decision: &'static str,
    reason: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct ResultLabel {
    pub result: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct WriteLabels {
    kind: &'static str,
    result: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct BusyLabel {
    rule: String,
    state: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct HintLabel {
    rule: String,
    hint: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct PhaseLabel {
    phase: &'static str,
}

/// The empty label set. A gauge in a family with this set is absent until it is set, and after it is cleared.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub struct Unlabelled {}

/// All metrics and their registry.
#[derive(Debug)]
pub struct Metrics {
    registry: Mutex<Registry>,
    evictions: Family<ReviewLabels, Counter>,
    review_seconds: ReviewDurations,
    records: Family<ResultLabel, Counter>,
    affinity_added: Counter,
    writes: Family<WriteLabels, Counter>,
    handovers: Family<OutcomeLabel, Counter>,
    unprotected: Unprotected,
    holds: Family<PhaseLabel, Gauge>,
    next_deadline: Gauge<f64, AtomicU64>,
    overdue_detached_pods: Gauge,
    last_pods_waiting: Gauge,
    leader: Gauge,
    pub watches: WatchMetrics,
    busy: Busy,
    certificates: Certificates,
    probe: Probe,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct PathLabel {
    path: &'static str,
}

type ReviewDurations = Family<PathLabel, Histogram, fn() -> Histogram>;

/// Returns a histogram from 5 microseconds, the time of a typical decision, to about 10 seconds. That is the API
/// server's default timeout for a webhook, and more than the chart's.
fn review_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.000_005, 2.0, 22))
}

fn register_review_durations(registry: &mut Registry) -> ReviewDurations {
    let durations = ReviewDurations::new_with_constructor(review_histogram);
    registry.register(
        "review_duration_seconds",
        "Time from receiving the last byte of an admission request to responding, by webhook path",
        durations.clone(),
    );
    durations
}

/// Registers a metric, and returns a handle to it.
pub fn register<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

/// The metrics of busy rules.
#[derive(Debug)]
struct Busy {
    pods: Family<BusyLabel, Gauge>,
    foreign_hints: Family<HintLabel, Gauge>,
    holds_ended: Family<OutcomeLabel, Counter>,
    hint_conflicts: Counter,
    hints_added_on_create: Counter,
}

impl Busy {
    fn register(registry: &mut Registry) -> Self {
        Self {
            pods: register(
                registry,
                "busy_pods",
                "Current number of pods selected by a busy rule (only held pods for a recovery rule), by rule and \
                 state. Reported by the leader",
            ),
            foreign_hints: register(
                registry,
                "foreign_hints",
                "Current number of pods on which Belay does not manage a busy rule's annotation or label because \
                 another client set it, by rule and hint (the annotation or label key). Reported by the leader",
            ),
            holds_ended: register(
                registry,
                "busy_holds_ended",
                "Number of ended holds of busy pods and of idle pods whose owner Belay deletes, by the status.outcome \
                 of their EvictionHold",
            ),
            hint_conflicts: register(
                registry,
                "hint_conflicts",
                "Number of times Belay stopped managing a busy rule's annotation or label on a pod because another \
                 client changed it or repeatedly removed it",
            ),
            hints_added_on_create: register(
                registry,
                "pods_stamped",
                "Number of pods to which the webhook added a busy rule's annotations and labels at creation",
            ),
        }
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("belay");

        // Metrics are encoded in the order of their registration.
        let metrics = Self {
            evictions: register(
                &mut registry,
                "eviction_reviews",
                "Number of eviction requests that the webhook reviewed, by decision (Allow or Hold) and reason. Each \
                 retry by an eviction client is counted. If evictionHold.enabled is false, only pods selected by a \
                 busy rule are counted",
            ),
            review_seconds: register_review_durations(&mut registry),
            records: register(
                &mut registry,
                "hold_records",
                "Number of EvictionHold writes by the webhook, by result: Created, Exists (another replica created it \
                 first), Noted (status.lastRequestedAt was updated), QueueFull (the write was dropped), or an error \
                 result as in belay_writes_total",
            ),
            affinity_added: register(
                &mut registry,
                "pods_steered",
                "Number of new pods to which the webhook added a node affinity that keeps them off the node of a held \
                 pod",
            ),
            writes: register(
                &mut registry,
                "writes",
                "Number of Kubernetes API writes by the controller, by kind and result. Ok is a success. Conflict, \
                 Gone and NotLeading are expected and need no action. Forbidden (missing permission or denied by \
                 admission), Refused (rejected by the API server), Unreachable and QueueFull (an Event was dropped) \
                 are failures",
            ),
            handovers: register(
                &mut registry,
                "handovers",
                "Number of handovers that ended, by the status.outcome of their EvictionHold. Holds of busy pods are \
                 counted in belay_busy_holds_ended_total instead",
            ),
            holds: register(
                &mut registry,
                "holds",
                "Current number of EvictionHolds, by phase. Reported by the leader",
            ),
            overdue_detached_pods: register(
                &mut registry,
                "detached_pods_overdue",
                "Current number of detached pods that have no EvictionHold, or whose deadline passed more than a \
                 minute ago. Reported by every controller replica",
            ),
            last_pods_waiting: register(
                &mut registry,
                "last_pods_waiting",
                "Current number of workloads whose last available pod has waited at least five minutes for a \
                 replacement that is not ready. Reported by every controller replica",
            ),
            next_deadline: register(
                &mut registry,
                "hold_next_deadline_timestamp_seconds",
                "Unix time of the earliest deadline of any EvictionHold that is not yet released, or 0 if there is \
                 none. Reported by the leader",
            ),
            leader: register(
                &mut registry,
                "leader",
                "1 if this controller replica is the leader, otherwise 0",
            ),
            watches: WatchMetrics::register(&mut registry),
            busy: Busy::register(&mut registry),
            unprotected: Unprotected::register(&mut registry),
            probe: Probe::register(&mut registry),
            certificates: Certificates::register(&mut registry),
            registry: Mutex::new(registry),
        };

        initial_series::initialize(&metrics);
        metrics
    }
}

impl Metrics {
    /// Calls `register` with the locked registry, so that it can add metrics.
    pub fn register<T>(&self, register: impl FnOnce(&mut Registry) -> T) -> T {
        register(&mut self.registry.lock())
    }

    /// Encodes all metrics in the text format that Prometheus scrapes.
    pub fn encode(&self) -> Result<String, std::fmt::Error> {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry.lock())?;
        Ok(text)
    }

    /// Counts an eviction review.
    pub fn eviction_reviewed(&self, decision: &'static str, reason: &'static str) {
        self.evictions
            .get_or_create(&ReviewLabels { decision, reason })
            .inc();
    }

    /// Returns the duration histogram for a webhook path.
    pub fn review_seconds(&self, path: &'static str) -> Histogram {
        self.review_seconds.get_or_create_owned(&PathLabel { path })
    }

    /// Counts an EvictionHold write by the webhook.
    pub fn hold_recorded(&self, result: &'static str) {
        self.records.get_or_create(&ResultLabel { result }).inc();
    }

    /// Counts a new pod that was given a node affinity to avoid a held pod's node.
    pub fn affinity_added(&self) {
        self.affinity_added.inc();
    }

    /// Counts an API write.
    pub fn count_write(&self, kind: &'static str, result: &'static str) {
        self.writes
            .get_or_create(&WriteLabels { kind, result })
            .inc();
    }

    /// Counts a handover whose hold was released.
    pub fn handover_ended(&self, outcome: &'static str) {
        self.handovers
            .get_or_create(&OutcomeLabel { outcome })
            .inc();
    }

    /// Sets the number of holds in each phase, and the next deadline as Unix time.
    pub fn set_holds(&self, phases: &[(&'static str, i64)], next_deadline: Option<f64>) {
        self.holds.clear();
        for (phase, count) in phases {
            self.holds.get_or_create(&PhaseLabel { phase }).set(*count);
        }
        self.next_deadline.set(next_deadline.unwrap_or_default());
    }

    /// Sets the number of detached pods that should have been evicted or returned.
    pub fn set_overdue_detached_pods(&self, count: usize) {
        self.overdue_detached_pods
            .set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Sets the number of last available pods that have waited too long for their replacements.
    pub fn set_last_pods_waiting(&self, count: usize) {
        self.last_pods_waiting
            .set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Adds `change` to the number of a rule's pods in this state.
    pub fn adjust_busy_pods(&self, rule: &str, state: &'static str, change: i64) {
        let labels = BusyLabel {
            rule: rule.to_owned(),
            state,
        };
        self.busy.pods.get_or_create(&labels).inc_by(change);
    }

    /// Sets the number of a rule's pods on which another client owns this hint.
    pub fn foreign_hints(&self, rule: &str, hint: &str, pods: i64) {
        let labels = HintLabel {
            rule: rule.to_owned(),
            hint: hint.to_owned(),
        };
        self.busy.foreign_hints.get_or_create(&labels).set(pods);
    }

    /// Clears the gauges of busy pods and foreign hints.
    pub fn clear_busy_pods(&self) {
        self.busy.pods.clear();
        self.busy.foreign_hints.clear();
    }

    /// Counts an ended Busy or Retire hold.
    pub fn busy_hold_ended(&self, outcome: &'static str) {
        self.busy
            .holds_ended
            .get_or_create(&OutcomeLabel { outcome })
            .inc();
    }

    /// Counts hints that Belay stopped managing because of a conflict with another client.
    pub fn hint_conflicts(&self, count: usize) {
        self.busy.hint_conflicts.inc_by(count as u64);
    }

    /// Counts a pod that was given hints at creation.
    pub fn hints_added_on_create(&self) {
        self.busy.hints_added_on_create.inc();
    }

    /// Sets whether this replica is the leader.
    pub fn set_leader(&self, leading: bool) {
        self.leader.set(i64::from(leading));
    }

    /// Records samples for the metrics that are absent until they are used, so that every metric appears in the output.
    pub fn count_everything(&self) {
        let epoch = jiff::Timestamp::UNIX_EPOCH;

        self.eviction_reviewed("Hold", "AwaitingRestart");
        self.review_seconds("/validate/eviction").observe(0.000_1);
        self.hold_recorded("Created");
        self.count_write("Deployment", "Ok");
        self.handover_ended("HandedOver");
        self.set_unprotected_policies([("MoreThanOneReplica".to_owned(), 1)].into());
        self.set_holds(&[("Active", 1)], Some(1.0));
        self.watches.failing("pods".into());

        self.adjust_busy_pods("arc-runner", "Busy", 1);
        self.foreign_hints(
            "arc-runner",
            belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT,
            1,
        );
        self.busy_hold_ended("JobEnded");

        let validity = webhook_certs::cert::Validity {
            not_before: epoch,
            not_after: epoch,
        };
        self.certificate_validity(Role::Leaf, Some(validity));
        self.rotation_step(Some("Publish"));
        self.certificate_step_failed("Damaged");
        self.probed("Reached", Some(true), epoch);
    }
}
