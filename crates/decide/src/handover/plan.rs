//! What the controller's step reads, and what it answers.

use jiff::{SignedDuration, Timestamp};

use super::Workload;
use super::live::LivePod;
use crate::action::Action;
use crate::drain;
use crate::policy::Protection;
use crate::view::PodView;
use crate::view::hold::HoldView;

/// Everything that the step reads.
#[derive(Clone, Debug)]
pub struct Input<'a> {
    /// The workload; absent where the Deployment is gone.
    pub workload: Option<&'a Workload<'a>>,
    /// Its protection; absent where it was switched off.
    pub protection: Option<&'a Protection>,
    /// Its holds, each with its victim where a pod of that UID still exists.
    pub holds: Vec<(&'a HoldView, Option<&'a PodView>)>,
    /// Its pods as a live read shows them, where the plan before this one asked for that.
    pub live: Option<&'a [LivePod]>,
    /// Why the API server refused the last try to restart the workload or to raise its replicas; absent where it did not.
    pub refused: Option<&'a str>,
    /// What the platform configured.
    pub rules: &'a HandoverRules,
    /// The time.
    pub now: Timestamp,
}

/// What the platform configured about handovers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandoverRules {
    /// How long a completed hold is kept.
    pub history_ttl: SignedDuration,
    /// A drain is over when nobody has asked for so long.
    pub abandon_after: SignedDuration,
    /// A node has to be about to go for this long without a break for a handover to begin by itself (`OnDoom`).
    pub signal_stability: SignedDuration,
    /// Soft signals begin a Scale handover (`OnDoom`).
    pub soft_signals: bool,
}

impl Default for HandoverRules {
    fn default() -> Self {
        Self {
            history_ttl: SignedDuration::from_hours(1),
            abandon_after: drain::DEFAULT_ABANDON_AFTER,
            // Cluster Autoscaler sets and clears its soft taint in each of its loops, every ten seconds.
            signal_stability: SignedDuration::from_secs(30),
            soft_signals: false,
        }
    }
}

/// What is to be done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Independent sequences; each is performed in order and abandoned at the first action that fails.
    pub sequences: Vec<Vec<Action>>,
    /// When to look again, if nothing changes before.
    pub wake_at: Option<Timestamp>,
    /// The decision needs [`Input::live`]; without it there is nothing more to be done.
    pub needs_live_pods: bool,
}

impl Plan {
    pub(super) fn wake(&mut self, at: Timestamp) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// One more sequence, where there is anything to do.
    pub(super) fn add(&mut self, sequence: Vec<Action>) {
        if !sequence.is_empty() {
            self.sequences.push(sequence);
        }
    }
}
