//! Karpenter's `do-not-disrupt` annotation (`pkg/utils/pod/scheduling.go`, `IsDoNotDisruptActive`).

use jiff::{SignedDuration, Timestamp};

use crate::duration;

/// The annotation key, valid on pods and nodes.
pub const DO_NOT_DISRUPT: &str = "karpenter.sh/do-not-disrupt";

/// Karpenter reads a duration since this minor version of 1.x (kubernetes-sigs/karpenter#2874).
pub const MIN_KARPENTER_MINOR: u16 = 12;

/// For how long the annotation protects a pod, from the pod's start time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtectionPeriod {
    /// The value is `true`.
    Unlimited,
    /// The value is a positive duration.
    Limited(SignedDuration),
}

impl ProtectionPeriod {
    /// Parses the annotation's value. Returns `None` if Karpenter ignores it.
    pub fn parse(value: &str) -> Option<Self> {
        if value == "true" {
            return Some(Self::Unlimited);
        }
        duration::parse(value)
            .filter(SignedDuration::is_positive)
            .map(Self::Limited)
    }
}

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
    /// Parses the annotation's value, as of `now`. `started` is the pod's start time.
    pub fn parse(value: &str, started: Option<Timestamp>, now: Timestamp) -> Self {
        Self::new(value, started).at(now)
    }

    /// Parses the annotation's value. [`Self::at`] checks whether a duration has elapsed.
    pub(crate) fn new(value: &str, started: Option<Timestamp>) -> Self {
        let period = match ProtectionPeriod::parse(value) {
            None => return Self::Unreadable,
            Some(ProtectionPeriod::Unlimited) => return Self::Always,
            Some(ProtectionPeriod::Limited(period)) => period,
        };
        let Some(started) = started else {
            return Self::NotStarted;
        };

        // The end time can overflow the timestamp range.
        started
            .checked_add(period)
            .map_or(Self::Always, Self::Until)
    }

    /// Returns the effect at `now`.
    #[must_use]
    pub fn at(self, now: Timestamp) -> Self {
        if self.until().is_some_and(|until| until <= now) {
            Self::Expired
        } else {
            self
        }
    }

    /// Returns when the duration elapses, if that is known.
    pub fn until(self) -> Option<Timestamp> {
        if let Self::Until(until) = self {
            Some(until)
        } else {
            None
        }
    }

    /// Returns whether the pod currently blocks disruption of its node.
    pub fn is_active(self) -> bool {
        matches!(self, Self::Always | Self::NotStarted | Self::Until(_))
    }
}

#[cfg(test)]
mod tests;
