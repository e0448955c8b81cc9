//! Karpenter's annotation by which a pod keeps its node (`pkg/utils/pod/scheduling.go`, `IsDoNotDisruptActive`).

use jiff::{SignedDuration, Timestamp};

use crate::duration;

/// The annotation, on pods and on nodes.
pub const DO_NOT_DISRUPT: &str = "karpenter.sh/do-not-disrupt";

/// What the annotation of a pod comes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DoNotDisrupt {
    /// It says nothing that Karpenter reads.
    Unreadable,
    /// It holds for as long as it stands there.
    Always,
    /// It holds for a time from the pod's start, which is not known yet.
    NotStarted,
    /// It holds until then, as long as the pod's start and the time in it say.
    Until(Timestamp),
    /// It was a time from the pod's start, which is over.
    Over,
}

impl DoNotDisrupt {
    /// Reads the annotation's value on a pod that started then.
    pub fn read(value: &str, started: Option<Timestamp>, now: Timestamp) -> Self {
        if value == "true" {
            return Self::Always;
        }
        let Some(time) = duration::parse(value).filter(SignedDuration::is_positive) else {
            return Self::Unreadable;
        };
        let Some(started) = started else { return Self::NotStarted };
        match started.checked_add(time) {
            Ok(until) if until <= now => Self::Over,
            Ok(until) => Self::Until(until),
            // A time beyond all times.
            Err(_) => Self::Always,
        }
    }

    /// The pod keeps its node now.
    pub fn is_active(self) -> bool {
        matches!(self, Self::Always | Self::NotStarted | Self::Until(_))
    }
}

#[cfg(test)]
mod tests;
