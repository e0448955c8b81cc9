//! A running job may finish.

use belay_holds::evictors::{Evictor, KARPENTER};
use belay_holds::handover::wait::stall_wait;
use belay_holds::policy::Skipped;
use belay_holds::time::{CLIENT_RETRY, STALL_WAIT, later};
use belay_holds::view::{Job, JobKind, PodPhase, PodView, RunningJob};
use belay_kube_rules::managers::FIELD_MANAGER;
use jiff::{SignedDuration, Timestamp};

use super::DefaultInputs;
use crate::rule::State;
use crate::verdict::{StateReason, Verdict};

/// How long a node's jobs can delay its drain. It leaves a minute of the five after which Talos gives up.
const WAIT: SignedDuration = SignedDuration::from_mins(4);

/// The wait for a pod that is known to end, under a client that does not give up.
const KARPENTER_WAIT: SignedDuration = SignedDuration::from_hours(1);

/// A pod that has run this many times as long as the wait is unlikely to end within it.
const SERVER_FACTOR: i32 = 15;

/// How long a job is held after its end.
pub(super) const RESULT_WAIT: SignedDuration = CLIENT_RETRY;

/// Returns how long a node's jobs can delay its drain by `client`. `configured` is `jobWait`.
pub(super) fn wait(
    configured: Option<SignedDuration>,
    kind: Option<JobKind>,
    client: Option<&Evictor>,
) -> SignedDuration {
    match configured {
        Some(wait) => wait,
        None if kind == Some(JobKind::Batch) && client == Some(&KARPENTER) => KARPENTER_WAIT,
        None => WAIT,
    }
}

/// Returns why a job is not awaited, if the job itself shows that. The wait lasts `wait` from `wait_started_at`.
fn reason_to_skip(
    job: &RunningJob,
    wait: SignedDuration,
    wait_started_at: Timestamp,
) -> Option<Skipped> {
    let runtime = wait_started_at.duration_since(job.started_at);
    match job.kind {
        _ if wait.is_zero() => Some(Skipped::JobWaitDisabled),
        _ if job.is_safe_to_evict => Some(Skipped::SafeToEvict),
        JobKind::Server => Some(Skipped::Server),
        JobKind::Worker { preset } => Some(Skipped::Worker(preset)),
        _ if runtime >= wait.saturating_mul(SERVER_FACTOR) => Some(Skipped::LongRunning),
        JobKind::Batch | JobKind::Unknown => None,
    }
}

pub(super) fn evaluate(inputs: &DefaultInputs<'_>, now: Timestamp) -> Verdict {
    let Some(job) = inputs.pod.job.as_ref().and_then(Job::running) else {
        return inputs.skip(Skipped::NotRunning);
    };
    if let Some(why) = reason_to_skip(job, inputs.job_wait(), inputs.wait_started_at(now)) {
        return inputs.skip(why);
    }

    let cordon_manager = inputs
        .removal
        .and_then(|it| it.traits.cordon_manager.as_deref());
    if cordon_manager == Some(FIELD_MANAGER) {
        return inputs.skip(Skipped::Accepted);
    }

    let runs_until = runs_until(inputs.pod);
    if now >= runs_until {
        return inputs.skip(Skipped::NotRunning);
    }

    let needed_at = inputs
        .stranded_since
        .map_or(Timestamp::MAX, |since| later(since, stall_wait(true)));
    if now >= needed_at {
        return inputs.skip(Skipped::NodeNeeded);
    }

    let until = runs_until.min(needed_at);
    Verdict {
        state: State::Busy,
        reason: StateReason::JobRunning,
        changes_at: (until < Timestamp::MAX).then_some(until),
    }
}

/// Returns until when the pod is treated as running if nothing changes.
///
/// A pod that is starting counts too, because its eviction also fails a Job that has no retries.
fn runs_until(pod: &PodView) -> Timestamp {
    let Some(starting) = pod.startup.underway() else {
        return Timestamp::MAX;
    };

    if starting.is_failing {
        Timestamp::MIN
    } else if pod.phase == PodPhase::Pending && starting.init_container.is_none() {
        later(starting.since, STALL_WAIT)
    } else {
        Timestamp::MAX
    }
}
