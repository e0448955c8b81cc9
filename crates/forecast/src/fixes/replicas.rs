//! Decides whether a workload can get another pod, from a handover or as a second replica.
//!
//! Neither helps if the pods would share a single-node claim, or if no other node matches the pod, can attach its
//! volume or has capacity. The fix then addresses that obstacle.

use belay_core::managers::ManagerKind;
use belay_decide::policy::HANDOVER_ANNOTATION;

use super::safe;
use crate::facts::{OPT_IN, Storage, Workload, WorkloadKind};
use crate::inventory::Inventory;
use crate::report::BelayState;

pub(super) const CHECK_SECOND_REPLICA: &str = "# Check first that the application supports a second replica.";

/// Returns kubectl's name for a kind that is known to have a scale subresource.
pub(super) fn scalable_resource(kind: &WorkloadKind) -> Option<&'static str> {
    match kind {
        WorkloadKind::Deployment => Some("deployment"),
        WorkloadKind::Rollout => Some("rollouts.argoproj.io"),
        WorkloadKind::StatefulSet { .. } => Some("statefulset"),
        WorkloadKind::ReplicaSet => Some("replicaset"),
        WorkloadKind::ReplicationController => Some("replicationcontroller"),
        _ => None,
    }
}

pub(super) fn has_manager(workload: &Workload, kind: ManagerKind) -> bool {
    workload.manager.as_ref().is_some_and(|manager| manager.kind == kind)
}

pub(super) fn lacks_second_replica(workload: &Workload) -> bool {
    workload.replicas.is_some_and(|replicas| replicas < 2)
}

pub(super) fn has_volumes(inventory: &Inventory<'_>, index: usize) -> bool {
    inventory.members(index).iter().any(|pod| inventory.pod(*pod).storage != Storage::None)
}

/// Returns the opt-in, if Belay can hand over every pod of the workload. Helm and GitOps tools keep an annotation that
/// their manifest does not have, but an operator may not.
pub(super) fn opt_in(inventory: &Inventory<'_>, index: usize) -> Option<String> {
    let workload = &inventory.workloads[index];
    // The author of a manifest can usually not install Belay.
    if inventory.has_manifests() && inventory.belay == BelayState::NotInstalled {
        return None;
    }
    let is_ours = workload.manager.is_none() || has_manager(workload, ManagerKind::Deployer);
    if !workload.can_opt_in || !is_ours || !inventory.members(index).iter().all(|pod| inventory.becomes_ready(*pod)) {
        return None;
    }
    let resource = scalable_resource(&workload.kind)?;
    let (kubectl, namespace, name) = (&inventory.kubectl, safe(&workload.namespace), safe(&workload.name));
    let command = if inventory.has_manifests() {
        format!(
            "# Add to the manifest of {resource} {name}:\nmetadata: {{annotations: {{{HANDOVER_ANNOTATION}: {OPT_IN}}}}}"
        )
    } else {
        format!("{kubectl} annotate {resource} {name} -n {namespace} {HANDOVER_ANNOTATION}={OPT_IN} --overwrite")
    };
    Some(match inventory.belay {
        BelayState::NotInstalled => format!("# Install Belay first\n{command}"),
        BelayState::Installed | BelayState::Assumed => command,
    })
}

/// Returns why a second replica can harm the application, if the input shows a reason.
pub(super) fn risk_of_second_replica(inventory: &Inventory<'_>, index: usize) -> Option<&'static str> {
    let workload = &inventory.workloads[index];
    if workload.is_recreated {
        Some("The strategy Recreate indicates that two pods must not run together.")
    } else if workload.is_stateful_set() && has_volumes(inventory, index) {
        Some(
            "A second replica starts with an empty volume, so the application must be configured to replicate its data.",
        )
    } else {
        None
    }
}

/// Returns the command that adds a second replica, if nothing in the input argues against it.
pub(super) fn second_replica(inventory: &Inventory<'_>, index: usize) -> Option<String> {
    let workload = &inventory.workloads[index];
    let is_safe = workload.manager.is_none()
        && workload.min_replicas.is_none()
        && !workload.is_inferred
        && workload.exclusive_claim.is_none()
        && risk_of_second_replica(inventory, index).is_none();
    let resource = scalable_resource(&workload.kind).filter(|_| is_safe && lacks_second_replica(workload))?;
    let (kubectl, namespace, name) = (&inventory.kubectl, safe(&workload.namespace), safe(&workload.name));
    if inventory.has_manifests() {
        return Some(format!("{CHECK_SECOND_REPLICA}\n# Set in the spec of {resource} {name}:\nreplicas: 2"));
    }
    Some(format!("{CHECK_SECOND_REPLICA}\n{kubectl} -n {namespace} scale {resource} {name} --replicas=2"))
}
