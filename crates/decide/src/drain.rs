//! Where one drain of a pod ends and the next one begins.
//!
//! One drain is all requests for a pod, by whoever, with less than `abandonAfter` between them. Deadline, restart and
//! release are those of one drain: what is left of an earlier one is history, and binds nobody.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::view::DeploymentView;
use crate::view::handover::HandoverRecord;
use crate::view::hold::{HoldTrigger, HoldView, Outcome};

/// `abandonAfter` where nobody said otherwise. Cluster Autoscaler asks for two minutes and then leaves the node alone for
/// three: with less, each of its tries would be a new drain, and none would reach its deadline.
pub const DEFAULT_ABANDON_AFTER: SignedDuration = SignedDuration::from_mins(6);

/// Times in the API are whole seconds: a request was up to so much later than is written.
const CUT_OFF: SignedDuration = SignedDuration::from_secs(1);

/// A moment by two clocks. Wall time compares with what other replicas wrote; uptime cannot jump, so a wall
/// clock set back cannot prolong a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Wall clock.
    pub wall: Timestamp,
    /// Monotonic time since the process started.
    pub uptime: Duration,
}

/// What a replica remembers of a victim that it held. Lost with the process; everything that must outlive it is
/// in the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// When this replica was first asked.
    pub first: Moment,
    /// Its uptime when it was last asked.
    pub last: Duration,
    /// The longest hold that the policy allowed then.
    pub limit: Duration,
    /// Released by this replica: stays released in this drain, even where a PodDisruptionBudget refused after us.
    pub released: bool,
}

/// The hold began by itself, and nobody has asked for the eviction.
pub fn is_unrequested(hold: &HoldView) -> bool {
    hold.spec.trigger == HoldTrigger::NodeRemoval && hold.status.last_requested_at.is_none()
}

/// When the eviction of a hold's victim was last asked for, as far as that is written down.
pub(crate) fn last_request(hold: &HoldView) -> Timestamp {
    let recorded = (!hold.status.phase.is_released()).then_some(hold.created_at);
    hold.status.last_requested_at.into_iter().chain(recorded).fold(hold.spec.requested_at, Timestamp::max)
}

/// When the drain that a hold is of is over, unless somebody asks before.
pub fn ends_at(hold: &HoldView, abandon_after: SignedDuration) -> Timestamp {
    let released = hold.status.released_at.unwrap_or(hold.spec.deadline);
    let last = match (hold.status.outcome, hold.spec.trigger) {
        // Its replacement serves: whoever comes for it next may have it.
        (Some(Outcome::HandedOver), _) => released.max(last_request(hold)),
        // There was no drain, so the first request begins one.
        _ if is_unrequested(hold) => return released,
        // It asks for as long as it stands, which is noted only once something was begun for it.
        (_, HoldTrigger::EvictionRequest) if hold.status.last_requested_at.is_none() => {
            hold.status.restarted_at.unwrap_or(released).max(last_request(hold))
        }
        _ => last_request(hold),
    };
    last.saturating_add(abandon_after.saturating_add(CUT_OFF)).unwrap_or(Timestamp::MAX)
}

/// What is known of the drain that a request belongs to; nothing where it begins one.
#[derive(Clone, Copy, Debug)]
pub struct Drain<'a> {
    /// What this replica remembers of it.
    pub memory: Option<Memory>,
    /// Its hold.
    pub hold: Option<&'a HoldView>,
    /// The record of its restart.
    pub record: Option<&'a HandoverRecord>,
    /// The pause that ends it.
    pub abandon_after: SignedDuration,
}

impl<'a> Drain<'a> {
    /// Leaves out, of all that is known of a victim, what is of earlier drains.
    pub fn of(
        victim_uid: &str,
        memory: Option<&Memory>,
        hold: Option<&'a HoldView>,
        deployment: &'a DeploymentView,
        abandon_after: SignedDuration,
        now: Moment,
    ) -> Self {
        let goes_on = |memory: &Memory| now.uptime.saturating_sub(memory.last) < abandon_after.unsigned_abs();
        let memory = memory.copied().filter(goes_on);
        // Since then this replica was asked without such a pause, whether or not that could be written down.
        let since = memory.map_or(now.wall, |memory| memory.first.wall.min(now.wall));
        let (hold, record) = match hold {
            Some(hold) if since < ends_at(hold, abandon_after) => (Some(hold), deployment.record_for(hold)),
            Some(_) => (None, None),
            None => {
                let is_under_way = |record: &&HandoverRecord| {
                    !record.rolled_back
                        && since < record.deadline
                        && since.duration_since(record.restarted_at) < abandon_after
                };
                (None, deployment.record_of(victim_uid).filter(is_under_way))
            }
        };
        Self { memory, hold, record, abandon_after }
    }

    /// Its hold, unless that ended because nobody needed it: who is protected and asked for again is held again, for
    /// what is left of the deadline.
    pub fn binding_hold(&self) -> Option<&'a HoldView> {
        self.hold.filter(|hold| !matches!(hold.status.outcome, Some(Outcome::NotNeeded | Outcome::Abandoned)))
    }

    /// The victim was held in it.
    pub fn has_begun(&self) -> bool {
        self.binding_hold().is_some() || self.hold.is_none() && (self.memory.is_some() || self.record.is_some())
    }
}
