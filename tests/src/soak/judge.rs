//! Checks a scene's invariants against the audit log, the EvictionHolds, Belay's records on Deployments, and the fault
//! windows.
//!
//! The checks are pure, so unit tests can show that they detect each violation.

use std::collections::BTreeSet;
use std::fmt;

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::audit::Write;
use crate::world::BELAY_USER_PREFIX;

/// Kubernetes truncates times to seconds, so a deadline can be up to a second later than its stored value.
const TRUNCATION: SignedDuration = SignedDuration::from_secs(1);

/// How long an EvictionHold may remain unreleased after its deadline, excluding fault windows. The leader wakes at the
/// deadline, but the machine may be busy. Denials after the deadline are checked separately, to the second.
const WRITTEN_WITHIN: SignedDuration = SignedDuration::from_secs(15);

/// Time allowed for an EndpointSlice write to reach the load generator. The audit log shows only when the write
/// arrived. Storing it and delivering the watch event has taken up to half a second on an overloaded machine. The value
/// is half of the shortest `preStop` sleep.
const ENDPOINTS_SEEN_WITHIN: SignedDuration = SignedDuration::from_secs(2);

/// If the API server is killed this close to a write, the watch event may be lost. The load generator then learns of
/// the write only when it reconnects.
const WATCH_EVENT_IN_FLIGHT: SignedDuration = SignedDuration::from_millis(500);

/// An invariant, named after the violation that must never occur.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, strum::EnumIter)]
pub(super) enum Invariant {
    LostRequest,
    DoubleRestart,
    PastDeadline,
    BelowFloor,
    JobLost,
    Leftover,
    HoldOpen,
    MissingReason,
    Unfinished,
    FailedOpen,
    SteadyStateWrite,
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LostRequest => "lost requests",
            Self::DoubleRestart => "double restarts",
            Self::PastDeadline => "holds past their deadline",
            Self::BelowFloor => "workloads with fewer pods available than before",
            Self::JobLost => "busy pods evicted before their job finished",
            Self::Leftover => "surges, replicas, costs and records left behind",
            Self::HoldOpen => "holds left open",
            Self::MissingReason => "holds that did not report what blocked them",
            Self::Unfinished => {
                "drains or rollouts that did not finish, or faults without recovery"
            }
            Self::FailedOpen => "evictions that failed open",
            Self::SteadyStateWrite => "API writes in steady state",
        })
    }
}

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) invariant: Invariant,
    /// Number of occurrences.
    pub(super) times: u64,
    /// The affected pod or Deployment, whose history is printed.
    pub(super) subject: String,
    pub(super) details: String,
}

impl Finding {
    pub(super) fn new(invariant: Invariant, subject: &str, details: String) -> Self {
        Self {
            invariant,
            times: 1,
            subject: subject.to_owned(),
            details,
        }
    }
}

/// The time from a fault's injection to full recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FaultWindow {
    pub(super) from: Timestamp,
    pub(super) to: Timestamp,
    /// Whether the fault took down the API server, controller-manager and scheduler.
    pub(super) api_server: bool,
}

/// The fields of an EvictionHold that the checks use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hold {
    pub(super) victim: String,
    /// The deadline in the status, or otherwise in the spec. It is later than the spec's if the pod waited for its turn.
    pub(super) deadline: Timestamp,
    pub(super) released: Option<Timestamp>,
    pub(super) completed: bool,
}

impl Hold {
    /// Parses an EvictionHold. Returns `None` if it has no deadline, which the schema does not allow.
    pub(super) fn read(object: &Value) -> Option<Self> {
        let time = |value: &Value| {
            value
                .as_str()
                .and_then(|text| text.parse::<Timestamp>().ok())
        };
        let (spec, status) = (&object["spec"], &object["status"]);
        Some(Self {
            victim: spec["victim"]["name"].as_str()?.to_owned(),
            deadline: time(&status["deadline"]).or(time(&spec["deadline"]))?,
            released: time(&status["releasedAt"]),
            completed: status["phase"] == "Completed",
        })
    }
}

/// A pod template change, identified by its restart record. Belay must make each change at most once.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Change {
    victim: String,
    /// When the drain started.
    requested_at: String,
    second_try: bool,
    put_back: bool,
}

impl Change {
    fn from_record(record: &Value) -> Self {
        let text = |field: &str| record[field].as_str().unwrap_or_default().to_owned();
        Self {
            victim: text("victim"),
            requested_at: text("requestedAt"),
            second_try: record["secondTry"] == true,
            put_back: record["rolledBack"] == true,
        }
    }
}

/// Returns the restart records in a Deployment or a Deployment patch, oldest first.
fn records(deployment: &Value) -> Vec<Value> {
    let text = deployment["metadata"]["annotations"]["belay.dev/handovers"].as_str();
    text.and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default()
}

/// Finds pods that caused more than one restart in a drain, except for one retry after an undo.
///
/// Checks the final Deployments as well as the audit log, because a write that is in flight when the API server is
/// killed can be stored without being logged.
pub(super) fn double_restarts(writes: &[Write], deployments: &[Value]) -> Vec<Finding> {
    deployments
        .iter()
        .filter_map(|deployment| double_restart(writes, deployment))
        .collect()
}

fn double_restart(writes: &[Write], deployment: &Value) -> Option<Finding> {
    let name = deployment["metadata"]["name"].as_str().unwrap_or_default();
    let deployment_writes = writes
        .iter()
        .filter(|write| write.resource == "deployments" && write.name == name && succeeded(write));
    let (belay_writes, other_writes): (Vec<_>, Vec<_>) =
        deployment_writes.partition(|write| write.user.starts_with(BELAY_USER_PREFIX));
    // `kubectl rollout undo` sends the only JSON Patches in a soak.
    let undos = other_writes
        .iter()
        .filter(|write| write.body.is_array())
        .count();
    let mut changes = BTreeSet::new();
    for change in belay_writes
        .iter()
        .filter_map(|write| records(&write.body).last().map(Change::from_record))
    {
        if !changes.insert(change.clone()) {
            return Some(Finding::new(
                Invariant::DoubleRestart,
                &change.victim,
                format!("Deployment {name}: the same change was made twice: {change:?}"),
            ));
        }
    }
    for recorded in records(deployment).iter().map(Change::from_record) {
        changes.extend([
            Change {
                put_back: false,
                ..recorded.clone()
            },
            recorded,
        ]);
    }
    // Each template change increments the revision.
    let revision =
        deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"].as_str();
    let template_changes = revision
        .and_then(|text| text.parse::<usize>().ok())
        .unwrap_or(1)
        .saturating_sub(1);
    let second_tries = changes
        .iter()
        .filter(|change| change.second_try && !change.put_back)
        .count();
    let details = || {
        format!("the template changed {template_changes} times, by {undos} undos and {changes:?}")
    };
    (template_changes > changes.len() + undos || second_tries > undos)
        .then(|| Finding::new(Invariant::DoubleRestart, name, details()))
}

/// Finds evictions that were denied, and holds that remained open, after their deadline.
pub(super) fn past_deadline(
    writes: &[Write],
    holds: &[Hold],
    faults: &[FaultWindow],
    now: Timestamp,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for hold in holds {
        let denials = writes.iter().filter(|write| {
            is_eviction(write)
                && write.name == hold.victim
                && write.code == 429
                && write.message.contains("belay: ")
        });
        let late: Vec<_> = denials
            .filter(|write| write.at > hold.deadline + TRUNCATION)
            .map(|write| write.at)
            .collect();
        if let Some(first) = late.first() {
            let details = format!(
                "denied {} times after {}, first at {first}",
                late.len(),
                hold.deadline
            );
            findings.push(Finding::new(Invariant::PastDeadline, &hold.victim, details));
        }
        let released = hold.released.unwrap_or(now);
        let fault_time = overlap(faults, hold.deadline, released);
        if released > hold.deadline + TRUNCATION + WRITTEN_WITHIN + fault_time {
            let state = if hold.released.is_some() {
                "released"
            } else {
                "not released"
            };
            let details = format!(
                "due {}, {state} at {released}, with {fault_time:#} of faults in between",
                hold.deadline
            );
            findings.push(Finding::new(Invariant::PastDeadline, &hold.victim, details));
        }
    }
    findings
}

/// Returns how much of an interval is covered by fault windows.
fn overlap(faults: &[FaultWindow], from: Timestamp, to: Timestamp) -> SignedDuration {
    let parts = faults
        .iter()
        .map(|fault| fault.to.min(to).duration_since(fault.from.max(from)));
    parts
        .filter(SignedDuration::is_positive)
        .fold(SignedDuration::ZERO, |sum, part| sum + part)
}

/// Finds busy pods that were evicted before the test marked their job as finished. `jobs` lists the pods' names.
pub(super) fn lost_jobs(writes: &[Write], jobs: &[String]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for job in jobs {
        let evicted = writes
            .iter()
            .find(|write| is_eviction(write) && write.name == *job && succeeded(write));
        let mut changes = writes.iter().filter(|write| {
            write.resource == "pods"
                && write.name == *job
                && write.verb == "patch"
                && !write.user.starts_with(BELAY_USER_PREFIX)
        });
        let Some(evicted) = evicted else { continue };
        if !changes.any(|change| succeeded(change) && change.at <= evicted.at) {
            let details = format!("evicted at {} by {} while busy", evicted.at, evicted.user);
            findings.push(Finding::new(Invariant::JobLost, job, details));
        }
    }
    findings
}

/// Returns whether a failed request was caused by stale endpoints in Kubernetes and not by Belay. All of these must
/// hold:
///
/// - The pod had been evicted or deleted.
/// - No later EndpointSlice write for its Service can have reached the load generator.
/// - The control plane was killed in the meantime, or had not fully recovered. An API server accepts evictions seconds
///   before the controller-manager has its Lease and caches again.
///
/// The client then did not know about the replacement pod, whose availability is checked separately.
pub(super) fn is_endpoint_lag(
    writes: &[Write],
    faults: &[FaultWindow],
    service: &str,
    pod: &str,
    failed_at: Timestamp,
) -> bool {
    let removal = writes.iter().find(|write| {
        let is_removal = is_eviction(write) || (write.resource == "pods" && write.verb == "delete");
        is_removal && write.name == pod && succeeded(write)
    });
    let Some(removed_at) = removal
        .map(|write| write.at)
        .filter(|asked| *asked < failed_at)
    else {
        return false;
    };
    let was_interrupted = |write: &Write| {
        faults.iter().any(|fault| {
            fault.api_server && fault.from.duration_since(write.at).abs() < WATCH_EVENT_IN_FLIGHT
        })
    };
    let endpoints_updated = writes
        .iter()
        .filter(|write| !was_interrupted(write))
        .any(|write| {
            let is_service_slice = write.resource == "endpointslices"
                && write.name.starts_with(&format!("{service}-"));
            is_service_slice
                && succeeded(write)
                && write.at > removed_at
                && write.at + ENDPOINTS_SEEN_WITHIN < failed_at
        });
    let was_down = |fault: &FaultWindow| {
        let is_controller_write =
            |write: &&Write| write.user.starts_with("system:serviceaccount:kube-system:");
        let mut controller_write_times = writes
            .iter()
            .filter(is_controller_write)
            .map(|write| write.at);
        removed_at < fault.to
            && !controller_write_times.any(|at| at > fault.from && at <= removed_at)
    };
    faults
        .iter()
        .any(|fault| fault.api_server && fault.from < failed_at && was_down(fault))
        && !endpoints_updated
}

/// Counts of eviction requests: total, held by Belay, failed because no replica responded, and allowed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct EvictionCounts {
    pub(super) asked: u64,
    pub(super) held: u64,
    pub(super) unanswered: u64,
    pub(super) passed: u64,
}

/// Counts the eviction requests by result.
pub(super) fn evictions(writes: &[Write]) -> EvictionCounts {
    let mut count = EvictionCounts::default();
    for write in writes.iter().filter(|write| is_eviction(write)) {
        count.asked += 1;
        count.held += u64::from(write.code == 429 && write.message.contains("belay: holding"));
        count.unanswered += u64::from(write.message.contains("failed calling webhook"));
        count.passed += u64::from(succeeded(write));
    }
    count
}

/// Finds evictions that failed open because none of the `entries` webhook entries responded.
pub(super) fn failed_open(writes: &[Write], entries: usize) -> Vec<Finding> {
    let unanswered = writes
        .iter()
        .filter(|write| is_eviction(write) && write.failed_open >= entries);
    unanswered
        .map(|write| {
            Finding::new(
                Invariant::FailedOpen,
                &write.name,
                format!("at {}, by {}", write.at, write.user),
            )
        })
        .collect()
}

/// Returns whether a write is an eviction request, excluding dry runs.
fn is_eviction(write: &Write) -> bool {
    write.resource == "pods/eviction" && write.verb == "create" && !write.dry_run
}

fn succeeded(write: &Write) -> bool {
    (200..300).contains(&write.code) && !write.dry_run
}

#[cfg(test)]
mod tests;
