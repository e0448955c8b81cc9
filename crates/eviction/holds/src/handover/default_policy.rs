//! The rules that apply only under the default policy, whose workloads have owners who may not know of Belay.
//!
//! It holds an eviction only to keep a workload's last available pod during a drain, or to open a `minAvailable` budget.
//! [`crate::policy::supported`] decides which workloads it skips.
//!
//! Webhook replicas need no coordination. They see the changes of nodes in the same order, and decide only after they
//! have seen the signal on the pod's own node. The request for the pod whose node got its signal last therefore finds no
//! other pod on a node without one.

#[cfg(test)]
mod tests;

use jiff::Timestamp;

use super::situation::Workload;
use crate::action::HoldLabels;
use crate::answer::Allowed;
use crate::evictors::KARPENTER;
use crate::policy::{BudgetEffect, Settings};
use crate::view::hold::HoldView;
use crate::view::{DeploymentView, PodView};

/// Returns why the default policy does not hold the pod's eviction now, or `None` if it does or another policy applies.
pub fn exemption(
    workload: &Workload<'_>,
    settings: &Settings,
    pod: &PodView,
    now: Timestamp,
) -> Option<Allowed> {
    if settings.is_default_policy() && !workload.has_removal_signal(pod) {
        return Some(Allowed::NoRemovalSignal);
    }
    exemption_in_drain(workload, settings, pod, now)
}

/// Like [`exemption`], but assumes that the pod's node is being drained.
pub fn exemption_in_drain(
    workload: &Workload<'_>,
    settings: &Settings,
    pod: &PodView,
    now: Timestamp,
) -> Option<Allowed> {
    if !settings.is_default_policy() {
        return None;
    }

    let remains = |other: &PodView| {
        other.node != pod.node
            && workload.is_stable_node(other.node.as_deref())
            && other.is_available(workload.deployment.min_ready_seconds, now)
            && !other.is_detached()
            && !other.shutdown.is_evicted
            && !workload.may_be_scaled_down(other)
    };
    reason_to_allow(workload.budget, workload.active_pods().any(remains))
}

/// Returns why an eviction in a drain needs no handover. `has_other_pod` is whether an available pod of the workload
/// runs on a node without a removal signal.
pub fn reason_to_allow(budget: BudgetEffect, has_other_pod: bool) -> Option<Allowed> {
    match budget {
        BudgetEffect::KeepsLastPod | BudgetEffect::Forbids => Some(Allowed::LeftToBudget),
        BudgetEffect::NeedsExtraPod => None,
        BudgetEffect::None | BudgetEffect::Unknown => {
            has_other_pod.then_some(Allowed::OtherPodAvailable)
        }
    }
}

/// Returns the labels of a workload's held pods.
///
/// Cilium derives a pod's identity from its labels, and a change can break its connections
/// (<https://github.com/cilium/cilium/issues/44912>). The default policy therefore adds only what a topology spread needs.
pub fn labels(deployment: &DeploymentView, settings: &Settings) -> HoldLabels {
    if !settings.is_default_policy() {
        HoldLabels::All
    } else if deployment.template.spread.is_some() {
        HoldLabels::Held
    } else {
        HoldLabels::None
    }
}

/// Returns whether the pod's hold ends as soon as it stalls, even if the pod is the last.
///
/// Many eviction clients give up after a few minutes. Karpenter does not, and its new nodes can have a bad image.
pub(super) fn must_progress(workload: &Workload<'_>, settings: &Settings, pod: &PodView) -> bool {
    let removal = workload.removal_of(pod);
    let is_by_karpenter = removal.is_some_and(|removal| removal.tainted_by == Some(&KARPENTER));
    settings.is_default_policy() && !is_by_karpenter
}

/// Returns whether another handover of the workload has failed since this pod's eviction was requested. A second attempt
/// would only delay the drain again.
pub(super) fn follows_failure(
    workload: &Workload<'_>,
    settings: &Settings,
    requested_at: Timestamp,
) -> bool {
    settings.is_default_policy() && workload.last_failure_at.is_some_and(|at| at > requested_at)
}

/// Returns whether the drain of a failed hold has ended, because its node has lost its removal signal since.
///
/// A client that pauses removes its signal between its attempts, and would never get to evict the pod.
pub fn is_drain_canceled(settings: &Settings, hold: &HoldView) -> bool {
    let pauses = hold
        .spec
        .client()
        .is_some_and(|client| client.pause.is_some());
    settings.is_default_policy()
        && hold.status.failed_at().is_some()
        && hold.status.node_removal_canceled_at.is_some()
        && !pauses
}

/// Returns whether another pod would exceed `maxSurge`, as it can during a stalled rollout.
pub(super) fn lacks_surge_capacity(workload: &Workload<'_>, settings: &Settings) -> bool {
    let deployment = workload.deployment;
    let replicas = deployment.replicas.unsigned_abs();
    let limit = replicas.saturating_add(deployment.strategy.max_surge_pods(replicas));
    settings.is_default_policy() && workload.active_pods().count() >= limit as usize
}
