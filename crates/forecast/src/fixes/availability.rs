//! The fixes for workloads that have too few ready pods.

use belay_core::labels::{HOSTNAME, REVISION_HASH, ROLLOUT_HASH_LABEL, TEMPLATE_HASH_LABEL, ZONE};
use belay_core::managers::ManagerKind;
use belay_objects::IntOrText;
use belay_simulate::drain::Obstacle;

use super::budgets::{one_unavailable, patch};
use super::replicas::{
    CHECK_SECOND_REPLICA, has_manager, has_volumes, lacks_second_replica, opt_in, risk_of_second_replica,
    scalable_resource, second_replica,
};
use super::{comment, safe};
use crate::facts::WorkloadKind;
use crate::inventory::Inventory;
use crate::query::OutageScope;

/// Gives a replacement pod a node.
pub(crate) fn no_node(obstacle: Obstacle, is_outage: bool) -> String {
    let change = match obstacle {
        Obstacle::NodeConstraints => {
            "# No other node matches the pod's nodeSelector, node affinity and tolerations.\n\
             # Label or add a node that matches them, or relax them."
        }
        Obstacle::Volume => {
            "# No other suitable node can attach the pod's volume.\n\
             # Add a node that can attach it, or move the data to storage that other nodes can attach."
        }
        Obstacle::Capacity | Obstacle::Topology if is_outage => {
            "# Add spare capacity on other nodes, or relax the pod's scheduling constraints."
        }
        Obstacle::Capacity | Obstacle::Topology => {
            "# Add a node that the pod can run on, or relax its scheduling constraints."
        }
    };
    let hint = if is_outage {
        "# If an autoscaler adds nodes, forecast with --scale-up."
    } else {
        "# To forecast with new nodes, use --surge 1 or --scale-up."
    };
    format!("{change}\n{hint}")
}

/// Keeps enough pods of the workload ready. `obstacle` is set if a replacement found no other node.
pub(crate) fn downtime(
    inventory: &Inventory<'_>,
    index: usize,
    obstacle: Option<Obstacle>,
    outage: Option<OutageScope>,
) -> String {
    let workload = &inventory.workloads[index];
    if has_manager(workload, ManagerKind::Platform) && obstacle.is_none() {
        return "# If it has no setting for more replicas, it is down while its pod restarts.".to_owned();
    }
    let claim = workload.exclusive_claim.as_deref().filter(|_| scalable_resource(&workload.kind).is_some());
    // A StatefulSet's new replica gets a new volume, which can be on another node or in another zone.
    let gets_new_volume =
        claim.is_none() && workload.is_stateful_set() && (outage.is_some() || lacks_second_replica(workload));
    let obstacle = obstacle.filter(|obstacle| *obstacle != Obstacle::Volume || !gets_new_volume);
    // Without a node for the replacement, more replicas remain Pending, and a budget or a handover blocks the drain.
    let placement = obstacle.map(|obstacle| no_node(obstacle, outage.is_some()));
    match (placement, claim.map(exclusive_claim), outage) {
        (Some(placement), Some(storage), _) => format!("{placement}\n{storage}"),
        (Some(fix), None, _) | (None, Some(fix), _) => fix,
        (None, None, Some(OutageScope::Node)) => outage_downtime(inventory, index, HOSTNAME),
        (None, None, Some(OutageScope::Zone)) => outage_downtime(inventory, index, ZONE),
        (None, None, None) => drain_downtime(inventory, index),
    }
}

fn exclusive_claim(name: &str) -> String {
    comment(&format!(
        "PersistentVolumeClaim {name} is ReadWriteOnce or ReadWriteOncePod, so a second replica on another node cannot \
         attach the volume. Accept the downtime, or run two replicas with a ReadWriteMany volume or as a StatefulSet \
         with volumeClaimTemplates."
    ))
}

/// Returns the advice for a single replica that cannot simply be doubled.
fn singleton_advice(inventory: &Inventory<'_>, index: usize) -> Option<String> {
    let risk =
        risk_of_second_replica(inventory, index).filter(|_| lacks_second_replica(&inventory.workloads[index]))?;
    Some(comment(&format!("Accept the downtime, or use the application's high-availability mode. {risk}")))
}

fn drain_downtime(inventory: &Inventory<'_>, index: usize) -> String {
    if let Some(fix) = opt_in(inventory, index).or_else(|| singleton_advice(inventory, index)) {
        return fix;
    }
    let workload = &inventory.workloads[index];
    let scale = second_replica(inventory, index);
    if lacks_second_replica(workload) && scale.is_none() {
        return comment(
            "Accept the restart, or run two replicas with a PodDisruptionBudget if the application supports that.",
        );
    }
    let pods = inventory.desired_pods(index).max(2);
    let budget = inventory.members(index).iter().find_map(|pod| inventory.model.budgets_of(*pod).first()).copied();
    let limit = match (budget, scalable_resource(&workload.kind)) {
        (Some(budget), _) => {
            let spec = &inventory.budget(budget).object.spec;
            let unavailable =
                spec.max_unavailable.as_ref().and_then(IntOrText::parse).map(|count| count.round_up(pods));
            let available = spec.min_available.as_ref().and_then(IntOrText::parse).map(|count| count.round_up(pods));
            let is_tight =
                unavailable.is_some_and(|count| count <= 1) || available.is_some_and(|count| count + 1 >= pods);
            (!is_tight).then(|| patch(inventory, budget, &[one_unavailable(inventory, budget, pods)]))
        }
        (None, Some(resource)) if workload.manager.is_none() && !workload.is_inferred && !inventory.has_manifests() => {
            let (kubectl, namespace, name) = (&inventory.kubectl, safe(&workload.namespace), safe(&workload.name));
            Some(format!(
                "{kubectl} -n {namespace} create pdb {name} --max-unavailable=1 --selector=\"$({kubectl} -n {namespace} \
                 get {resource} {name} --subresource=scale -o jsonpath='{{.status.selector}}')\""
            ))
        }
        (None, _) => Some(comment("Add a PodDisruptionBudget with maxUnavailable: 1.")),
    };
    let lines: Vec<String> = scale.into_iter().chain(limit).collect();
    if lines.is_empty() {
        return comment(
            "The budget is strict enough, but the eviction client bypasses it. Fix what blocks or skips the evictions.",
        );
    }
    lines.join("\n")
}

/// Keeps enough pods of the workload ready if a node or zone is lost.
fn outage_downtime(inventory: &Inventory<'_>, index: usize, topology_key: &str) -> String {
    if let Some(advice) = singleton_advice(inventory, index) {
        return advice;
    }
    let workload = &inventory.workloads[index];
    // The revision label selects the workload's pods, so the fix does not need their other labels.
    let revision_label = match workload.kind {
        WorkloadKind::Deployment => TEMPLATE_HASH_LABEL,
        WorkloadKind::Rollout => ROLLOUT_HASH_LABEL,
        WorkloadKind::StatefulSet { .. } if has_volumes(inventory, index) => {
            return comment(&format!(
                "Spread the members by {topology_key}. A spread constraint does not move their volumes, so first \
                 recreate one member at a time with a new volume in another place."
            ));
        }
        WorkloadKind::StatefulSet { .. } => REVISION_HASH,
        _ => return comment(&format!("Run at least two replicas, and spread them by {topology_key}.")),
    };
    if inventory.members(index).iter().any(|pod| inventory.model.has_required_spread(*pod, topology_key)) {
        return comment(
            "The pods are already spread. Add replicas or failure domains, or let the budget allow the loss of one domain.",
        );
    }
    let mut lines = vec!["# Merge into the spec of the workload:".to_owned()];
    if lacks_second_replica(workload) {
        lines.push(format!("{CHECK_SECOND_REPLICA}\nreplicas: 2"));
    }
    lines.extend([
        "template: {spec: {topologySpreadConstraints: [{".to_owned(),
        format!("  topologyKey: {topology_key}, maxSkew: 1, whenUnsatisfiable: DoNotSchedule,"),
        "  nodeTaintsPolicy: Honor, labelSelector: {},".to_owned(),
        format!("  matchLabelKeys: [{revision_label}]}}]}}}}"),
    ]);
    lines.join("\n")
}
