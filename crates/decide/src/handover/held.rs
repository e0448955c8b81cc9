//! Denial messages for holds that wait for a handover.
//!
//! # Held evictions
//!
//! - `RolloutNotObserved`: The Deployment controller has not observed the latest spec. If this persists, check
//!   kube-controller-manager.
//! - `AwaitingRestart`: Belay's controller is about to restart the Deployment. If the API server rejects the restart,
//!   the message includes the error. With strategy `Recreate`, the restart waits while a PodDisruptionBudget denies the
//!   eviction. Otherwise, if this persists, check for a leader with `kubectl get lease -n belay-system`.
//! - `ReleaseUnderWay`: The pod belongs to the newest revision, whose rollout must complete first. Run `kubectl rollout
//!   status`.

use jiff::Timestamp;

use super::awaited::Awaited;
use super::situation::{Replacement, Workload};
use crate::answer::Held;
use crate::view::PodView;

impl Held {
    /// Builds the denial for a handover.
    pub fn awaiting(
        workload: &Workload<'_>,
        victim: &PodView,
        awaited: &Awaited<'_>,
        deadline: Timestamp,
        now: Timestamp,
    ) -> Self {
        let is_write_rejected = matches!(
            awaited,
            Awaited::Rolling(Replacement::Refused(_)) | Awaited::SurgePod { replacement: Replacement::Refused(_), .. }
        );
        let (reason, description) = (awaited.reason(), awaited.describe(workload));
        Self {
            is_write_rejected,
            ..Self::with_message(victim, reason, description, awaited.available_at(), deadline, now)
        }
    }
}
