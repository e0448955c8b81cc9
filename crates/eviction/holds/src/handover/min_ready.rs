//! Delays the removal of an old pod that has no `preStop` hook.
//!
//! kube-proxy syncs at most once a second (`minSyncPeriod`). If the old pod stops right after its replacement became
//! ready, the proxy has just synced, and sends requests to the stopped pod for up to a second. After a short delay, the
//! proxy is idle and removes the endpoint immediately.
//!
//! Scale and Detach only have to wait. In a Restart handover, the Deployment controller deletes the old pod, so Belay
//! raises `spec.minReadySeconds` until the hold is released. A label stores the original value, because `kubectl rollout
//! undo` replaces a Deployment's annotations but keeps its labels.

use jiff::Timestamp;

use super::Workload;
use super::plan::{Input, Plan};
use crate::action::Action;
use crate::time::{PROPAGATION, SKEW, later};
use crate::view::hold::HoldView;
use crate::view::{DeploymentView, Strategy};

/// Deployment label that contains the original `spec.minReadySeconds` while Belay has raised it.
pub const MIN_READY_LABEL: &str = "belay.dev/min-ready-seconds";

/// How long a replacement must be ready before a pod without a `preStop` hook is removed. Ready times are truncated to
/// seconds, so this leaves at least one second for the sync that adds the replacement, and one for the proxy to be idle.
pub const PROPAGATION_SECONDS: i32 = PROPAGATION.as_secs() as i32;

/// Returns how long a replacement pod must be ready before the old pod is removed.
pub(super) fn required_seconds(workload: &Workload<'_>) -> i32 {
    let delay = propagation_seconds(workload.deployment);
    workload.min_ready_seconds().max(delay)
}

fn propagation_seconds(deployment: &DeploymentView) -> i32 {
    let needs_delay =
        deployment.template.lacks_pre_stop_hook && deployment.strategy != Strategy::Recreate;
    if needs_delay { PROPAGATION_SECONDS } else { 0 }
}

/// Returns whether the hold's deadline leaves time for the delay, and schedules a reconcile for when it no longer does.
/// The delay must not make a hold expire whose replacement became ready in time.
pub(super) fn has_time_to_wait(hold: &HoldView, now: Timestamp, plan: &mut Plan) -> bool {
    !plan.is_due(later(hold.spec.deadline, -SKEW), now)
}

/// Schedules a reconcile for when the next pod passes `minReadySeconds` or the delay, which causes no watch event.
pub(super) fn wake_when_available(workload: &Workload<'_>, plan: &mut Plan, now: Timestamp) {
    let delays = [workload.min_ready_seconds(), required_seconds(workload)];
    let next_available_at = workload
        .active_pods()
        .flat_map(|pod| delays.map(|delay| pod.available_at(delay)))
        .flatten()
        .filter(|at| *at > now)
        .min();
    if let Some(at) = next_available_at {
        plan.wake(at);
    }
}

/// Returns the original `minReadySeconds` if a restart must raise it.
pub(crate) fn to_raise(deployment: &DeploymentView) -> Option<i32> {
    // The API server would reject the whole restart if the new value were not below the progress deadline.
    let is_valid = deployment
        .progress_deadline_seconds
        .is_none_or(|seconds| seconds > PROPAGATION_SECONDS);
    let is_too_short = deployment.min_ready_seconds < propagation_seconds(deployment);
    (is_valid && is_too_short).then_some(deployment.min_ready_seconds)
}

/// Returns the value to restore, given the label. If another client has changed the field since, returns `current`.
pub fn restored(current: i32, label: &str) -> i32 {
    if current != PROPAGATION_SECONDS {
        return current;
    }
    match label.parse() {
        Ok(original) if (0..PROPAGATION_SECONDS).contains(&original) => original,
        _ => current,
    }
}

/// Restores `minReadySeconds` and removes the label when no open hold needs the delay, and the plan has no other write
/// to the workload.
pub(super) fn restore(input: &Input<'_>, workload: &Workload<'_>, plan: &mut Plan) {
    let deployment = workload.deployment;
    let Some(label) = deployment.labels.get(MIN_READY_LABEL) else {
        return;
    };

    let needs_delay = input
        .open_holds()
        .any(|hold| has_time_to_wait(hold, input.now, plan));
    if !needs_delay && !plan.writes_workload() {
        plan.add(vec![Action::RestoreMinReady {
            deployment: deployment.object(),
            seconds: restored(deployment.min_ready_seconds, label),
        }]);
    }
}
