//! Karpenter's `do-not-disrupt` annotation (`pkg/utils/pod/scheduling.go`, `IsDoNotDisruptActive`).

use jiff::{SignedDuration, Timestamp};

use crate::duration;

/// The annotation key, valid on pods and nodes.
pub const DO_NOT_DISRUPT: &str = "karpenter.sh/do-not-disrupt";

/// The effect of the annotation on a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DoNotDisrupt {
    /// The value is invalid, so Karpenter ignores it.
    Unreadable,
    /// Active while the annotation is set.
    Always,
    /// Active for a duration from the pod's start time, which is not known yet.
    NotStarted,
    /// Active until this time: the pod's start time plus the duration.
    Until(Timestamp),
    /// The duration has elapsed.
    Expired,
}

impl DoNotDisrupt {
    /// Parses the annotation's value. `started` is the pod's start time.
    pub fn parse(value: &str, started: Option<Timestamp>, now: Timestamp) -> Self {
        if value == "true" {
            return Self::Always;
        }
        let Some(period) = duration::parse(value).filter(SignedDuration::is_positive) else {
            return Self::Unreadable;
        };
        let Some(started) = started else { return Self::NotStarted };
        match started.checked_add(period) {
            Ok(until) if until <= now => Self::Expired,
            Ok(until) => Self::Until(until),
            // The end time overflows the timestamp range.
            Err(_) => Self::Always,
        }
    }

    /// Returns whether the pod currently blocks disruption of its node.
    pub fn is_active(self) -> bool {
        matches!(self, Self::Always | Self::NotStarted | Self::Until(_))
    }
}

#[cfg(test)]
mod tests;
