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

use jiff::SignedDuration;

use super::plan::{Input, Plan};
use super::progress::later;
use super::situation::Workload;
use crate::action::Action;
use crate::view::PodView;
use crate::view::hold::HoldView;

/// The reason of the `Ready` condition that Belay writes.
pub const UNREADY_REASON: &str = "BelayHandover";

/// How long after the condition's time the pod is evicted. In measurements, proxies removed an endpoint within three
/// seconds, and the API truncates that time to seconds.
const UNDISTURBED: SignedDuration = SignedDuration::from_secs(4);

/// The longest removal. It covers a restoration by the kubelet, and the repeated write.
const TIMEOUT: SignedDuration = SignedDuration::from_secs(15);

/// The next step for a detached pod whose replacement is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    MakeUnready,
    Wait,
    Release,
}

/// Decides the next step, and schedules the reconcile or requests the trial that follows it.
pub(super) fn next_step(
    input: &Input<'_>,
    workload: &Workload<'_>,
    hold: &HoldView,
    pod: &PodView,
    plan: &mut Plan,
) -> Step {
    let now = input.now;
    let started_at = hold.status.endpoint_removal_started_at.unwrap_or(now);
    let ends_at = later(started_at, TIMEOUT);
    let has_time = now < ends_at && ends_at <= hold.spec.deadline;
    if !has_time || !can_lose_requests(workload, pod) {
        return Step::Release;
    }

    if let Some(since) = pod.shutdown.made_unready_at() {
        let removed_at = later(since, UNDISTURBED).min(ends_at);
        if now >= removed_at {
            return Step::Release;
        }
        plan.wake(removed_at);
        return Step::Wait;
    }

    let trial = input.trials.iter().find(|trial| trial.pod_uid == *pod.uid);
    let step = match trial {
        Some(trial) if trial.has_passed => Step::MakeUnready,
        Some(_) => return Step::Release,
        None => {
            plan.needs_trials.push(pod.object());
            Step::Wait
        }
    };
    plan.wake(ends_at);
    step
}

/// Returns whether the cache shows that the pod serves, and would stop immediately. A busy pod is not evicted yet.
fn can_lose_requests(workload: &Workload<'_>, pod: &PodView) -> bool {
    let template = workload.deployment.template.of_pods([pod]);
    pod.ready_since.is_some() && template.needs_endpoint_removal() && !pod.is_busy
}

/// Returns the write that puts the pod back into its Services, if Belay has removed it.
pub(super) fn undo(pod: &PodView) -> Option<Action> {
    pod.shutdown.made_unready_at()?;
    Some(Action::SetPodReady {
        pod: pod.object(),
        is_ready: true,
    })
}
