//! Chooses the method of `handover: Auto` from the workload's spec.
//!
//! [`crate::handover::method`] can change the choice during a hold.

use super::settings::{AutoReason, Settings};
use super::support::supported;
use crate::view::hold::Mode;
use crate::view::{AutoscalerView, DeploymentView, WorkloadKind};

/// Returns the method that suits the workload's replica count.
pub fn default_mode(workload: &DeploymentView) -> Mode {
    // A surge record remains briefly after the replica count is restored, and only Scale can finish that surge.
    let needs_scale = workload.replicas > 1 || workload.surge.is_some() || workload.kind == WorkloadKind::Rollout;
    if needs_scale { Mode::Scale } else { Mode::Restart }
}

/// Sets the method. It remains the [`default_mode`] if no other method can work either.
pub(super) fn choose(deployment: &DeploymentView, autoscaler: Option<&AutoscalerView>, settings: Settings) -> Settings {
    let usual = Settings { mode: default_mode(deployment), ..settings };
    let is_surged = deployment.surge.is_some() || autoscaler.is_some_and(|autoscaler| autoscaler.surge.is_some());
    let (reason, alternatives): (_, &[Mode]) =
        match (supported(deployment, &usual, autoscaler, None), deployment.manager) {
            (Err(why), _) if !is_surged || why.ends_holds() => {
                (AutoReason::Unsupported(why), &[Mode::Detach, Mode::Scale])
            }
            (Ok(()), Some(manager)) if !is_surged => (AutoReason::Managed(manager), &[Mode::Detach]),
            _ => return usual,
        };
    let mut candidates =
        alternatives.iter().map(|mode| Settings { mode: *mode, auto_reason: Some(reason), ..usual.clone() });
    candidates.find(|candidate| supported(deployment, candidate, autoscaler, None).is_ok()).unwrap_or(usual)
}
