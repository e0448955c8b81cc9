//! Removes a replaced, detached pod from its Services before it is evicted.
//!
//! Proxies send requests to a deleted pod until they have observed its deletion, and a pod without a `preStop` hook stops
//! before that. Hooks are immutable, and NetworkPolicies and budgets select the same labels as a Service. Belay therefore
//! sets the pod's `Ready` condition to False while the pod still serves.
//!
//! The kubelet restores the condition every ten seconds (`pkg/kubelet/status`, `syncPeriod`), so Belay repeats the write.
//! An unready pod leaves its budget without a reservation, so each write needs an available replacement and a [`Trial`].
//!
//! [`Trial`]: super::plan::Trial

#[cfg(test)]
mod tests;

use jiff::{SignedDuration, Timestamp};

use super::plan::{Context, Plan, TrialQuery, TrialResult};
use super::situation::Workload;
use crate::action::Action;
use crate::time::{PROPAGATION, TICK, later};
use crate::view::PodView;
use crate::view::hold::HoldView;

/// The reason of the `Ready` condition that Belay writes.
pub const UNREADY_REASON: &str = "BelayHandover";

/// The longest removal. It covers a restoration by the kubelet, and the repeated write.
const TIMEOUT: SignedDuration = SignedDuration::from_secs(15);

/// The next step for a detached pod whose replacement is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    MakeUnready,
    Wait,
    Release,
}

/// Decides the next step, and schedules the reconcile or requests the trial that follows it. This
/// reconcile has already decided to make `made_unready` other pods unready.
pub(super) fn next_step(
    cx: Context<'_>,
    hold: &HoldView,
    pod: &PodView,
    made_unready: usize,
    plan: &mut Plan,
) -> Step {
    let Context { workload, now, .. } = cx;
    let ends_at = later(removal_start(hold, now), TIMEOUT);
    let has_time = now < ends_at && ends_at <= hold.spec.deadline;
    let stays = pod.is_busy || workload.is_protected_from_karpenter(hold, pod, now);
    if !has_time || stays || !can_lose_requests(workload, pod) {
        return Step::Release;
    }

    if let Some(since) = pod.shutdown.made_unready_at() {
        let removed_at = later(since, PROPAGATION + TICK).min(ends_at);
        let is_removed = plan.is_due(removed_at, now);
        return if is_removed {
            Step::Release
        } else {
            Step::Wait
        };
    }

    plan.wake(ends_at);
    if must_await_sibling(workload, made_unready + plan.needs_trials.len()) {
        return Step::Wait;
    }

    let trial = cx
        .input
        .trials
        .iter()
        .find(|trial| trial.pod_uid == *pod.uid);
    match trial.map(|trial| trial.result) {
        Some(TrialResult::Passed) => Step::MakeUnready,
        Some(TrialResult::Skipped) => Step::Release,
        Some(TrialResult::Denied) => {
            plan.wake(later(now, TICK));
            Step::Wait
        }
        None => {
            plan.needs_trials.push(TrialQuery {
                pod: pod.object(),
                template_labels: workload.deployment.pod_label_map(),
            });
            Step::Wait
        }
    }
}

/// Returns when the pod started to leave its Services, which is `now` if it has not started yet.
pub(super) fn removal_start(hold: &HoldView, now: Timestamp) -> Timestamp {
    hold.status.endpoint_removal_started_at.unwrap_or(now)
}

/// Returns whether the cache shows that the pod serves, and would stop immediately.
fn can_lose_requests(workload: &Workload<'_>, pod: &PodView) -> bool {
    let template = workload.deployment.template.of_pods([pod]);
    pod.ready_since.is_some() && template.needs_endpoint_removal()
}

/// Returns whether another pod is leaving its Services, and one more would leave fewer ready pods than replicas. A dry run
/// reserves nothing, so both pods could use the same disruption of a budget.
fn must_await_sibling(workload: &Workload<'_>, about_to_leave: usize) -> bool {
    let unready = workload
        .active_pods()
        .filter(|pod| pod.shutdown.made_unready_at().is_some());
    let leaving = unready.count() + about_to_leave;

    let ready = workload
        .active_pods()
        .filter(|pod| pod.ready_since.is_some());
    let replicas = usize::try_from(workload.deployment.replicas).unwrap_or(0);
    leaving > 0 && ready.count() <= leaving + replicas
}

/// Returns the write that puts the pod back into its Services, if Belay has removed it.
pub(super) fn undo(pod: &PodView) -> Option<Action> {
    pod.shutdown.made_unready_at()?;
    Some(Action::SetPodReady {
        pod: pod.object(),
        is_ready: true,
    })
}
