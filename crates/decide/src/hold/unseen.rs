//! Pods that the cache does not know as they are: just made, just started, just ready.
//!
//! A watch is a moment behind the API server, and seconds behind one that has just come back. In that moment a pod that
//! took up work, or a replacement that has just become the only one, is to a replica a pod that nobody needs, and its
//! eviction would pass. So where the cache has a reason to let a pod go that time takes away, the pod itself is read
//! once more, and where it has got further than the cache, the eviction is refused until the cache has caught up. That
//! is a matter of moments and nothing is recorded for it: the replica's own memory bounds it.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::{Request, Rules, needs_no_protection};
use crate::answer::{Allowed, Answer, Held};
use crate::drain::Moment;
use crate::policy;
use crate::view::{PodPhase, PodView};

/// How long a replica refuses the eviction of a pod that it does not see as it is. A watch that was cut off by an outage is
/// back within seconds; one that is not back by then is no reason to hold what nobody may have opted in.
pub const UNSEEN_GRACE: Duration = Duration::from_secs(30);

/// A pod that has been ready for so long has been seen by every watch that works, those of busy rules included, which are
/// apart from that of all pods.
const SEEN_BY_ALL: SignedDuration = SignedDuration::from_secs(30);

/// What has an interest in a pod, by what the API server says of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodProtection {
    /// A busy rule selects it that holds busy pods.
    pub rule: bool,
    /// Its Deployment is protected.
    pub policy: bool,
    /// That is so before it is Ready, too (`Recreate`).
    pub unready: bool,
}

/// Whether this answer may be owed to a cache that is behind; `victim` is the pod as it knows it.
pub fn may_be_stale(answer: &Answer, victim: Option<&PodView>, now: Timestamp) -> bool {
    let Answer::Allow(allowed) = answer else { return false };
    match allowed {
        Allowed::UnknownPod
        | Allowed::UidMismatch
        | Allowed::Terminating
        | Allowed::Finished
        | Allowed::Pending
        | Allowed::NotReady => true,
        // Nothing had begun that could be lost.
        Allowed::Idle => victim.is_some_and(|victim| victim.phase == PodPhase::Pending),
        Allowed::NotProtected | Allowed::InvalidOptIn(_) => {
            let since = victim.and_then(|victim| victim.ready_since);
            since.is_none_or(|since| now.duration_since(since) < SEEN_BY_ALL)
        }
        _ => false,
    }
}

/// The hold of a pod that has got further than the cache; `None` where it has not, or where nobody is concerned. `first` is
/// when this replica was first asked while it did not see the pod as it is.
pub fn hold(
    request: &Request<'_>,
    rules: &Rules,
    live: &PodView,
    concern: PodProtection,
    first: Moment,
    now: Moment,
) -> Option<Held> {
    let serves = needs_no_protection(request, live);
    // One that works need not be ready for it.
    let works = matches!(serves, None | Some(Allowed::NotReady)) && concern.rule;
    let counts = serves.is_none() || serves == Some(Allowed::NotReady) && concern.unready;
    let is_protected = counts && concern.policy && !rules.ignores_restarter(request.evictor);
    let is_ignored = policy::evictor_matches(&rules.ignore_evictors, request.evictor);
    if !(works || is_protected) || is_ignored || now.uptime.saturating_sub(first.uptime) >= UNSEEN_GRACE {
        return None;
    }
    let left = SignedDuration::try_from(UNSEEN_GRACE).unwrap_or_default();
    Some(Held::unseen(live, first.wall + left, now.wall))
}

#[cfg(test)]
mod tests;
