//! Checks whether a handover method can work for a workload.

use super::allows_detach;
use super::settings::{Consent, OnBlocked, Settings};
use super::unsupported::Unsupported;
use crate::view::hold::Mode;
use crate::view::{AutoscalerView, DeploymentView, Spread, Strategy, WorkloadKind};

/// Checks whether a Deployment can be handed over in the configured mode. The check uses the current state, because
/// replicas, pause, strategy and autoscaler can change after a policy is created. `exclusive_claim` is a
/// PersistentVolumeClaim of its pods that only one node can mount.
pub fn supported(
    deployment: &DeploymentView,
    settings: &Settings,
    autoscaler: Option<&AutoscalerView>,
    exclusive_claim: Option<&str>,
) -> Result<(), Unsupported> {
    if deployment.replicas == 0 {
        return Err(Unsupported::ZeroReplicas);
    }
    match settings.consent {
        Consent::Default => check_unassisted_detach(deployment)?,
        Consent::Group if settings.is_auto => check_extra_pod(deployment)?,
        Consent::Group | Consent::Owner => {}
    }
    check_method_allowed(deployment, settings)?;

    // With Recreate, the old pod terminates first, and the hold only ensures that two copies never run.
    let runs_alongside = deployment.strategy != Strategy::Recreate;
    if runs_alongside {
        check_other_node_possible(deployment, settings, exclusive_claim)?;
        if settings.consent != Consent::Owner {
            check_second_copy(deployment)?;
        }
    }

    match settings.mode {
        Mode::Detach if runs_alongside => Ok(()),
        Mode::Detach => Err(Unsupported::Recreate),
        _ if deployment.has_failed_rollout => Err(Unsupported::RolloutFailed),
        Mode::Restart => supports_restart(deployment, autoscaler),
        Mode::Scale => supports_scale(deployment, autoscaler),
    }
}

/// Checks the conditions under which `belay drain` and the default policy detach a pod. Neither relies on a change to the
/// replacement pod.
pub fn check_unassisted_detach(deployment: &DeploymentView) -> Result<(), Unsupported> {
    check_extra_pod(deployment)?;
    if deployment.template.spread == Some(Spread::Required) && deployment.replicas > 1 {
        return Err(Unsupported::RequiredSpread);
    }
    Ok(())
}

/// Checks that the workload's rollouts run an additional pod, or that its annotation allows one.
pub fn check_extra_pod(deployment: &DeploymentView) -> Result<(), Unsupported> {
    match deployment.strategy {
        Strategy::RollingUpdate { max_surge, .. }
            if !max_surge.is_zero() || allows_detach(deployment.handover.as_deref()) =>
        {
            Ok(())
        }
        _ => Err(Unsupported::NoSurge),
    }
}

/// Checks that a second copy of a pod cannot damage the workload's data. Otherwise only its owner can allow one.
pub fn check_second_copy(deployment: &DeploymentView) -> Result<(), Unsupported> {
    let template = deployment.template;
    if template.is_data_store {
        return Err(Unsupported::DataStore);
    }
    // Several replicas already share their volumes.
    if template.has_writable_volume && deployment.replicas == 1 {
        return Err(Unsupported::WritableVolume);
    }
    Ok(())
}

/// Checks that the method is enabled, and that the workload's kind can use it.
fn check_method_allowed(
    deployment: &DeploymentView,
    settings: &Settings,
) -> Result<(), Unsupported> {
    let is_rollout = deployment.kind == WorkloadKind::Rollout;
    let is_disabled = settings.disabled.contains(&settings.mode);
    match settings.mode {
        Mode::Restart | Mode::Detach if is_rollout => Err(Unsupported::RolloutNeedsScale),
        Mode::Restart if is_disabled => Err(Unsupported::RestartDisabled),
        Mode::Scale if is_disabled => Err(Unsupported::ScaleDisabled),
        Mode::Detach if is_disabled => Err(Unsupported::DetachDisabled),
        Mode::Scale if is_rollout && deployment.paused => Err(Unsupported::RolloutInProgress),
        _ => Ok(()),
    }
}

/// Checks that a replacement pod can run on another node while the old pod is running.
fn check_other_node_possible(
    deployment: &DeploymentView,
    settings: &Settings,
    exclusive_claim: Option<&str>,
) -> Result<(), Unsupported> {
    if exclusive_claim.is_some() {
        return Err(Unsupported::ReadWriteOnceVolume);
    }
    if deployment.template.is_pinned_to_node {
        return Err(Unsupported::PinnedToNode);
    }

    // The scheduler ignores such an affinity only if no pod matches it (`interpodaffinity/filtering.go`). Belay does
    // not see whether other workloads have matching pods, so a policy can ask for the attempt.
    if deployment.template.has_self_affinity && settings.on_blocked != OnBlocked::Wait {
        return Err(Unsupported::SelfAffinity);
    }
    Ok(())
}

fn supports_scale(
    deployment: &DeploymentView,
    autoscaler: Option<&AutoscalerView>,
) -> Result<(), Unsupported> {
    if deployment.strategy == Strategy::Recreate {
        return Err(Unsupported::Recreate);
    }

    let Some(autoscaler) = autoscaler else {
        return Ok(());
    };
    if autoscaler.paused {
        return Err(Unsupported::AutoscalerPaused);
    }

    // The surge pods themselves can bring the replica count to the maximum. That can last until the last held pod is
    // deleted, because the replica count drops only after the autoscaler's minimum is lowered.
    let is_surged = autoscaler
        .surge
        .as_ref()
        .is_some_and(|record| record.workload == deployment.uid);
    if !is_surged && deployment.replicas >= autoscaler.maximum {
        return Err(Unsupported::AutoscalerAtMaximum(autoscaler.maximum));
    }
    Ok(())
}

fn supports_restart(
    deployment: &DeploymentView,
    autoscaler: Option<&AutoscalerView>,
) -> Result<(), Unsupported> {
    // If the mode changed during a surge, ignore the surge replicas, which are about to be removed.
    let surges = [
        deployment.surge.as_ref(),
        autoscaler.and_then(|autoscaler| autoscaler.surge.as_ref()),
    ];
    let active_surge = surges.into_iter().flatten().find(|surge| {
        surge.is_raised()
            && surge.workload == deployment.uid
            && surge.raised() == deployment.replicas
    });
    let replicas = active_surge.map_or(deployment.replicas, |surge| surge.base);

    if replicas > 1 {
        return Err(Unsupported::MoreThanOneReplica(replicas));
    }
    if deployment.paused {
        return Err(Unsupported::Paused);
    }
    let max_unavailable = deployment.strategy.max_unavailable_pods(replicas);
    if max_unavailable.is_some_and(|pods| pods > 0) {
        return Err(Unsupported::LossyStrategy);
    }
    Ok(())
}
