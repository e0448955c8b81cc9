//! The status updates of an open hold, its release, and their Events.
//!
//! # Events
//!
//! - `EvictionHeld` (Normal, Hold, workload and Node): Belay is holding a pod's eviction until the pod is replaced. The message
//!   includes the eviction client and the deadline. No action is needed.
//! - `HandoverBlocked` (Warning, Hold, workload): A quota, a volume, a paused Deployment or a similar problem blocks
//!   the replacement pod. Fix the cause in the message before the deadline.
//! - `EvictionReleased` (Normal, Release, workload): The hold was released with the outcome `NotNeeded`, `VictimGone` or
//!   `Abandoned`. No action is needed.
//! - `HandoverFailed` (Warning, Release, workload): The hold was released without a replacement pod, with the outcome
//!   `Expired`, `Failed` or `Reverted`. Follow the runbook for `BelayHandoverFailed`.

use jiff::Timestamp;

use super::plan::{Input, Plan};
use super::proactive;
use crate::action::{Action, Event, Reference};
use crate::drain;
use crate::view::DeploymentView;
use crate::view::hold::{HoldStatus, HoldTrigger, HoldView, Outcome, Phase};

/// The message of the outcome `Abandoned`.
pub(super) const ABANDONED: &str = "the eviction is no longer being requested";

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
fn held_event(deployment: &DeploymentView, hold: &HoldView) -> Vec<Action> {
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

/// Releases the hold, and emits an Event unless the pod was handed over. The release lasts for the rest of the drain,
/// except that the webhook can hold the pod again after the outcome `NotNeeded` or `Abandoned`.
pub(super) fn release(
    hold: &HoldView,
    outcome: Outcome,
    message: &str,
    now: Timestamp,
) -> Vec<Action> {
    let update = Action::UpdateHold {
        hold: hold.object(),
        status: hold.status.released(outcome, message.to_owned(), now),
    };
    if outcome == Outcome::HandedOver {
        return vec![update];
    }

    let note = format!(
        "Released the eviction hold on pod {}: {message}",
        hold.spec.victim_name
    );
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

    vec![update, Action::Event(released)]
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
