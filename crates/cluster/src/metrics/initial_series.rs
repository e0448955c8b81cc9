//! Initializes to 0 the series that alerts and the dashboard use. `increase` misses the first increment of a series
//! that starts at 1, so the first failure in a process would otherwise not trigger an alert.

use belay_decide::answer::Allowed;
use belay_decide::view::hold::Outcome as HoldOutcome;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;

use super::{Outcome, ResultLabel, Review, Write};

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
const BUSY_OUTCOMES: [HoldOutcome; 5] = [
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
const KINDS: [&str; 18] = [
    "EvictionHoldStatus",
    "EvictionHold",
    "EvictionStatus",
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

/// Creates the series with the value 0.
pub(super) fn initialize(
    evictions: &Family<Review, Counter>,
    records: &Family<ResultLabel, Counter>,
    writes: &Family<Write, Counter>,
    handovers: &Family<Outcome, Counter>,
    busy_holds: &Family<Outcome, Counter>,
) {
    for (ended, outcomes) in [
        (handovers, &HANDOVER_OUTCOMES[..]),
        (busy_holds, &BUSY_OUTCOMES),
    ] {
        for outcome in outcomes {
            ended
                .get_or_create(&Outcome {
                    outcome: outcome.as_str(),
                })
                .inc_by(0);
        }
    }
    for allowed in &ALLOWED {
        evictions
            .get_or_create(&Review {
                decision: "Allow",
                reason: allowed.reason(),
            })
            .inc_by(0);
    }
    evictions
        .get_or_create(&Review {
            decision: "Hold",
            reason: POD_STATE_UNKNOWN,
        })
        .inc_by(0);
    for result in REFUSED.into_iter().chain([QUEUE_FULL]) {
        records.get_or_create(&ResultLabel { result }).inc_by(0);
    }
    for kind in KINDS {
        for result in REFUSED {
            writes.get_or_create(&Write { kind, result }).inc_by(0);
        }
    }
    for result in REFUSED.into_iter().chain([QUEUE_FULL]) {
        writes
            .get_or_create(&Write {
                kind: "Event",
                result,
            })
            .inc_by(0);
    }
}

#[cfg(test)]
mod tests;
