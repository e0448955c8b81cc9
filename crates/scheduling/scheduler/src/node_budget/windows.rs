//! When a disruption budget applies: its reasons, and the times at which its schedule starts and ends.

use belay_kube_rules::duration;
use belay_objects::NodePoolBudget;
use jiff::{SignedDuration, Timestamp};

use super::cron::Schedule;

/// Karpenter's default for a NodePool without budgets (`pkg/apis/v1/nodepool.go`).
pub const DEFAULT: &str = "10%";

/// Budgets of 0 that are still active after this many consecutive windows are treated as always active.
const MAX_WINDOWS: usize = 400;

/// Returns whether the budget is active at `time`, or `None` if its schedule or duration is invalid.
pub(super) fn is_active(budget: &NodePoolBudget, time: Timestamp) -> Option<bool> {
    if budget.schedule.is_none() && budget.duration.is_none() {
        return Some(true);
    }
    let (schedule, length) = parse(budget)?;
    Some(schedule.is_active(length, time))
}

fn parse(budget: &NodePoolBudget) -> Option<(Schedule, SignedDuration)> {
    let length = match &budget.duration {
        Some(text) => duration::parse(text)?,
        None => SignedDuration::ZERO,
    };
    let schedule = parse_schedule(budget)?;
    Some((schedule, length))
}

fn parse_schedule(budget: &NodePoolBudget) -> Option<Schedule> {
    budget.schedule.as_deref().and_then(Schedule::parse)
}

/// Returns when the window that is open at `time` started, or otherwise when the next window starts.
fn window_start(schedule: &Schedule, length: SignedDuration, time: Timestamp) -> Option<Timestamp> {
    let earliest = time.checked_sub(length).ok()?;
    schedule.next_after(earliest)
}

/// Returns the first time from `now` at which no budget of 0 for `reason` is active, or `None` if there is no such time
/// within [`MAX_WINDOWS`] windows.
pub(super) fn next_open(
    budgets: &[&NodePoolBudget],
    reason: &str,
    now: Timestamp,
) -> Option<Timestamp> {
    let is_zero = |budget: &NodePoolBudget| {
        covers(budget, reason) && matches!(&*nodes_of(budget), "0" | "0%")
    };

    let mut time = now;
    for _ in 0..MAX_WINDOWS {
        let blocking = budgets
            .iter()
            .find(|budget| is_zero(budget) && is_active(budget, time) == Some(true));
        let Some(blocking) = blocking else {
            return Some(time);
        };

        let (schedule, length) = parse(blocking)?;
        let start = window_start(&schedule, length, time)?;
        time = start.checked_add(length).ok()?;
    }
    None
}

/// Returns when the first of these budgets starts, if all of them have a schedule and none is active.
pub(super) fn next_start(budgets: &[&NodePoolBudget], now: Timestamp) -> Option<Timestamp> {
    let mut starts = Vec::new();
    for budget in budgets {
        let (schedule, length) = parse(budget)?;
        if schedule.is_active(length, now) {
            return None;
        }
        starts.push(schedule.next_after(now)?);
    }
    starts.into_iter().min()
}

/// Returns when the budget's open window closes, or otherwise when its next window opens.
pub fn next_window_boundary(budget: &NodePoolBudget, now: Timestamp) -> Option<Timestamp> {
    let schedule = parse_schedule(budget)?;
    let length = budget.duration.as_deref().and_then(duration::parse)?;

    let start = window_start(&schedule, length, now)?;
    if start <= now {
        start.checked_add(length).ok()
    } else {
        Some(start)
    }
}

/// Returns whether the budget applies to a disruption reason.
pub(super) fn covers(budget: &NodePoolBudget, reason: &str) -> bool {
    budget
        .reasons
        .as_ref()
        .is_none_or(|reasons| reasons.iter().any(|listed| listed == reason))
}

pub(super) fn nodes_of(budget: &NodePoolBudget) -> String {
    budget
        .nodes
        .as_ref()
        .map_or_else(|| DEFAULT.to_owned(), ToString::to_string)
}
