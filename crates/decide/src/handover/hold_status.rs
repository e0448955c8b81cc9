//! A hold's way from held to released, completed and deleted, with its Events: the same for Restart and for Scale.

use jiff::{SignedDuration, Timestamp};

use super::leaving;
use super::plan::{Input, Plan};
use crate::action::{Action, Event, Reference};
use crate::drain;
use crate::policy::Trigger;
use crate::view::hold::{HoldStatus, HoldTrigger, HoldView, Outcome, Phase};
use crate::view::{DeploymentView, PodView};

/// A released hold whose workload does not become whole again is closed after this time all the same: its
/// victim is gone, and what is left to do is the Deployment's own business.
const RELEASED_WITHOUT_SUCCESSOR: SignedDuration = SignedDuration::from_mins(10);

/// In the message of a hold that has ended, from when a handover may begin by itself again.
pub(super) const NODE_STAYED: &str = "its node has stayed";

/// Writes down what an open hold waits for, where that has changed; people are told where it needs their help.
pub(super) fn note_awaited(deployment: &DeploymentView, hold: &HoldView, status: HoldStatus) -> Vec<Action> {
    if status == hold.status {
        return Vec::new();
    }
    let blocked = (status.is_blocked() && !hold.status.is_blocked()).then(|| {
        let note = format!("The handover of {} does not get on: {}", hold.spec.victim_name, status.message);
        event(hold, deployment, true, "HandoverBlocked", "Hold", note)
    });
    let update = Action::UpdateHold { hold: hold.object(), status };
    std::iter::once(update).chain(held_event(deployment, hold)).chain(blocked).collect()
}

/// The Event that an eviction is held: once, with the step that takes the hold up. Of a hold that began without one
/// people were told already.
pub(super) fn held_event(deployment: &DeploymentView, hold: &HoldView) -> Vec<Action> {
    if hold.status.phase != Phase::Pending || hold.spec.trigger == HoldTrigger::NodeRemoval {
        return Vec::new();
    }
    let evictor = if hold.spec.evictor.is_empty() { "somebody" } else { &hold.spec.evictor };
    let note = format!(
        "Eviction of {} from node {}, asked for by {evictor}, is held while its {} replaces it, until {} at \
         the latest",
        hold.spec.victim_name,
        hold.spec.victim_node,
        deployment.kind.as_str(),
        hold.spec.deadline.strftime("%H:%M:%SZ")
    );
    vec![event(hold, deployment, false, "EvictionHeld", "Hold", note)]
}

/// Nobody waits for an open hold any more: its drain is over, and it did not begin by a node that is still about to go.
pub(super) fn is_abandoned(input: &Input<'_>, hold: &HoldView, plan: &mut Plan) -> bool {
    let is_urgent =
        hold.spec.trigger == HoldTrigger::NodeRemoval && leaving::would_begin_on(input, &hold.spec.victim_node);
    !is_urgent && !drain::is_unrequested(hold) && is_drain_over(input, hold, plan)
}

/// Whether a hold's drain is over; where it is not, the plan looks again when it may be.
pub(super) fn is_drain_over(input: &Input<'_>, hold: &HoldView, plan: &mut Plan) -> bool {
    let end = drain::ends_at(hold, input.rules.abandon_after);
    if input.now < end {
        plan.wake(end);
    }
    input.now >= end
}

/// Releases a victim that nobody asks for any more.
pub(super) fn abandon(hold: &HoldView, now: Timestamp) -> Vec<Action> {
    release(hold, Outcome::Abandoned, hold.status.ending_message("nobody asks for its eviction any more"), now)
}

/// Releases the victim, for the rest of its drain.
pub(super) fn release(hold: &HoldView, outcome: Outcome, message: String, now: Timestamp) -> Vec<Action> {
    let note = format!("Eviction of {} is released: {message}", hold.spec.victim_name);
    let status = hold.status.released(outcome, message, now);
    let (reason, warning) = if outcome.is_failure() { ("HandoverFailed", true) } else { ("EvictionReleased", false) };
    let released = Event {
        namespace: hold.namespace.clone(),
        regarding: Reference::workload_of(&hold.spec),
        related: Some(Reference::pod(&hold.spec.victim_name, &hold.spec.victim_uid)),
        warning,
        reason,
        action: "Release",
        note,
    };
    vec![Action::UpdateHold { hold: hold.object(), status }, Action::Event(released)]
}

/// A released hold whose victim stays is completed when its drain is over. But while a handover would begin by itself it
/// stays released, and so keeps that from being tried again before the node has stayed in between.
pub(super) fn complete_if_victim_stayed(
    input: &Input<'_>,
    hold: &HoldView,
    victim: &PodView,
    plan: &mut Plan,
) -> Vec<Action> {
    if victim.terminating {
        return Vec::new();
    }
    let has_stayed =
        !leaving::would_begin_on(input, &hold.spec.victim_node) || hold.status.message.contains(NODE_STAYED);
    let starts_on_node_removal =
        input.protection.is_some_and(|protection| protection.settings.trigger == Trigger::OnNodeRemoval);
    let mut status = hold.status.clone();
    if is_drain_over(input, hold, plan) {
        status = with_remark(&status, "the pod has stayed, and its next eviction is held anew");
        if has_stayed {
            (status.phase, status.completed_at) = (Phase::Completed, Some(input.now));
        }
    } else if has_stayed && starts_on_node_removal && status.outcome.is_some_and(Outcome::is_failure) {
        // By the drain's end it may be about to go again.
        status = with_remark(&status, NODE_STAYED);
    }
    if status == hold.status { Vec::new() } else { vec![Action::UpdateHold { hold: hold.object(), status }] }
}

/// The status with something more to say, once: a message that grew with each try would wake the loop by itself.
pub(super) fn with_remark(status: &HoldStatus, remark: &str) -> HoldStatus {
    let message = &status.message;
    let message = if message.contains(remark) { message.clone() } else { format!("{message}; {remark}") };
    HoldStatus { message, ..status.clone() }
}

/// Completes a hold whose victim is gone, where the workload is whole again or that has been waited for long enough.
pub(super) fn complete(hold: &HoldView, whole: bool, plan: &mut Plan, now: Timestamp) -> Vec<Action> {
    let since = hold.status.released_at;
    let give_up = since.map_or(now, |at| at.saturating_add(RELEASED_WITHOUT_SUCCESSOR).unwrap_or(Timestamp::MAX));
    if !whole && now < give_up {
        plan.wake(give_up);
        return Vec::new();
    }
    let status = HoldStatus { phase: Phase::Completed, completed_at: Some(now), ..hold.status.clone() };
    vec![Action::UpdateHold { hold: hold.object(), status }]
}

/// A completed hold is history; it goes after its time, but not in the middle of its victim's drain, for which it keeps
/// the release.
pub(super) fn completed(input: &Input<'_>, hold: &HoldView, victim: Option<&PodView>, plan: &mut Plan) -> Vec<Action> {
    let since = hold.status.completed_at.unwrap_or(hold.spec.deadline);
    let until = since.saturating_add(input.rules.history_ttl).unwrap_or(Timestamp::MAX);
    if victim.is_some() && !is_drain_over(input, hold, plan) {
        return Vec::new();
    }
    if input.now < until {
        plan.wake(until);
        return Vec::new();
    }
    vec![Action::DeleteHold { hold: hold.object() }]
}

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
        related: Some(Reference::pod(&hold.spec.victim_name, &hold.spec.victim_uid)),
        warning,
        reason,
        action,
        note,
    })
}
