//! Initializes to 0 the series that alerts and the dashboard use. `increase` misses the first increment of a series
//! that starts at 1, so the first failure in a process would otherwise not trigger an alert.

use belay_holds::answer::Allowed;
use belay_holds::view::hold::Outcome as HoldOutcome;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;

use super::{Metrics, OutcomeLabel, ResultLabel, ReviewLabels, WriteLabels};

/// The outcomes of handovers.
const HANDOVER_OUTCOMES: [HoldOutcome; 7] = [
    HoldOutcome::HandedOver,
    HoldOutcome::NotNeeded,
    HoldOutcome::VictimGone,
    HoldOutcome::Expired,
    HoldOutcome::Failed,
    HoldOutcome::Reverted,
    HoldOutcome::Abandoned,
];

/// The outcomes of Busy and Retire holds.
const BUSY_OUTCOMES: [HoldOutcome; 9] = [
    HoldOutcome::MajorityKept,
    HoldOutcome::EvictedLast,
    HoldOutcome::Unprotected,
    HoldOutcome::Failed,
    HoldOutcome::JobEnded,
    HoldOutcome::Retired,
    HoldOutcome::NotNeeded,
    HoldOutcome::VictimGone,
    HoldOutcome::Expired,
];

/// The reasons for allowing an eviction that an operator should know about.
const ALLOWED: [Allowed; 2] = [Allowed::NotSynced, Allowed::DeadlinePassed];

/// The reason for holding a pod whose state cannot be determined.
const POD_STATE_UNKNOWN: &str = "PodStateUnknown";

/// Write results that retries do not resolve.
const REFUSED: [&str; 2] = ["Forbidden", "Refused"];

/// The result of a write that was dropped because its queue was full.
const QUEUE_FULL: &str = "QueueFull";

/// The `kind` values of `belay_writes_total` whose series start at 0, in addition to `Event`.
const KINDS: [&str; 17] = [
    "EvictionHoldStatus",
    "EvictionHold",
    "Deployment",
    "Pod",
    "PodEviction",
    "PodStatus",
    "Owner",
    "HandoverPolicyStatus",
    "Certificates",
    "Node",
    "NodeClaim",
    "ReplicaSet",
    "HorizontalPodAutoscaler",
    "ScaledObject",
    "Rollout",
    "ConsolidationPlan",
    "ConsolidationPlanStatus",
];

/// Creates the series of hold outcomes, notable eviction decisions and rejected or dropped writes with the value 0, so
/// that `increase` sees their first increment.
pub(super) fn initialize(metrics: &Metrics) {
    initialize_outcomes(&metrics.handovers, &HANDOVER_OUTCOMES);
    initialize_outcomes(&metrics.busy.holds_ended, &BUSY_OUTCOMES);

    let initialize_review = |decision, reason| {
        let labels = ReviewLabels { decision, reason };
        metrics.evictions.get_or_create(&labels).inc_by(0);
    };
    for allowed in &ALLOWED {
        initialize_review("Allow", allowed.reason());
    }
    initialize_review("Hold", POD_STATE_UNKNOWN);

    for result in REFUSED.into_iter().chain([QUEUE_FULL]) {
        metrics
            .records
            .get_or_create(&ResultLabel { result })
            .inc_by(0);
    }

    let initialize_write = |kind, result| {
        let labels = WriteLabels { kind, result };
        metrics.writes.get_or_create(&labels).inc_by(0);
    };
    for kind in KINDS {
        for result in REFUSED {
            initialize_write(kind, result);
        }
    }
    for result in REFUSED.into_iter().chain([QUEUE_FULL]) {
        initialize_write("Event", result);
    }
}

fn initialize_outcomes(family: &Family<OutcomeLabel, Counter>, outcomes: &[HoldOutcome]) {
    for outcome in outcomes {
        let outcome = outcome.as_str();
        family.get_or_create(&OutcomeLabel { outcome }).inc_by(0);
    }
}
