//! Phase transitions of a hold (release, completion, deletion) and their Events. Shared by all methods.
//!
//! # Events
//!
//! - `EvictionHeld` (Normal, Hold, workload and Node): Belay is holding a pod's eviction until the pod is replaced. The message
//!   includes the eviction client and the deadline. No action is needed.
//! - `HandoverBlocked` (Warning, Hold, workload): A quota, a volume, a paused Deployment or a similar problem blocks
//!   the replacement pod. Fix the cause in the message before the deadline.
//! - `EvictionReleased` (Normal, Release, workload): The hold was released with the outcome `HandedOver`, `NotNeeded`,
//!   `VictimGone` or `Abandoned`. No action is needed.
//! - `HandoverFailed` (Warning, Release, workload): The hold was released without a replacement pod, with the outcome
//!   `Expired`, `Failed` or `Reverted`. Follow the runbook for `BelayHandoverFailed`.

use jiff::{SignedDuration, Timestamp};

use super::plan::{Input, Plan};
use super::progress::later;
use super::{proactive, startup};
use crate::action::{Action, Event, Reference};
use crate::policy::Trigger;
use crate::view::hold::{HoldStatus, HoldTrigger, HoldView, Outcome, Phase};
use crate::view::{DeploymentView, PodView};
use crate::{drain, history};

/// How long a released hold waits for its workload to become fully available before it is completed anyway. The held
/// pod is gone by then, and recovery is up to the Deployment.
const RECOVERY_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// The message of the outcome `VictimGone`. The pod can have been deleted, or evicted after it became unready.
/// [`crate::hold::unprotected`] reports an eviction that should have been denied.
pub(super) const POD_GONE: &str = "the pod was removed before a replacement was available";

/// Updates an open hold's status if it changed. Emits `EvictionHeld` for a new hold that is not proactive, and
/// `HandoverBlocked` when the handover becomes blocked.
pub(super) fn update_waiting_status(
    deployment: &DeploymentView,
    hold: &HoldView,
    status: HoldStatus,
) -> Vec<Action> {
    if status == hold.status {
        return Vec::new();
    }

    let is_newly_blocked = status.is_blocked() && !hold.status.is_blocked();
    let blocked_event = is_newly_blocked.then(|| {
        let note = format!(
            "Handover of pod {} is blocked: {}",
            hold.spec.victim_name, status.message
        );
        event(hold, deployment, true, "HandoverBlocked", "Hold", note)
    });

    let mut steps = vec![Action::UpdateHold {
        hold: hold.object(),
        status,
    }];
    steps.extend(held_event(deployment, hold));
    steps.extend(blocked_event);
    steps
}

/// Returns the `EvictionHeld` Events when a hold is first reconciled. Proactive holds are skipped, because they have
/// already emitted `NodeAboutToGo`.
pub(super) fn held_event(deployment: &DeploymentView, hold: &HoldView) -> Vec<Action> {
    if hold.status.phase != Phase::Pending || hold.spec.trigger == HoldTrigger::NodeRemoval {
        return Vec::new();
    }

    let evictor = if hold.spec.evictor.is_empty() {
        "an unknown user"
    } else {
        &hold.spec.evictor
    };
    let note = format!(
        "Holding eviction of pod {} from node {}, requested by {evictor}, while its {} replaces it; the hold ends by \
         {} at the latest",
        hold.spec.victim_name,
        hold.spec.victim_node,
        deployment.kind.as_str(),
        hold.spec.deadline.strftime("%H:%M:%SZ")
    );
    let node_note = format!(
        "Holding eviction of pod {}/{} while {} replaces it; check progress with: kubectl get evictionholds -n {}",
        hold.namespace,
        hold.spec.victim_name,
        deployment.title(),
        hold.namespace
    );

    vec![
        event(hold, deployment, false, "EvictionHeld", "Hold", note),
        Action::Event(Event::held_on_node(hold, node_note)),
    ]
}

/// Returns whether an open hold is abandoned: its eviction was requested, its drain is over, and no ongoing node
/// removal triggered it.
pub(super) fn is_abandoned(input: &Input<'_>, hold: &HoldView, plan: &mut Plan) -> bool {
    let is_node_removal_ongoing = hold.spec.trigger == HoldTrigger::NodeRemoval
        && proactive::is_triggered_by_node(input, &hold.spec.victim_node);
    !is_node_removal_ongoing && !drain::is_unrequested(hold) && is_drain_over(input, hold, plan)
}

/// Returns whether a hold's drain is over. If not, schedules a reconcile for when it could be.
pub(super) fn is_drain_over(input: &Input<'_>, hold: &HoldView, plan: &mut Plan) -> bool {
    let end = drain::ends_at(hold, input.rules.abandon_after);
    if input.now < end {
        plan.wake(end);
        return false;
    }
    true
}

/// Releases a hold whose eviction is no longer being requested.
pub(super) fn abandon(hold: &HoldView, now: Timestamp) -> Vec<Action> {
    let why = "the eviction is no longer being requested";
    release(
        hold,
        Outcome::Abandoned,
        hold.status.ending_message(why),
        now,
    )
}

/// Releases the hold, and emits an Event. The release lasts for the rest of the drain, except that the webhook can hold
/// the pod again after the outcome `NotNeeded` or `Abandoned`.
pub(super) fn release(
    hold: &HoldView,
    outcome: Outcome,
    message: String,
    now: Timestamp,
) -> Vec<Action> {
    let note = format!(
        "Released the eviction hold on pod {}: {message}",
        hold.spec.victim_name
    );
    let status = hold.status.released(outcome, message, now);
    let (reason, warning) = if outcome.is_failure() {
        ("HandoverFailed", true)
    } else {
        ("EvictionReleased", false)
    };

    let released = Event {
        namespace: hold.namespace.clone(),
        regarding: Reference::workload_of(&hold.spec),
        related: Some(Reference::pod(
            &hold.spec.victim_name,
            &hold.spec.victim_uid,
        )),
        warning,
        reason,
        action: "Release",
        note,
    };

    vec![
        Action::UpdateHold {
            hold: hold.object(),
            status,
        },
        Action::Event(released),
    ]
}

/// Completes a released hold whose pod was not evicted, once its drain is over. If the node's removal triggers
/// proactive handovers, the hold remains released until that removal has been canceled, which
/// prevents another one.
pub(super) fn complete_if_not_evicted(
    input: &Input<'_>,
    hold: &HoldView,
    victim: &PodView,
    plan: &mut Plan,
) -> Vec<Action> {
    if victim.terminating {
        return Vec::new();
    }

    let is_removal_canceled = !proactive::is_triggered_by_node(input, &hold.spec.victim_node)
        || hold.status.node_removal_canceled_at.is_some();
    let starts_on_node_removal = input
        .protection
        .is_some_and(|protection| protection.settings.trigger == Trigger::OnNodeRemoval);
    // The default policy holds a pod only on a node with a removal signal.
    let has_lost_signal = input
        .protected_workload()
        .is_some_and(|(workload, settings)| {
            settings.is_default_policy() && !workload.has_removal_signal(victim)
        });
    let has_failed = hold.status.outcome.is_some_and(Outcome::is_failure);

    let mut status = hold.status.clone();
    if is_drain_over(input, hold, plan) {
        status = with_remark(
            &status,
            "the pod was not evicted, so its next eviction starts a new hold",
        );
        if is_removal_canceled {
            status.phase = Phase::Completed;
            status.completed_at = Some(input.now);
        }
    } else if is_removal_canceled && (starts_on_node_removal || has_lost_signal) && has_failed {
        // Record this now, because the node may be marked for removal again before the drain ends.
        status = with_node_removal_canceled(&status, input.now);
    }

    if status == hold.status {
        return Vec::new();
    }
    vec![Action::UpdateHold {
        hold: hold.object(),
        status,
    }]
}

/// Records that the hold's node is no longer being removed. Keeps the time of an earlier record.
pub(super) fn with_node_removal_canceled(status: &HoldStatus, now: Timestamp) -> HoldStatus {
    HoldStatus {
        node_removal_canceled_at: status.node_removal_canceled_at.or(Some(now)),
        ..status.clone()
    }
}

/// Appends `remark` to the message, at most once. A message that grew on each retry would trigger endless reconciles.
pub(super) fn with_remark(status: &HoldStatus, remark: &str) -> HoldStatus {
    let mut status = status.clone();
    if !status.message.contains(remark) {
        status.message.push_str("; ");
        status.message.push_str(remark);
    }
    status
}

/// Completes a released hold whose pod is gone, once the caller considers the workload recovered, or
/// `RECOVERY_TIMEOUT` after the release.
pub(super) fn complete(
    hold: &HoldView,
    is_fully_available: bool,
    plan: &mut Plan,
    now: Timestamp,
) -> Vec<Action> {
    let give_up_at = hold
        .status
        .released_at
        .map_or(now, |at| later(at, RECOVERY_TIMEOUT));
    if !is_fully_available && now < give_up_at {
        plan.wake(give_up_at);
        return Vec::new();
    }

    let status = HoldStatus {
        phase: Phase::Completed,
        completed_at: Some(now),
        ..hold.status.clone()
    };
    vec![Action::UpdateHold {
        hold: hold.object(),
        status,
    }]
}

/// Archives or deletes a completed hold when that is due. The hold is kept while its pod's drain continues, because it
/// records the release, and while the default policy needs it to estimate a startup.
pub(super) fn delete_after_ttl(
    input: &Input<'_>,
    hold: &HoldView,
    victim: Option<&PodView>,
    plan: &mut Plan,
) -> Vec<Action> {
    if victim.is_some() && !is_drain_over(input, hold, plan) {
        return Vec::new();
    }
    if let Some((workload, settings)) = input.protected_workload()
        && settings.is_default_policy()
        && startup::depends_on(workload, hold)
    {
        return Vec::new();
    }

    let (due_at, write) = history::next_write(hold, victim.is_some(), input.rules.history_ttl);
    if input.now < due_at {
        plan.wake(due_at);
        return Vec::new();
    }
    vec![write]
}

/// Returns an Event on the workload that refers to the held pod.
pub(super) fn event(
    hold: &HoldView,
    deployment: &DeploymentView,
    warning: bool,
    reason: &'static str,
    action: &'static str,
    note: String,
) -> Action {
    Action::Event(Event {
        namespace: deployment.namespace.clone(),
        regarding: Reference::workload(deployment),
        related: Some(Reference::pod(
            &hold.spec.victim_name,
            &hold.spec.victim_uid,
        )),
        warning,
        reason,
        action,
        note,
    })
}
