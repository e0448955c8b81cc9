//! When a pod leaves its node, and how long that takes.

use jiff::{SignedDuration, Timestamp};

use crate::client_order::Group;
use crate::time::later;

/// The shutdown of a pod. The cache has one for every pod, so it stores seconds instead of times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shutdown {
    pub group: Group,
    /// Karpenter does not evict the pod, because it is a mirror pod or tolerates the taint.
    pub is_skipped_by_karpenter: bool,
    /// The API server has allowed the pod's eviction (condition `DisruptionTarget`).
    pub is_evicted: bool,
    /// Belay added a `preStop` sleep when the pod was created.
    pub has_added_sleep: bool,
    /// `spec.terminationGracePeriodSeconds`, without that sleep.
    pub grace_seconds: u32,
    /// `metadata.deletionTimestamp`, the end of the grace period, in Unix seconds. 0 unless the pod is terminating.
    pub deletion_second: u32,
    /// When Belay set the `Ready` condition to False, in Unix seconds. 0 unless the pod has that condition.
    pub made_unready_second: u32,
}

impl Shutdown {
    /// Returns when a grace period that starts at `start` ends.
    pub fn end_after(self, start: Timestamp) -> Timestamp {
        later(start, SignedDuration::from_secs(self.grace_seconds.into()))
    }

    /// Returns since when the pod's `Ready` condition is the one with which Belay removes it from its Services.
    pub fn made_unready_at(self) -> Option<Timestamp> {
        if self.made_unready_second == 0 {
            return None;
        }
        Timestamp::from_second(self.made_unready_second.into()).ok()
    }

    /// Returns when a pod started to terminate, if its deletion specified no other grace period.
    pub fn started_at(self) -> Timestamp {
        later(
            self.deadline(),
            -SignedDuration::from_secs(self.grace_seconds.into()),
        )
    }

    /// Returns the end of a terminating pod's grace period.
    pub fn deadline(self) -> Timestamp {
        Timestamp::from_second(self.deletion_second.into()).unwrap_or_default()
    }
}
