//! The result of a pod's busy rule, which `belay-busy-rules` computes.

use std::time::Duration;

use belay_kube_rules::Moment;
use jiff::Timestamp;

use crate::answer::Allowed;
use crate::view::hold::HoldReason;

/// The reason of a denial that lasts until it is the turn of a StatefulSet's member.
pub const AWAITING_TURN: &str = "AwaitingTurn";

/// A webhook replica's in-memory state for a busy pod that it held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaMemory {
    /// Time of the first eviction request to this replica during this job, or during an earlier job of the same drain.
    pub first_request: Moment,
    /// The replica's uptime at the last eviction request.
    pub last_request: Duration,
    /// The pod's busy-since time at the last request. A different time means a different job.
    pub job_started: Option<Timestamp>,
    /// Why the pod was held. Each reason has a separate hold. `None` if the request was meant for an earlier pod with
    /// the same name, so that no hold started.
    pub reason: Option<HoldReason>,
    /// Whether this replica has seen the EvictionHold. If that is deleted, the replica records it again.
    pub was_recorded: bool,
    /// Whether this replica released the pod. A release lasts for this job and for as long as the drain continues.
    pub released: bool,
}

/// The result of checking an eviction against a busy rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The rule does not block the eviction. The pod's other protections are checked next.
    Pass(PassReason),
    /// The cached state is not reliable enough, as for an idle pod. The caller must call again after a live read.
    ReadLive,
    /// The final decision.
    Decided(Box<Decision>),
}

impl Step {
    /// Returns whether the rule allows the eviction of a started pod, so that a live read of the pod cannot hold it for
    /// this rule.
    pub fn is_allowed_by_rule(&self) -> bool {
        match self {
            Self::Pass(reason) => !matches!(reason, PassReason::NotStarted | PassReason::Exempt(_)),
            Self::Decided(decision) => decision.release().is_some(),
            Self::ReadLive => false,
        }
    }

    /// Wraps a final decision.
    pub fn decided(decision: Decision) -> Self {
        Self::Decided(Box::new(decision))
    }
}

/// The reason why a rule does not block an eviction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PassReason {
    /// The pod is idle or done.
    Idle,
    /// A recovery rule has nothing to wait for.
    Recovered,
    /// The pod has not started.
    NotStarted,
    /// The rule allows the eviction of busy pods.
    NotHeld,
    /// The default policy does not hold the pod.
    Exempt(Allowed),
}

pub type Decision = crate::answer::Decision<ReplicaMemory>;
