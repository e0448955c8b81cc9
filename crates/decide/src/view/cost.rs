//! A pod's deletion cost as it stands, and whose it is.

use crate::ownership::{self, Holder, Key, Record};

/// The annotation that a ReplicaSet's scale-down reads.
pub const COST_ANNOTATION: &str = belay_core::annotations::DELETION_COST;

/// No value of ours is further from nothing than this. See the words of [`crate::cost`] on Karpenter: at 2^27 a pod would be
/// free.
pub const BOUND: i32 = 1 << 20;

/// The value of a victim of the Scale handover: it goes before every pod that says nothing or carries a rank. No rank is
/// as low, so whoever reads it back knows whose it is.
pub const VICTIM: i32 = -BOUND;

/// The annotation of a pod as it stands, and whose it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CostOwner {
    /// There is none.
    #[default]
    Absent,
    /// Belay wrote it.
    Ours(i32),
    /// Belay wrote this, and somebody took it away.
    Stripped(i32),
    /// Somebody else's.
    Theirs {
        /// What Kubernetes reads there: 0 for what is not a number.
        value: i32,
        /// It replaced one of ours, and this was not recorded yet.
        replaced: bool,
    },
    /// There is none, and Belay has given up writing one.
    GivenUp,
    /// Another part of Belay sees to it, and wrote this; 0 where there is none. Ranks leave it alone like somebody
    /// else's, but it is no sign of another controller.
    OtherPart(i32),
}

impl CostOwner {
    /// Reads the annotation against the record of what Belay wrote.
    pub fn read(present: Option<&str>, record: &Record) -> Self {
        let key = Key::annotation(COST_ANNOTATION);
        let written = record.written(&key);
        match (ownership::holder(record, &key, present), present) {
            (Holder::Nobody, _) => Self::Absent,
            // The handover's, which sees to it by itself. Ranks do not go as low.
            (Holder::Belay, present) if written.and_then(parse_cost) == Some(VICTIM) => {
                Self::OtherPart(if present.is_some() { VICTIM } else { 0 })
            }
            (Holder::Belay, Some(present)) => Self::Ours(parse_cost(present).unwrap_or_default()),
            (Holder::Belay, None) => Self::Stripped(written.and_then(parse_cost).unwrap_or_default()),
            (Holder::Other, Some(present)) => {
                Self::Theirs { value: parse_cost(present).unwrap_or_default(), replaced: written.is_some() }
            }
            (Holder::Other, None) => Self::GivenUp,
        }
    }

    /// The value that Kubernetes sorts by.
    pub fn effective(self) -> i32 {
        match self {
            Self::Ours(value) | Self::Theirs { value, .. } | Self::OtherPart(value) => value,
            Self::Absent | Self::Stripped(_) | Self::GivenUp => 0,
        }
    }

    /// The last value that Belay wrote and that nobody replaced.
    pub fn written(self) -> Option<i32> {
        match self {
            Self::Ours(value) | Self::Stripped(value) => Some(value),
            Self::Absent | Self::Theirs { .. } | Self::GivenUp | Self::OtherPart(_) => None,
        }
    }

    /// Belay may write a value here.
    pub fn is_open(self) -> bool {
        !matches!(self, Self::Theirs { .. } | Self::GivenUp | Self::OtherPart(_))
    }

    /// There is something to write, or a record to give up, where this value is desired. Exactly then
    /// [`ownership::reconcile`] has something to say.
    pub fn needs_write(self, desired: Option<i32>) -> bool {
        match self {
            Self::Absent => desired.is_some(),
            Self::Ours(value) => desired != Some(value),
            Self::Stripped(_) => true,
            Self::Theirs { replaced, .. } => replaced,
            Self::GivenUp | Self::OtherPart(_) => false,
        }
    }
}

/// Reads a value as Kubernetes does (`pkg/apis/core/helper`, `GetDeletionCostFromPodAnnotations`): 32 bits, no plus
/// sign, no leading zero. Absent for anything else, which then counts as 0.
pub fn parse_cost(text: &str) -> Option<i32> {
    let plain = match text.as_bytes() {
        [b'0'] | [b'1'..=b'9', ..] => true,
        [b'-', rest @ ..] => rest.first().is_some_and(u8::is_ascii_digit),
        _ => false,
    };
    plain.then(|| text.parse().ok())?
}

/// Whether a pod is marked to go first in a scale-down, as victims of the Scale handover are
/// ([`VICTIM`]).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ScaleDownMark {
    /// It is not, and may be.
    #[default]
    Free,
    /// It is.
    Lowest,
    /// It was, and somebody took that away.
    Stripped,
    /// Its deletion cost is somebody else's.
    Taken,
}

impl ScaleDownMark {
    /// Reads it off what stands on the pod: the annotation's value, and the record of what Belay wrote.
    pub fn read(cost: Option<&str>, record: &Record) -> Self {
        let victim = record.written(&Key::annotation(COST_ANNOTATION)).and_then(parse_cost) == Some(VICTIM);
        match (CostOwner::read(cost, record), victim) {
            (CostOwner::OtherPart(_), true) if cost.is_none() => Self::Stripped,
            (CostOwner::OtherPart(_), true) => Self::Lowest,
            (CostOwner::Theirs { .. } | CostOwner::GivenUp | CostOwner::OtherPart(_), _) => Self::Taken,
            (CostOwner::Absent | CostOwner::Ours(_) | CostOwner::Stripped(_), _) => Self::Free,
        }
    }
}
