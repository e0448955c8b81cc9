//! Holds pods whose cached state is stale because they were just created, started or became ready.
//!
//! A watch lags briefly behind the API server, and by seconds after an API server restart. During that time, a pod that
//! just started a job, or a replacement that just became the only pod, appears to need no protection. If the reason to
//! allow an eviction could be out of date, the webhook therefore reads the pod from the API server. If the live pod is
//! ahead of the cache, the eviction is denied until the cache catches up. These holds are short, so they are not
//! recorded, and their deadline is kept only in the replica's memory.

use jiff::Timestamp;

use super::{Facts, Request, Rules, ignored_by_policy, needs_no_protection};
use crate::answer::{Allowed, Answer, Held};
use crate::handover::default_policy;
use crate::policy::{self, BudgetEffect, Protection};
use crate::time::{COMPONENT_WAIT, later};
use crate::view::{PodPhase, PodView};
use belay_kube_rules::Moment;

/// The protections that apply to a pod, based on a live read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodProtection {
    /// Whether a busy rule that holds busy pods selects the pod.
    pub rule: bool,
    /// Whether the pod's Deployment is protected.
    pub policy: bool,
    /// Whether the protection also applies while the pod is not ready (`Recreate`).
    pub unready: bool,
}

/// Returns whether this response could be caused by a stale cache. `victim` is the cached pod.
pub fn may_be_stale(answer: &Answer, victim: Option<&PodView>, now: Timestamp) -> bool {
    let Answer::Allow(allowed) = answer else {
        return false;
    };

    match allowed {
        Allowed::UnknownPod
        | Allowed::UidMismatch
        | Allowed::Terminating
        | Allowed::Finished
        | Allowed::Pending
        | Allowed::NotReady => true,
        // A pod that is pending in the cache may have started its work since.
        Allowed::Idle => victim.is_some_and(|victim| victim.phase == PodPhase::Pending),
        // The watches of busy rules are separate from the watch of all pods.
        Allowed::NotProtected | Allowed::InvalidOptIn(_) | Allowed::Skipped(..) => {
            let since = victim.and_then(|victim| victim.ready_since);
            since.is_none_or(|since| now.duration_since(since) < COMPONENT_WAIT)
        }
        _ => false,
    }
}

/// Returns whether the cache shows a running pod that has no hold, and that no handover protects. A newer policy or
/// spec could protect it.
pub fn needs_policy(request: &Request<'_>, facts: &Facts<'_>, now: Timestamp) -> bool {
    let is_running = facts.victim.is_some_and(|pod| {
        matches!(
            needs_no_protection(request, pod),
            None | Some(Allowed::NotReady)
        )
    });
    facts.hold.is_none() && is_running && supported_protection(facts, now).is_none()
}

/// Returns the pod if the default policy protects it, and the cache shows no removal signal on its node. kubectl evicts
/// right after it cordons, so the cache can be behind.
pub fn pod_without_signal<'a>(
    request: &Request<'_>,
    facts: &Facts<'a>,
    now: Timestamp,
) -> Option<&'a PodView> {
    let pod = facts.victim?;
    let workload = facts.workload?;
    let settings = &facts.protection?.settings;

    let lacks_signal =
        default_policy::exemption(workload, settings, pod, now) == Some(Allowed::NoRemovalSignal);
    let could_be_held = !request.dry_run
        && needs_no_protection(request, pod).is_none()
        && workload.supported(settings).is_ok()
        && workload.budget != BudgetEffect::KeepsLastPod;
    (lacks_signal && could_be_held).then_some(pod)
}

/// Returns the workload's protection if a handover can work with it, and the default policy does not exempt the pod.
fn supported_protection<'a>(facts: &Facts<'a>, now: Timestamp) -> Option<&'a Protection> {
    let workload = facts.workload?;
    let protection = facts.protection?;
    let settings = &protection.settings;

    let is_exempt = default_policy::exemption(workload, settings, facts.victim?, now).is_some();
    (workload.supported(settings).is_ok() && !is_exempt).then_some(protection)
}

/// Returns the cached pod as if it had become ready, for use when the live read fails. Returns `None` unless a handover
/// would then protect it. `is_policy_unseen` means that a policy reports the workload as protected, although the cache
/// does not.
pub fn assume_ready(
    request: &Request<'_>,
    facts: &Facts<'_>,
    is_policy_unseen: bool,
    now: Timestamp,
) -> Option<PodView> {
    let pod = facts.victim.filter(|pod| pod.is_active())?;
    let protected = facts.workload.zip(supported_protection(facts, now));
    let is_protected = protected.is_some_and(|(workload, protection)| {
        ignored_by_policy(request, workload, &protection.settings, pod).is_none()
    });
    if !is_protected && !is_policy_unseen {
        return None;
    }

    Some(PodView {
        phase: PodPhase::Running,
        ready_since: Some(now),
        ..pod.clone()
    })
}

/// Returns a hold if the live pod may need protection that the cache does not show yet. The hold lasts for at most
/// [`COMPONENT_WAIT`] after `first`, which is when this replica first held the pod for that reason, or else `now`.
pub fn hold(
    request: &Request<'_>,
    rules: &Rules,
    live: &PodView,
    protection: PodProtection,
    first: Moment,
    now: Moment,
) -> Option<Held> {
    let is_ready = match needs_no_protection(request, live) {
        None => true,
        Some(Allowed::NotReady) => false,
        Some(_) => return None,
    };

    // A pod can be busy without being ready.
    let may_be_busy = protection.rule;
    let needs_handover = protection.policy
        && (is_ready || protection.unready)
        && !rules.ignores_restarter(request.evictor);
    if !may_be_busy && !needs_handover {
        return None;
    }

    let is_ignored = policy::evictor_matches(&rules.ignore_evictors, request.evictor);
    let is_expired = now.since(first.uptime) >= COMPONENT_WAIT;
    if is_ignored || is_expired {
        return None;
    }

    let awaited = "the pod or its policy changed recently; waiting for the webhook's cache to sync"
        .to_owned();
    let deadline = later(first.wall, COMPONENT_WAIT);
    Some(Held::new(
        &live.name,
        "NotSeenYet",
        awaited,
        deadline,
        now.wall,
    ))
}

#[cfg(test)]
mod tests;
