//! Denial messages for holds that wait for a handover.
//!
//! # Held evictions
//!
//! - `RolloutNotObserved`: The Deployment controller has not observed the latest spec. If this persists, check
//!   kube-controller-manager.
//! - `AwaitingRestart`: Belay's controller is about to restart the Deployment. If the API server rejects the restart,
//!   the message includes the error. Otherwise, if this persists, check for a leader with `kubectl get lease -n
//!   belay-system`.
//! - `ReleaseUnderWay`: The pod belongs to the newest revision, whose rollout must complete first. Run `kubectl rollout
//!   status`.

use jiff::Timestamp;

use super::awaited::Awaited;
use super::situation::{Replacement, Situation, Workload};
use crate::answer::Held;
use crate::view::{DeploymentView, PodView, Strategy};

impl Held {
    /// Builds the denial for a Restart handover. `situation` is not expected to be `Served`.
    pub fn new(
        deployment: &DeploymentView,
        victim: &PodView,
        situation: &Situation<'_>,
        deadline: Timestamp,
        now: Timestamp,
    ) -> Self {
        let name = &deployment.name;
        let (reason, awaited) = match situation {
            Situation::Served { by } => ("ReplacementAvailable", format!("replacement pod {} is available", by.name)),
            Situation::Unobserved => {
                ("RolloutNotObserved", format!("waiting for Deployment {name} to start rolling out its latest spec"))
            }
            Situation::Rolling(replacement) => {
                (replacement.reason(), replacement.describe(deployment.min_ready_seconds))
            }
            Situation::Settling => {
                ("ReleaseUnderWay", format!("waiting for the current rollout of Deployment {name} to complete"))
            }
            Situation::Steady => match deployment.strategy {
                Strategy::Recreate => (
                    "AwaitingRestart",
                    format!("waiting for Belay to restart Deployment {name}; strategy Recreate stops this pod first"),
                ),
                Strategy::RollingUpdate { .. } => {
                    ("AwaitingRestart", format!("waiting for Belay to restart Deployment {name} to replace this pod"))
                }
            },
        };
        let available_at = match situation {
            Situation::Rolling(Replacement::AvailableAt(_, at)) => Some(*at),
            _ => None,
        };
        let is_write_rejected = matches!(situation, Situation::Rolling(Replacement::Refused(_)));
        Self { is_write_rejected, ..Self::with_message(victim, reason, awaited, available_at, deadline, now) }
    }

    /// Builds the denial for a Scale or Detach handover.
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
