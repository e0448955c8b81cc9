//! Wakes a ReplicaSet that has stopped creating pods.
//!
//! A ReplicaSet that deletes a pod just as Belay detaches it does not observe that deletion. It then creates no pod until
//! its expectation has expired after five minutes, and something else triggers a reconcile (`pkg/controller`,
//! `ExpectationsTimeout`). The chart's admission policy denies such a deletion, and [`super::marks`] shows it to the
//! ReplicaSet. This module covers a pod that is gone before either can act.

#[cfg(test)]
mod tests;

use jiff::Timestamp;

use super::plan::{Input, Plan};
use super::situation::Workload;
use crate::action::Action;
use crate::time::{COMPONENT_WAIT, later};
use crate::view::ReplicaSetView;
use crate::view::hold::{HoldStatus, HoldView, Mode, Outcome, Phase};

/// Returns whether the ReplicaSet lacks pods, and reports no reason for that.
pub(super) fn is_frozen(workload: &Workload<'_>, set: &ReplicaSetView) -> bool {
    set.failure.is_none() && workload.lacks_pods(set)
}

/// Wakes each frozen ReplicaSet that Belay can have detached a pod from. The hold's `restartedAt` paces these writes.
pub(super) fn wake_replica_sets(input: &Input<'_>, workload: &Workload<'_>, plan: &mut Plan) {
    for set in &workload.replica_sets {
        let is_from_set = |hold: &&HoldView| {
            hold.status.method == Some(Mode::Detach)
                && hold.status.phase != Phase::Completed
                && set.template_hash.as_deref() == Some(&hold.spec.victim_hash)
        };
        let holds = input.holds.iter().map(|(hold, _)| *hold);
        let latest = holds
            .filter(is_from_set)
            .filter_map(|hold| Some((last_prompted_at(&hold.status)?, hold)))
            .max_by_key(|(prompted_at, _)| *prompted_at);
        let Some((prompted_at, hold)) = latest else {
            continue;
        };
        if !is_frozen(workload, set) || plan.writes_hold(hold) {
            continue;
        }

        if !plan.is_due(later(prompted_at, COMPONENT_WAIT), input.now) {
            continue;
        }

        let status = HoldStatus {
            restarted_at: Some(input.now),
            ..hold.status.clone()
        };
        plan.add(vec![
            Action::update(hold, status),
            Action::WakeReplicaSet { set: set.object() },
        ]);
    }
}

/// A pod can be gone before its hold has recorded that it was detached.
fn last_prompted_at(status: &HoldStatus) -> Option<Timestamp> {
    match status.outcome {
        Some(Outcome::VictimGone) => status.restarted_at.or(status.released_at),
        _ => status.restarted_at,
    }
}
