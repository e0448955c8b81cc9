//! The order in which the held members of a StatefulSet are evicted.
//!
//! Concurrent requests would each count the other pod as available. The webhook therefore denies a member first, and
//! allows it only after the leader has *granted* its turn in the hold's status. The leader counts the members that are
//! ahead as unavailable. It orders the holds as its cache received them, so no later hold can get ahead of a grant.
//!
//! A grant is not a release. The leader revokes it if another member fails, and deletes the hold if the pod is not
//! evicted.

use belay_holds::time::{COMPONENT_WAIT, later};
use belay_holds::view::hold::{HoldView, Outcome, Phase};
use jiff::Timestamp;

use super::members::Members;
use super::rule::State;

/// Returns whether the hold's status lets its pod be evicted.
fn is_granted(hold: &HoldView) -> bool {
    let reasons = [State::Idle.as_str(), Outcome::MajorityKept.as_str()];
    hold.status.phase.is_released() || reasons.contains(&&*hold.status.reason)
}

/// Returns the holds that are ahead of a pod. `queue` has the holds of the StatefulSet's pods, in the order of their
/// arrival.
pub fn ahead_of<'a>(pod_uid: &str, queue: &[&'a HoldView]) -> Vec<&'a HoldView> {
    let is_own = |hold: &HoldView| hold.spec.victim_uid == pod_uid;
    // After a re-list, the order can differ from the one in which the pod got its turn.
    let earlier_count = match queue.iter().position(|hold| is_own(hold)) {
        Some(own) if is_granted(queue[own]) => 0,
        Some(own) => own,
        None => queue.len(),
    };

    let mut ahead = Vec::new();
    for (position, hold) in queue.iter().enumerate() {
        let is_ahead = position < earlier_count || is_granted(hold);
        if is_ahead && !is_own(hold) && hold.status.phase != Phase::Completed {
            ahead.push(*hold);
        }
    }
    ahead
}

/// Returns whether the leader has granted the turn of a pod that could leave, or should have done so by now.
pub(super) fn is_granted_or_overdue(
    hold: &HoldView,
    members: Option<&Members>,
    now: Timestamp,
) -> bool {
    let changes = members
        .into_iter()
        .flatten()
        .map(|(_, member)| member.since);
    let unchanged_since = changes.fold(hold.spec.requested_at, Timestamp::max);
    is_granted(hold) || now >= later(unchanged_since, COMPONENT_WAIT)
}
