//! Keeps Karpenter from launching a node for both a detached pod and its replacement.
//!
//! Karpenter provisions for each pod of a terminating node, unless the pod has `karpenter.sh/do-not-disrupt`. Belay uses
//! the annotation's duration form as a lease, which it renews until the hold ends. If Belay is down, the lease expires,
//! and Karpenter evicts the pod. Karpenter ignores a duration before version 1.12 (kubernetes-sigs/karpenter#2874).
//!
//! A pod that waits for its turn has no replacement yet, so Karpenter must still provision for it.

#[cfg(test)]
mod tests;

use belay_core::duration::saturating_seconds;
use jiff::Timestamp;

use super::marks::is_drained;
use super::plan::{Input, Plan};
use crate::action::Action;
use crate::drain::is_silenced_when_detached;
use crate::view::hold::Outcome;
use crate::view::{DoNotDisruptMark, PodView};

/// Karpenter reads a duration since this minor version of 1.x.
pub const MIN_KARPENTER_MINOR: u16 = 12;

/// Half of the notice period of a Spot instance on AWS, which can start while Belay is down.
const LEASE_SECONDS: i64 = 60;

/// The lease is renewed this long before it expires, which covers a change of the leader.
const RENEW_SECONDS: i64 = 30;

/// Sets, renews or removes the annotation of each held pod.
pub(super) fn reconcile(input: &Input<'_>, plan: &mut Plan) {
    for (hold, victim) in input.holds.iter().copied() {
        let Some(victim) = victim.filter(|victim| victim.is_active() && !is_drained(victim)) else {
            continue;
        };
        let Some(mark) = victim.do_not_disrupt else {
            continue;
        };
        let set = |seconds| {
            vec![Action::SetDoNotDisrupt {
                pod: victim.object(),
                seconds,
            }]
        };
        match plan.status_of(hold).outcome {
            // Belay evicts this pod now. Without the annotation, Karpenter could still launch a node for it.
            Some(Outcome::HandedOver)
                if expiry(mark).is_some_and(|end| input.now.as_second() < end) => {}
            // The webhook allows the eviction of a pod that is not ready, so Karpenter must request it again.
            None if is_silenced_when_detached(hold)
                && victim.ready_since.is_some()
                && has_replacement(victim, plan) =>
            {
                if let Some(seconds) = renew(mark, hold.spec.deadline, input.now, plan) {
                    // This must precede the write that creates the replacement, but its failure must not prevent that write.
                    plan.sequences.insert(0, set(Some(seconds)));
                }
            }
            _ if mark.seconds.is_some() => plan.add(set(None)),
            _ => {}
        }
    }
}

/// Returns whether the pod is detached after this plan.
fn has_replacement(victim: &PodView, plan: &Plan) -> bool {
    let detaches = |action: &Action| matches!(action, Action::MarkPod { pod, detach: Some(_) } if *pod.uid == *victim.uid);
    victim.is_detached() || plan.sequences.iter().flatten().any(detaches)
}

/// Returns when the annotation expires, in Unix seconds.
fn expiry(mark: DoNotDisruptMark) -> Option<i64> {
    Some(i64::from(mark.start_second) + i64::from(mark.seconds?.get()))
}

/// Returns the new duration if the lease is missing, expires soon, or outlasts the deadline. Schedules the next renewal.
fn renew(
    mark: DoNotDisruptMark,
    deadline: Timestamp,
    now: Timestamp,
    plan: &mut Plan,
) -> Option<u32> {
    let (start, deadline, now) = (
        i64::from(mark.start_second),
        deadline.as_second(),
        now.as_second(),
    );
    let kept = expiry(mark)
        .filter(|end| *end == deadline || (now + RENEW_SECONDS + 1..deadline).contains(end));
    let end = kept.unwrap_or(deadline.min(now + LEASE_SECONDS));
    if end < deadline {
        plan.wake(Timestamp::from_second(end - RENEW_SECONDS).unwrap_or(Timestamp::MAX));
    }
    // Karpenter rejects a duration that is not positive, which a node's clock can cause.
    (kept.is_none() && end > start).then(|| saturating_seconds(end - start))
}
