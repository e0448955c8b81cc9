//! Adjusts the deadlines of open holds.
//!
//! Scale and Detach replace a limited number of held pods concurrently, so a pod's timeout counts from the start of its
//! turn. A hold remains bounded, because its deadline is extended only when a hold that was requested no later is
//! handed over or loses its pod.
//!
//! A deadline never exceeds [`latest_release`].

use std::borrow::Cow;

use jiff::Timestamp;

use super::default_policy;
use super::plan::Input;
use super::situation::Workload;
use crate::policy::Mode;
use crate::time::{CLIENT_RETRY, earlier, later};
use crate::view::hold::{HoldSpec, HoldView, Outcome, deadline};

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

/// Returns the hold with its current deadline.
///
/// A changed deadline is also set in the status, because the spec is immutable and the start of a node's notice period
/// is otherwise known only in memory.
pub(super) fn with_current_deadline<'a>(
    input: &Input<'_>,
    hold: &'a HoldView,
) -> Cow<'a, HoldView> {
    let current = current_deadline(input, hold);
    if current == hold.spec.deadline {
        return Cow::Borrowed(hold);
    }

    let mut changed = hold.clone();
    changed.spec.deadline = current;
    changed.status.deadline = Some(current);
    Cow::Owned(changed)
}

/// Returns the hold's deadline, extended for its turn and capped by its node and its client.
fn current_deadline(input: &Input<'_>, hold: &HoldView) -> Timestamp {
    let cap = input
        .workload
        .and_then(|workload| latest_release(workload, &hold.spec));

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

/// Returns the earliest limit of a hold other than its timeout.
pub(crate) fn latest_release(workload: &Workload<'_>, hold: &HoldSpec) -> Option<Timestamp> {
    earlier(
        workload.final_deadline(hold),
        default_policy::deadline(workload, hold),
    )
}

/// Returns the deadline counted from the start of the hold's turn, if it had to wait for another pod.
fn turn_deadline(input: &Input<'_>, hold: &HoldView) -> Option<Timestamp> {
    let settings = &input.protection?.settings;
    if settings.mode == Mode::Restart || hold.status.phase.is_released() {
        return None;
    }

    let started_at = turn_started_at(input, hold)?;
    // The next pod is created only after the client has evicted the previous one.
    let created_at = later(started_at, CLIENT_RETRY);
    Some(deadline(created_at, settings.readiness_deadline_seconds))
}

/// Describes the expiry of a hold.
pub(super) fn describe_timeout(workload: &Workload<'_>, hold: &HoldView) -> String {
    // The stored deadline is truncated to seconds.
    let is_set_by = |limit: Option<Timestamp>| {
        limit.is_some_and(|limit| limit.as_second() <= hold.spec.deadline.as_second())
    };
    let cause = if is_set_by(workload.final_deadline(&hold.spec)) {
        ", because the node is about to terminate"
    } else if is_set_by(latest_release(workload, &hold.spec)) {
        ", because the client would give up, or the node is a Spot instance that may be interrupted"
    } else {
        ""
    };

    let time = hold.spec.deadline.strftime("%H:%M:%SZ");
    format!("timed out at {time} waiting for a replacement{cause}")
}
