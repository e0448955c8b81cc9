//! Adjusts the deadlines of open holds.
//!
//! Scale and Detach replace a limited number of held pods concurrently, so a pod's timeout counts from the start of its
//! turn. A hold remains bounded, because its deadline is extended only when a hold that was requested no later is
//! handed over or loses its pod.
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
    // An expired hold must not be extended, because the webhook may already have released its pod.
    let lifetime = hold.spec.requested_at..hold.spec.deadline;
    input
        .holds
        .iter()
        .filter(|(other, _)| has_left_ahead_of(other, hold))
        .filter_map(|(other, _)| other.status.released_at)
        .filter(|at| lifetime.contains(at))
        .max()
}

/// Returns whether `other` was requested no later than `hold`, and its pod was handed over or deleted.
fn has_left_ahead_of(other: &HoldView, hold: &HoldView) -> bool {
    let has_left = matches!(
        other.status.outcome,
        Some(Outcome::HandedOver | Outcome::VictimGone)
    );
    has_left && other.spec.requested_at <= hold.spec.requested_at
}

/// Returns the holds with their current deadlines.
///
/// A changed deadline is also set in the status, because the spec is immutable and the start of a node's notice period
/// is otherwise known only in memory.
pub(super) fn adjusted<'a>(input: &Input<'a>) -> Vec<(Cow<'a, HoldView>, Option<&'a PodView>)> {
    input
        .holds
        .iter()
        .map(|&(hold, victim)| (with_current_deadline(input, hold), victim))
        .collect()
}

fn with_current_deadline<'a>(input: &Input<'_>, hold: &'a HoldView) -> Cow<'a, HoldView> {
    let current = current_deadline(input, hold);
    if current == hold.spec.deadline {
        return Cow::Borrowed(hold);
    }

    let mut changed = hold.clone();
    changed.spec.deadline = current;
    changed.status.deadline = Some(current);
    Cow::Owned(changed)
}

/// Returns the hold's deadline, extended for its turn and capped by its node's termination.
fn current_deadline(input: &Input<'_>, hold: &HoldView) -> Timestamp {
    let cap = input
        .workload
        .and_then(|workload| workload.final_deadline(&hold.spec));

    let mut extended = hold.spec.deadline;
    if let Some(turn_deadline) = turn_deadline(input, hold) {
        // Keep a stored cap. After a controller restart, the node's notice period appears to start later.
        let has_stored_cap =
            hold.status.deadline.is_some() && cap.is_some_and(|cap| cap < turn_deadline);
        if !has_stored_cap {
            extended = extended.max(turn_deadline);
        }
    }

    cap.map_or(extended, |cap| extended.min(cap))
}

/// Returns the deadline counted from the start of the hold's turn, if it had to wait for another pod.
fn turn_deadline(input: &Input<'_>, hold: &HoldView) -> Option<Timestamp> {
    let settings = &input.protection?.settings;
    if settings.mode == Mode::Restart || hold.status.phase.is_released() {
        return None;
    }

    let started_at = turn_started_at(input, hold)?;
    let seconds = settings
        .readiness_deadline_seconds
        .saturating_add(TURN_OVERHEAD_SECONDS);
    Some(deadline(started_at, seconds))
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
    for hold in input.open_holds() {
        if has_new_deadline(original_input, hold) && !plan.writes_hold(hold) {
            plan.add(vec![Action::UpdateHold {
                hold: hold.object(),
                status: hold.status.clone(),
            }]);
        }
    }
}

fn has_new_deadline(original_input: &Input<'_>, hold: &HoldView) -> bool {
    original_input
        .holds
        .iter()
        .find(|(original, _)| original.uid == hold.uid)
        .is_some_and(|(original, _)| original.status.deadline != hold.status.deadline)
}
