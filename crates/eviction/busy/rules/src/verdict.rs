//! The result of evaluating a pod's state.

use belay_holds::answer::Allowed;
use jiff::Timestamp;

use super::expression::EvaluationError;
use super::members::{MemberWait, Unavailable};
use super::rule::State;

/// A pod's state and the reason for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub state: State,
    pub reason: StateReason,
    /// When the state can change without any object changing.
    pub changes_at: Option<Timestamp>,
}

impl Verdict {
    /// Returns the state of a pod that waits for a member, or has given up on one.
    pub(super) fn of_members(wait: MemberWait) -> Option<Self> {
        match wait {
            MemberWait::None => None,
            MemberWait::For(member) => Some(Self {
                state: State::Busy,
                changes_at: member.until,
                reason: StateReason::Member(member),
            }),
            MemberWait::Overdue(member) => Some(Self {
                state: State::Idle,
                reason: StateReason::MemberOverdue(member),
                changes_at: None,
            }),
        }
    }
}

/// The reason for a pod's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateReason {
    /// The pod has finished. This overrides the owner's status.
    PodFinished,
    /// The expression at this 0-based index is true.
    Expression(usize),
    /// No expression is true.
    NoneTrue,
    /// The pod is idle, but within `startupGrace`.
    StartupGrace,
    /// The pod would be busy, but its containers did not start in time. Contains the kubelet's reason.
    NotStarted(Box<str>),
    /// The pod is new and its owner has not been observed yet.
    OwnerNotSeenYet,
    OwnerMissing,
    /// The related objects cannot be listed.
    RelatedMissing,
    /// The pods of the StatefulSet cannot be listed.
    MembersUnknown,
    /// The pod is not ready, so a recovery rule does not hold it.
    NotReady,
    /// The pod waits for this member of its StatefulSet.
    Member(Unavailable),
    /// This member has been unavailable for longer than `maxBusy`, or makes no progress under the default policy, so
    /// the pod no longer waits for it.
    MemberOverdue(Unavailable),
    /// The default policy does not hold the pod.
    Exempt(Allowed),
    /// The default policy waits for the pod's job.
    JobRunning,
    /// A majority of the pod's StatefulSet is available on nodes without a removal signal.
    MajorityRemains,
    /// A majority of the pod's StatefulSet is available without the pod, but some of it is on drained nodes.
    MajorityKept,
    /// The expression at this 0-based index failed.
    Failed(usize, EvaluationError),
}

impl StateReason {
    /// Returns whether the state could not be determined, so that the rule's `onUnknown` applies.
    pub fn is_unknown(&self) -> bool {
        matches!(
            self,
            Self::OwnerMissing | Self::RelatedMissing | Self::MembersUnknown | Self::Failed(..)
        )
    }
}
