//! Releases holds before their deadline if waiting cannot help. This applies to every method.
//!
//! - A rejected replacement is released even for the last pod, because its eviction can be what frees the quota.
//! - An unschedulable replacement is awaited while a node is being added for it, and while the eviction would leave no
//!   available pod or exceed a PodDisruptionBudget.
//!
//! Belay knows that a node is being added from Karpenter's `Nominated` Event or Cluster Autoscaler's `TriggeredScaleUp`
//! Event on the replacement pod. If the pod has no Event from an autoscaler, a `TriggeredScaleUp` on any pod in the
//! last 5 minutes also counts.

#[cfg(test)]
mod tests;

use jiff::{SignedDuration, Timestamp};

use super::plan::{Input, OutlookQuery, Plan};
use super::situation::{UNSCHEDULABLE, Workload};
use super::{hold_status, scale};
use crate::drain::is_unrequested;
use crate::policy::{OnBlocked, Settings, Unsupported};
use crate::view::PodView;
use crate::view::hold::{HoldView, Outcome};

/// How long a rejection must last. It covers one retry of Belay's write, and an admission webhook that restarts. With
/// the client's next retry, the eviction is allowed after about 30 seconds.
pub const REJECTED_WAIT: SignedDuration = SignedDuration::from_secs(25);

/// How long a replacement pod must be unschedulable. Karpenter and Cluster Autoscaler decide within 10 to 30 seconds.
pub const UNSCHEDULABLE_WAIT: SignedDuration = SignedDuration::from_mins(1);

/// How often the Events and budgets are read again, because they are not watched.
const OUTLOOK_INTERVAL: SignedDuration = SignedDuration::from_secs(15);

/// Replaces the plan's updates of blocked holds with their release.
pub(super) fn release(input: &Input<'_>, workload: &Workload<'_>, settings: &Settings, plan: &mut Plan) {
    if settings.on_blocked == OnBlocked::Wait {
        return;
    }
    let has_failed_rollout = workload.supported(settings) == Err(Unsupported::RolloutFailed);
    // A pod that waits for its turn cannot start its replacement until the pods ahead of it have theirs.
    let is_unschedulable = input.open_holds().any(|hold| plan.status_of(hold).reason == UNSCHEDULABLE);
    let mut has_checked_outlook = false;
    for (hold, victim) in input.holds.iter().copied() {
        let status = plan.status_of(hold).clone();
        let is_waiting = !status.phase.is_released() && !is_unrequested(hold) && input.now < hold.spec.deadline;
        let Some(victim) = victim.filter(|victim| is_waiting && victim.is_active()) else { continue };
        // Belay's own restart may only be slower than a short `progressDeadlineSeconds`.
        let message = if has_failed_rollout && workload.deployment.record_for(hold).is_none() {
            Unsupported::RolloutFailed.advice()
        } else if status.write_rejected_at.is_some_and(|since| has_lasted(input, since, REJECTED_WAIT, plan)) {
            status.ending_message("no replacement pod can be created")
        } else if is_unschedulable
            && !has_checked_outlook
            && let Some(query) = outlook_query(input, workload, hold, victim, plan)
        {
            // The budgets were read for one eviction, so the next hold needs another reconcile.
            has_checked_outlook = true;
            if !input.outlook.is_some_and(|outlook| outlook.budgets_allow_eviction && !outlook.is_node_being_added) {
                plan.needs_outlook = input.outlook.is_none().then_some(query);
                plan.wake(input.now.saturating_add(OUTLOOK_INTERVAL).unwrap_or(Timestamp::MAX));
                continue;
            }
            status.ending_message("no node is being added for the replacement pod, and other pods are available")
        } else {
            continue;
        };
        let hold = &HoldView { status, ..hold.clone() };
        plan.replace(hold, hold_status::release(hold, Outcome::Failed, message, input.now));
    }
}

/// Returns whether `wait` has passed since `since`. If not, schedules a reconcile for that time.
fn has_lasted(input: &Input<'_>, since: Timestamp, wait: SignedDuration, plan: &mut Plan) -> bool {
    let until = since.saturating_add(wait).unwrap_or(Timestamp::MAX);
    if input.now < until {
        plan.wake(until);
    }
    input.now >= until
}

/// Returns the pods to read the outlook for, if the cache alone gives no reason to keep holding the pod.
fn outlook_query(
    input: &Input<'_>,
    workload: &Workload<'_>,
    hold: &HoldView,
    victim: &PodView,
    plan: &mut Plan,
) -> Option<OutlookQuery> {
    let is_released = |pod: &PodView| {
        let mut holds = input.holds.iter().filter(|(other, _)| other.spec.victim_uid == *pod.uid);
        holds.any(|(other, _)| other.status.completed_at.is_none() && plan.status_of(other).phase.is_released())
    };
    let min_ready = workload.deployment.min_ready_seconds;
    let mut others = workload.active_pods().filter(|pod| pod.uid != victim.uid && !is_released(pod));
    if !others.any(|pod| pod.is_available(min_ready, input.now)) {
        return None;
    }
    let unschedulable: Vec<&PodView> =
        workload.active_pods().filter(|pod| pod.node.is_none() && pod.unschedulable).collect();
    // The eviction of an earlier pod creates another unschedulable pod, which must not restart the wait.
    let since = unschedulable.iter().map(|pod| pod.created_at).min()?.max(hold.spec.requested_at);
    has_lasted(input, since, UNSCHEDULABLE_WAIT, plan).then(|| OutlookQuery {
        held_pod: victim.name.to_string(),
        surge_replicas: scale::surge_replicas(workload),
        replacements: unschedulable.iter().map(|pod| pod.uid.to_string()).collect(),
    })
}
