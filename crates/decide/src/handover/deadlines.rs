//! Adjusts the deadlines of open holds.
//!
//! Scale and Detach replace a limited number of held pods concurrently, so a pod's timeout counts from the start of its turn. A hold
//! remains bounded, because its deadline moves only when a hold that was requested no later is handed over or
//! loses its pod.
//!
//! A deadline never exceeds the termination time of the pod's node.

use std::borrow::Cow;

use jiff::Timestamp;

use super::plan::{Input, Plan};
use super::situation::Workload;
use crate::action::Action;
use crate::policy::Mode;
use crate::view::PodView;
use crate::view::hold::{HoldView, Outcome, deadline};

/// Added to the timeout of each later turn, for the removal of the previous pod and the creation of the next surge pod.
pub(super) const TURN_OVERHEAD_SECONDS: u32 = 5;

/// Returns when the last pod ahead of this hold was handed over or deleted, unless that was before the hold started.
pub(super) fn turn_started_at(input: &Input<'_>, hold: &HoldView) -> Option<Timestamp> {
    let ahead = input.holds.iter().map(|(other, _)| *other).filter(|other| {
        matches!(
            other.status.outcome,
            Some(Outcome::HandedOver | Outcome::VictimGone)
        ) && other.spec.requested_at <= hold.spec.requested_at
    });
    // An expired hold must not be extended, because the webhook may already have released its pod.
    let duration = hold.spec.requested_at..hold.spec.deadline;
    ahead
        .filter_map(|other| other.status.released_at)
        .filter(|at| duration.contains(at))
        .max()
}

/// Returns the holds with their current deadlines.
///
/// A changed deadline is also set in the status, because the spec is immutable and the start of a node's notice period
/// is otherwise known only in memory.
pub(super) fn adjusted<'a>(input: &Input<'a>) -> Vec<(Cow<'a, HoldView>, Option<&'a PodView>)> {
    let turn_deadline = |hold: &HoldView| {
        let settings = &input.protection?.settings;
        let waits_in_line = settings.mode != Mode::Restart && !hold.status.phase.is_released();
        let seconds = settings
            .readiness_deadline_seconds
            .saturating_add(TURN_OVERHEAD_SECONDS);
        Some(deadline(
            waits_in_line.then(|| turn_started_at(input, hold))??,
            seconds,
        ))
    };
    let node_deadline = |hold: &HoldView| input.workload?.final_deadline(&hold.spec);
    let adjust = |hold: &'a HoldView| {
        let terminates_at = node_deadline(hold);
        // Keep a stored cap. After a controller restart, the node's notice period appears to start later.
        let is_capped = |turn: &Timestamp| {
            hold.status.deadline.is_some() && terminates_at.is_some_and(|at| at < *turn)
        };
        let extended = turn_deadline(hold)
            .filter(|turn| !is_capped(turn))
            .into_iter()
            .fold(hold.spec.deadline, Timestamp::max);
        let capped = terminates_at.into_iter().fold(extended, Timestamp::min);
        let mut hold = Cow::Borrowed(hold);
        if capped != hold.spec.deadline {
            let changed = hold.to_mut();
            (changed.spec.deadline, changed.status.deadline) = (capped, Some(capped));
        }
        hold
    };
    input
        .holds
        .iter()
        .map(|(hold, victim)| (adjust(hold), *victim))
        .collect()
}

/// Describes the expiry of a hold that was waiting for `awaited`.
pub(super) fn describe_timeout(workload: &Workload<'_>, hold: &HoldView, awaited: &str) -> String {
    let time = hold.spec.deadline.strftime("%H:%M:%SZ");
    // The stored deadline is truncated to seconds.
    let is_set_by_node = workload
        .final_deadline(&hold.spec)
        .is_some_and(|limit| limit.as_second() <= hold.spec.deadline.as_second());
    if is_set_by_node {
        format!("timed out at {time} waiting for {awaited}, because the node is about to terminate")
    } else {
        format!("timed out at {time} waiting for {awaited}")
    }
}

/// Persists changed deadlines for holds that the plan does not otherwise write. Every other status update
/// already includes the deadline.
pub(super) fn persist(input: &Input<'_>, original_input: &Input<'_>, plan: &mut Plan) {
    let has_new_deadline = |hold: &HoldView| {
        let original = original_input
            .holds
            .iter()
            .find(|(other, _)| other.uid == hold.uid);
        !hold.status.phase.is_released()
            && original.is_some_and(|(original_hold, _)| {
                original_hold.status.deadline != hold.status.deadline
            })
    };
    let is_written = |plan: &Plan, hold: &HoldView| {
        plan.sequences.iter().flatten().any(|action| match action {
            Action::UpdateHold { hold: target, .. } | Action::DeleteHold { hold: target } => {
                target.uid == hold.uid
            }
            _ => false,
        })
    };
    for (hold, _) in input
        .holds
        .iter()
        .filter(|(hold, _)| has_new_deadline(hold))
    {
        if !is_written(plan, hold) {
            plan.add(vec![Action::UpdateHold {
                hold: hold.object(),
                status: hold.status.clone(),
            }]);
        }
    }
}
