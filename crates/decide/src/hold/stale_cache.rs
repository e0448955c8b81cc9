//! Holds pods whose cached state is stale because they were just created, started or became ready.
//!
//! A watch lags briefly behind the API server, and by seconds after an API server restart. During that time, a pod that
//! just started a job, or a replacement that just became the only pod, appears to need no protection. If the reason to
//! allow an eviction could be out of date, the webhook therefore reads the pod from the API server. If the live pod is
//! ahead of the cache, the eviction is denied until the cache catches up. These holds are short, so they are not
//! recorded, and their deadline is kept only in the replica's memory.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::{Facts, Request, Rules, needs_no_protection};
use crate::answer::{Allowed, Answer, Held};
use crate::drain::Moment;
use crate::handover::Workload;
use crate::policy::{self, Protection};
use crate::view::{PodPhase, PodView};

/// How long a webhook replica holds a pod whose cached state is stale. A watch reconnects within seconds of an outage.
/// A longer lag does not justify holding a pod that may not have opted in.
pub const STALE_CACHE_GRACE: Duration = Duration::from_secs(30);

/// After a pod has been ready for this long, every working watch has observed it. This includes the watches of busy
/// rules, which are separate from the watch of all pods.
const MAX_WATCH_LAG: SignedDuration = SignedDuration::from_secs(30);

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
        Allowed::NotProtected | Allowed::InvalidOptIn(_) => {
            let since = victim.and_then(|victim| victim.ready_since);
            since.is_none_or(|since| now.duration_since(since) < MAX_WATCH_LAG)
        }
        _ => false,
    }
}

/// Returns whether the cache shows a running pod that no handover protects, which a newer policy or spec could change.
pub fn needs_policy(request: &Request<'_>, facts: &Facts<'_>) -> bool {
    let is_supported = |(workload, protection): (&Workload<'_>, &Protection)| {
        workload.supported(&protection.settings).is_ok()
    };
    facts.hold.is_none()
        && facts.victim.is_some_and(|pod| {
            matches!(
                needs_no_protection(request, pod),
                None | Some(Allowed::NotReady)
            )
        })
        && !facts
            .workload
            .zip(facts.protection)
            .is_some_and(is_supported)
}

/// Returns what a pod that could not be read may have become: ready. Returns `None` unless a handover would then protect it.
/// `is_policy_unseen` means that a policy reports the workload as protected, although the cache does not.
pub fn assume_ready(
    request: &Request<'_>,
    facts: &Facts<'_>,
    is_policy_unseen: bool,
    now: Timestamp,
) -> Option<PodView> {
    let is_protected =
        facts
            .workload
            .zip(facts.protection)
            .is_some_and(|(workload, protection)| {
                workload.supported(&protection.settings).is_ok()
                    && !policy::evictor_matches(
                        &protection.settings.ignore_evictors,
                        request.evictor,
                    )
            });
    let pod = facts
        .victim
        .filter(|pod| (is_protected || is_policy_unseen) && pod.is_active())?;
    Some(PodView {
        phase: PodPhase::Running,
        ready_since: Some(now),
        ..pod.clone()
    })
}

/// Returns a hold if the live pod needs protection that the cache does not show yet. `first` is the time of the first
/// request that this replica received while its cache was stale.
pub fn hold(
    request: &Request<'_>,
    rules: &Rules,
    live: &PodView,
    protection: PodProtection,
    first: Moment,
    now: Moment,
) -> Option<Held> {
    let allow_reason = needs_no_protection(request, live);
    // A pod can be busy without being ready.
    let may_be_busy = matches!(allow_reason, None | Some(Allowed::NotReady)) && protection.rule;
    let is_eligible =
        allow_reason.is_none() || allow_reason == Some(Allowed::NotReady) && protection.unready;
    let is_protected =
        is_eligible && protection.policy && !rules.ignores_restarter(request.evictor);
    let is_ignored = policy::evictor_matches(&rules.ignore_evictors, request.evictor);
    if !(may_be_busy || is_protected)
        || is_ignored
        || now.uptime.saturating_sub(first.uptime) >= STALE_CACHE_GRACE
    {
        return None;
    }
    let grace = SignedDuration::try_from(STALE_CACHE_GRACE).unwrap_or_default();
    Some(Held::for_stale_cache(live, first.wall + grace, now.wall))
}

#[cfg(test)]
mod tests;
