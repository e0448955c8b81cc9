//! Chooses the method of `handover: Auto` from the workload's spec.
//!
//! [`crate::handover::method`] confirms the choice with a dry run, and keeps it during a hold.

use super::settings::{AutoReason, Settings};
use super::support::supported;
use crate::view::hold::Mode;
use crate::view::{AutoscalerView, DeploymentView, WorkloadKind};

/// Returns the method that suits the workload's replica count, which `Auto` uses if it cannot detach a pod.
pub fn default_mode(workload: &DeploymentView) -> Mode {
    // A surge record remains briefly after the replica count is restored, and only Scale can finish that surge.
    let needs_scale =
        workload.replicas > 1 || workload.surge.is_some() || workload.kind == WorkloadKind::Rollout;
    if needs_scale {
        Mode::Scale
    } else {
        Mode::Restart
    }
}

/// Sets the method: Detach if it can work, because it does not write to the workload. Otherwise the [`default_mode`],
/// or Scale if only that can work. During a surge, the default mode remains unless it is disabled.
pub(super) fn choose(
    deployment: &DeploymentView,
    autoscaler: Option<&AutoscalerView>,
    settings: Settings,
) -> Settings {
    let usual = Settings {
        mode: default_mode(deployment),
        ..settings
    };
    let check = |settings: &Settings| supported(deployment, settings, autoscaler, None);

    let is_surged = deployment.surge.is_some()
        || autoscaler.is_some_and(|autoscaler| autoscaler.surge.is_some());
    let (reason, alternatives): (_, &[Mode]) = match check(&usual) {
        Err(why) if !is_surged || why.ends_holds() => {
            (AutoReason::Unsupported(why), &[Mode::Detach, Mode::Scale])
        }
        Ok(()) if !is_surged => (AutoReason::Preferred, &[Mode::Detach]),
        _ => return usual,
    };

    alternatives
        .iter()
        .map(|mode| Settings {
            mode: *mode,
            auto_reason: Some(reason),
            ..usual.clone()
        })
        .find(|candidate| check(candidate).is_ok())
        .unwrap_or(usual)
}
