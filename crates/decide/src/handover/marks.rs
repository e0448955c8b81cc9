//! The label and annotations on a held pod, and the end of a detached pod.
//!
//! The held pod keeps running while its replacement is placed, so the scheduler and Cluster Autoscaler would count
//! both. The label excludes it from the replacement's topology spread ([`crate::topology_spread`]), and an annotation
//! keeps Cluster Autoscaler from adding a node for it. For Karpenter, see [`super::do_not_disrupt`].
//!
//! No controller deletes a detached pod. Belay therefore evicts it after its release, and returns it to its ReplicaSet if
//! that does not succeed or no replacement is available.
//!
//! The pod is returned immediately if its hold is deleted, its ReplicaSet is scaled to zero or protection is disabled.
//! It is also returned immediately if the hold ends because the replacement is rejected, so that the ReplicaSet
//! observes the eviction. An abandoned drain returns the pod only if the replacement is rejected or unschedulable.

use jiff::{SignedDuration, Timestamp};

use super::detach::{desired_pods, is_still_replaced, lacks_pods};
use super::method::SWITCHING;
use super::plan::{Input, Plan};
use crate::action::Action;
use crate::evictors::ScaleUpExemption;
use crate::view::hold::{HoldView, Mode, Outcome, Phase};
use crate::view::{HoldMark, PodView};

/// Label of a held pod.
pub const HELD_LABEL: &str = "belay.dev/held";

/// How long a released pod keeps its marks at least. An eviction client retries within that time, and a PodDisruptionBudget
/// observes the replacement. Returning the pod sooner would make its ReplicaSet delete the replacement.
pub const LINGER: SignedDuration = SignedDuration::from_mins(1);

/// Twice the default timeout of `belay drain`.
const DRAIN_OVERDUE_SECONDS: i64 = 3600;

/// The limits of the pause between Belay's eviction requests for a detached pod. It grows with the time since the release.
const MIN_EVICTION_RETRY: SignedDuration = SignedDuration::from_secs(1);
const MAX_EVICTION_RETRY: SignedDuration = SignedDuration::from_secs(20);

/// Marks newly held pods, and evicts or restores the marked pods of released holds.
pub(super) fn reconcile(input: &Input<'_>, plan: &mut Plan) {
    // The hold of an earlier drain must not return a pod that `belay drain` has detached since.
    let mut own = input.clone();
    own.holds
        .retain(|(_, victim)| !victim.is_some_and(is_drained));
    finish_released(&own, plan);
    for (hold, victim) in input.holds.iter().copied() {
        let Some(victim) = victim.filter(|victim| !victim.terminating) else {
            continue;
        };
        if victim.hold_mark.is_none() && needs_mark(input, hold, plan) {
            // This must precede the write that creates the replacement, but its failure must not prevent that write.
            plan.sequences.insert(
                0,
                vec![Action::MarkPod {
                    pod: victim.object(),
                    detach: None,
                }],
            );
        }
    }
}

/// Evicts or restores the marked pods of released holds.
pub(super) fn finish_released(input: &Input<'_>, plan: &mut Plan) {
    for (hold, victim) in input
        .holds
        .iter()
        .copied()
        .filter(|(hold, _)| hold.status.phase.is_released())
    {
        let Some(victim) =
            victim.filter(|victim| !victim.terminating && victim.hold_mark.is_some())
        else {
            continue;
        };
        let action = finish(input, hold, victim, plan);
        plan.add(action.into_iter().collect());
    }
}

/// Returns whether the pod must be marked without being detached. This is only done when a method starts, so that Belay
/// does not fight with a client that removes the label.
fn needs_mark(input: &Input<'_>, hold: &HoldView, plan: &Plan) -> bool {
    let (Some(workload), Some(protection)) = (input.workload, input.protection) else {
        return false;
    };
    let would_add_node = hold.spec.scale_up_exemption() == Some(ScaleUpExemption::ScaleUpDelay);
    // Detach marks a pod when it is its turn, which never comes if a rollout replaces the pod.
    let is_outdated = workload
        .newest()
        .and_then(|set| set.template_hash.as_deref())
        .is_some_and(|hash| hash != hold.spec.victim_hash);
    let affects_spread = workload.deployment.template.spread.is_some()
        && (protection.settings.mode != Mode::Detach || is_outdated);
    let marks_pod = |action: &Action| matches!(action, Action::MarkPod { pod, .. } if pod.uid == hold.spec.victim_uid);
    (hold.status.phase == Phase::Pending || hold.status.reason == SWITCHING)
        && (would_add_node || affects_spread)
        && protection.settings.can_mark_pods()
        && !plan.status_of(hold).phase.is_released()
        && !plan.sequences.iter().flatten().any(marks_pod)
}

/// Returns the next write for the marked pod of a released hold.
fn finish(input: &Input<'_>, hold: &HoldView, victim: &PodView, plan: &mut Plan) -> Option<Action> {
    let is_handed_over = hold.status.outcome == Some(Outcome::HandedOver);
    let expects_eviction = is_handed_over || hold.status.outcome.is_some_and(Outcome::is_failure);
    // A ReplicaSet without replicas deletes a returned pod, as the user's rollout or scale-down would have.
    let workload = input
        .workload
        .filter(|workload| desired_pods(workload, victim) > 0);
    let keep_until = hold
        .status
        .released_at
        .map(|at| at.saturating_add(LINGER).unwrap_or(Timestamp::MAX));
    // Returning a pod that was handed over would discard an available replacement.
    let keep_until = keep_until.map(|until| {
        if is_handed_over {
            until.max(hold.spec.deadline)
        } else {
            until
        }
    });
    let keep_until =
        keep_until.filter(|until| expects_eviction && victim.is_active() && input.now < *until);
    let (Some(workload), Some(keep_until)) = (workload, keep_until) else {
        return Some(Action::UnmarkPod {
            pod: victim.object(),
        });
    };
    plan.wake(keep_until);
    // Without a replacement, only a client may evict the pod, because the drain may have been canceled. The exception
    // is a node that is about to terminate.
    let is_node_terminating = workload
        .final_deadline(&hold.spec)
        .is_some_and(|until| until <= input.now);
    if !victim.is_detached() {
        return None;
    }
    if !is_handed_over && !is_node_terminating {
        // A ReplicaSet whose pods are rejected retries less and less often, and does not observe the deletion of a
        // detached pod. Returning the pod resets that backoff, so the replacement is created as soon as quota is free.
        return lacks_pods(workload, victim).then(|| Action::UnmarkPod {
            pod: victim.object(),
        });
    }
    let elapsed = input.now.duration_since(hold.status.released_at?);
    plan.wake(
        input
            .now
            .saturating_add(elapsed.clamp(MIN_EVICTION_RETRY, MAX_EVICTION_RETRY))
            .unwrap_or(keep_until),
    );
    (is_node_terminating || is_still_replaced(workload, victim, input.now)).then(|| {
        Action::EvictPod {
            pod: victim.object(),
            grace_period_seconds: hold.spec.grace_period_seconds,
        }
    })
}

/// Returns whether `belay drain` detached the pod. Only that command and `belay cleanup` return it.
pub fn is_drained(pod: &PodView) -> bool {
    matches!(pod.hold_mark, Some(HoldMark::Drained { .. }))
}

/// Returns whether a pod should have been evicted or returned by now.
pub fn is_overdue(pod: &PodView, hold: Option<&HoldView>, now: Timestamp) -> bool {
    if let Some(HoldMark::Drained { since }) = pod.hold_mark {
        return pod.is_active() && now.as_second() - since > DRAIN_OVERDUE_SECONDS;
    }
    pod.is_detached()
        && pod.is_active()
        && hold.is_none_or(|hold| now.duration_since(hold.spec.deadline) > LINGER)
}

#[cfg(test)]
mod tests;
