//! Estimates how long a workload's pods need to start, from a pod that is ready, and recognizes a rollout that exceeds it.
//!
//! A pod that waits for a leader's lock becomes ready only after the leader has stopped. That wait must not become the
//! estimate, or each handover of such a workload would stall for longer than the one before.

use jiff::{SignedDuration, Timestamp};

use super::situation::Workload;
use crate::time::STALL_WAIT;
use crate::view::hold::HoldView;
use crate::view::{PodView, expected_startup};

/// The shortest time for which a running pod must be unready to be treated as a standby.
const MIN_STANDBY_TIME: SignedDuration = SignedDuration::from_secs(10);

/// Returns how long a new pod can need to become ready alongside `ready_pod`. A workload with a standby gets no time.
pub(super) fn expected(
    workload: &Workload<'_>,
    ready_pod: &PodView,
    now: Timestamp,
) -> SignedDuration {
    if has_standby(workload, now) {
        return SignedDuration::ZERO;
    }
    allowance(workload, Some(ready_pod))
}

/// Returns whether at most one pod is ready, and another has run without an error for longer than a startup.
pub(crate) fn has_standby(workload: &Workload<'_>, now: Timestamp) -> bool {
    let mut ready = workload
        .active_pods()
        .filter(|pod| pod.ready_since.is_some());
    let (leader, None) = (ready.next(), ready.next()) else {
        return false;
    };

    let limit = allowance(workload, leader).max(MIN_STANDBY_TIME);
    let is_standby = |pod: &PodView| {
        let is_long_unready = pod
            .unready_since
            .is_some_and(|since| now.duration_since(since) > limit);
        let is_same_revision = leader.is_none_or(|leader| leader.replica_set == pod.replica_set);
        is_same_revision && pod.problem.is_none() && is_long_unready
    };
    workload.active_pods().any(is_standby)
}

/// Returns how long a new pod can need, judging by `ready_pod`.
fn allowance(workload: &Workload<'_>, ready_pod: Option<&PodView>) -> SignedDuration {
    let observed = ready_pod.and_then(|pod| observed(workload, pod));
    expected_startup(
        observed,
        workload.deployment.template.declared_startup_seconds,
    )
}

fn observed(workload: &Workload<'_>, pod: &PodView) -> Option<SignedDuration> {
    // A deadline can end a hold in the middle of an ordinary startup, which shows no lock.
    let after_failure = workload
        .last_stall_at
        .and_then(|failed_at| time_to_ready_after(pod, failed_at));
    after_failure.or(pod.startup.duration())
}

/// Returns how long after `time` a pod became ready, if its startup was under way at that time. A pod that had no node
/// yet was not waiting for a lock.
fn time_to_ready_after(pod: &PodView, time: Timestamp) -> Option<SignedDuration> {
    let startup = pod.startup.duration()?;
    let remaining = pod.ready_since?.duration_since(time);
    (SignedDuration::ZERO..=startup)
        .contains(&remaining)
        .then_some(remaining)
}

/// Returns whether a pod has become ready only after a handover had failed, as one does that waits for a lock.
pub(crate) fn has_awaited_predecessor(workload: &Workload<'_>) -> bool {
    let failed_at = workload.last_failure_at;
    failed_at.is_some_and(|time| was_pod_starting_at(workload, time))
}

/// Returns whether a failed hold corrects the startup of a running pod, so that it must remain in the cache.
pub(super) fn depends_on(workload: &Workload<'_>, hold: &HoldView) -> bool {
    let failed_at = hold.status.failed_at();
    failed_at.is_some_and(|time| was_pod_starting_at(workload, time))
}

fn was_pod_starting_at(workload: &Workload<'_>, time: Timestamp) -> bool {
    workload
        .active_pods()
        .any(|pod| time_to_ready_after(pod, time).is_some())
}

/// Returns whether a rollout has started and does not progress.
///
/// The Deployment's condition is not enough. It takes ten minutes to appear, and any pod that becomes ready resets
/// it, even a pod of the old revision (`pkg/controller/deployment/util`, `DeploymentProgressing`).
pub(super) fn has_stalled_rollout(
    workload: &Workload<'_>,
    victim: &PodView,
    now: Timestamp,
) -> bool {
    let deployment = workload.deployment;
    if deployment.has_failed_rollout {
        return true;
    }

    let is_rolling_out = deployment.status.replicas > deployment.status.updated;
    is_rolling_out
        && workload
            .newest_pods()
            .any(|pod| is_stuck(workload, pod, victim, now))
}

/// Returns whether a pod is not ready, and either reports a problem or takes too long to start.
fn is_stuck(workload: &Workload<'_>, pod: &PodView, victim: &PodView, now: Timestamp) -> bool {
    if pod.ready_since.is_some() {
        return false;
    }

    let age_seconds = now.duration_since(pod.created_at).as_secs();
    let exceeds_progress_deadline = workload
        .deployment
        .progress_deadline_seconds
        .is_some_and(|seconds| age_seconds > i64::from(seconds));

    let unchanged_since = pod
        .startup
        .underway()
        .map_or(pod.created_at, |starting| starting.since);
    let allowance = expected(workload, victim, now).max(STALL_WAIT);
    let exceeds_allowance = now.duration_since(unchanged_since) >= allowance;

    pod.problem.is_some() || exceeds_progress_deadline || exceeds_allowance
}
