//! The series that alerts watch, and whose increase the dashboard shows, served from 0 on: `increase` does not see the first
//! step of a series that begins with it, so the first failure of a process would alert nobody.

use belay_decide::answer::Allowed;
use belay_decide::view::hold::Outcome as HoldOutcome;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;

use super::{Outcome, ResultLabel, Review, Write};

/// How handovers end.
const HANDOVERS: [HoldOutcome; 7] = [
    HoldOutcome::HandedOver,
    HoldOutcome::NotNeeded,
    HoldOutcome::VictimGone,
    HoldOutcome::Expired,
    HoldOutcome::Failed,
    HoldOutcome::Reverted,
    HoldOutcome::Abandoned,
];

/// How holds of busy pods end, and of idle ones that are retired.
const BUSY: [HoldOutcome; 5] = [
    HoldOutcome::JobEnded,
    HoldOutcome::Retired,
    HoldOutcome::NotNeeded,
    HoldOutcome::VictimGone,
    HoldOutcome::Expired,
];

/// Why evictions pass that somebody should know of.
const ALLOWED: [Allowed; 2] = [Allowed::NotSynced, Allowed::DeadlinePassed];

/// An eviction that is held since nobody can tell the pod's state.
const UNKNOWN: &str = "PodStateUnknown";

/// Results of writes that do not mend themselves.
const REFUSED: [&str; 2] = ["Forbidden", "Refused"];

/// What is not written for want of room.
const FULL: &str = "QueueFull";

/// Kinds of writes, as `docs/operations.md` lists them.
const KINDS: [&str; 10] = [
    "EvictionHoldStatus",
    "EvictionHold",
    "EvictionStatus",
    "Deployment",
    "Pod",
    "Owner",
    "HandoverPolicyStatus",
    "Certificates",
    "Node",
    "NodeClaim",
];

/// Makes those series.
pub(super) fn from_zero(
    evictions: &Family<Review, Counter>,
    records: &Family<ResultLabel, Counter>,
    writes: &Family<Write, Counter>,
    handovers: &Family<Outcome, Counter>,
    busy_holds: &Family<Outcome, Counter>,
) {
    for (ended, outcomes) in [(handovers, &HANDOVERS[..]), (busy_holds, &BUSY)] {
        for outcome in outcomes {
            ended.get_or_create(&Outcome { outcome: outcome.as_str() }).inc_by(0);
        }
    }
    for allowed in &ALLOWED {
        evictions.get_or_create(&Review { decision: "Allow", reason: allowed.reason() }).inc_by(0);
    }
    evictions.get_or_create(&Review { decision: "Hold", reason: UNKNOWN }).inc_by(0);
    for result in REFUSED.into_iter().chain([FULL]) {
        records.get_or_create(&ResultLabel { result }).inc_by(0);
    }
    for kind in KINDS {
        for result in REFUSED {
            writes.get_or_create(&Write { kind, result }).inc_by(0);
        }
    }
    for result in REFUSED.into_iter().chain([FULL]) {
        writes.get_or_create(&Write { kind: "Event", result }).inc_by(0);
    }
}

#[cfg(test)]
mod tests;
