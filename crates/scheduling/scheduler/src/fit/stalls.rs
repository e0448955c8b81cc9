//! Selects the failures of other components that keep a pod Pending, even if it fits.
//!
//! Karpenter's capacity errors are not visible, because Karpenter deletes the NodeClaim immediately.

use belay_messages::wording::counted;
use belay_messages::{Because, Reason};
use belay_objects::AutoscalerGroup;

use super::{PodResult, Verdict};
use crate::builder::Stalls;
use crate::ids::{NodeId, PodId, PoolId};
use crate::model::{Cluster, PoolKind};
use crate::scheduler::{Assignment, Scheduler};

/// Returns the failures that affect a pod: first that of its volume, then those of the autoscalers.
pub(super) fn of_pod(
    cluster: &Cluster,
    scheduler: &Scheduler<'_>,
    stalls: &Stalls,
    pod: PodId,
    result: &PodResult,
) -> Vec<Because> {
    let pod = &cluster.pods[pod];
    if pod.node.is_some() || result.verdict == Verdict::Rejected {
        return Vec::new();
    }

    let mut found = Vec::new();
    if let Some(target) = pod.target
        && let Some(message) = stalls.volumes.get(&target)
    {
        found.push(stall(Reason::VolumeNotProvisioned, None, message.clone()));
    }

    match result.placement {
        Some(Assignment::NewNode(index)) => {
            let template = scheduler.new_nodes[index].template;
            found.extend(of_new_node(cluster, stalls, template));
            if !pod.claim_names.is_empty() {
                found.extend(of_devices(cluster, stalls, template));
            }
        }
        Some(Assignment::Node(node)) => found.extend(of_node_claim(cluster, stalls, node)),
        None => found.extend(of_undecided_pod(cluster, stalls, result)),
    }
    found
}

/// Returns the known failures that can prevent the autoscaler from launching a node from this template.
fn of_new_node(cluster: &Cluster, stalls: &Stalls, template: u32) -> Vec<Because> {
    let pool = cluster.offers.templates[template as usize].pool;
    let pool_name = Some(cluster.pool_name(pool));
    let kind = cluster.pools[pool].kind;
    let mut found = Vec::new();

    if let Some(pod) = stalls.autoscalers.get(&kind) {
        let autoscaler = match kind {
            PoolKind::NodePool => "Karpenter",
            PoolKind::NodeGroup => "Cluster Autoscaler",
        };
        let message = format!(
            "{autoscaler} has no ready pod, so it adds no nodes. Check the Events and the log of pod {pod}."
        );
        found.push(stall(Reason::AutoscalerNotReady, pool_name, message));
    }

    if kind == PoolKind::NodePool {
        found.extend(of_node_pool(cluster, stalls, pool));
    } else if let Some(group) = cluster.offers.group_of(template)
        && let Some(message) = group_failure(&cluster.autoscaler.groups[group])
    {
        found.push(stall(Reason::ScaleUpFailed, pool_name, message));
    }

    found
}

/// Returns why the autoscaler may launch no node from this template for a pod with a ResourceClaim.
fn of_devices(cluster: &Cluster, stalls: &Stalls, template: u32) -> Option<Because> {
    let pool = cluster.offers.templates[template as usize].pool;
    let name = cluster.pool_name(pool);
    let has_node = cluster
        .nodes
        .iter()
        .any(|node| node.pool == Some(pool) && !node.is_saved);

    let message = match cluster.pools[pool].kind {
        // Source: Karpenter, `pkg/operator/options/options.go`.
        PoolKind::NodePool if !stalls.karpenter_reads_claims => {
            "By default, Karpenter launches no node for a pod with a ResourceClaim, and the input does not show \
             another setting. Set IGNORE_DRA_REQUESTS=false in Karpenter, or add the node yourself."
                .to_owned()
        }
        // Source: kubernetes/autoscaler, `cluster-autoscaler/docs/dra_support.md`.
        PoolKind::NodeGroup if !has_node => format!(
            "Cluster Autoscaler may not grow the empty node group {name} for a ResourceClaim, because most cloud \
             providers do not describe its devices. Set the group's minimum size to 1."
        ),
        PoolKind::NodePool | PoolKind::NodeGroup => return None,
    };
    Some(stall(Reason::ScaleUpFailed, Some(name), message))
}

/// Returns why a NodePool gets no node.
fn of_node_pool(cluster: &Cluster, stalls: &Stalls, pool: PoolId) -> Option<Because> {
    let name = cluster.pool_name(pool);
    let message = stalls.node_pools.get(name)?;
    Some(stall(Reason::ScaleUpFailed, Some(name), message.clone()))
}

/// Returns why a node that is only a NodeClaim has no Node object.
fn of_node_claim(cluster: &Cluster, stalls: &Stalls, node_id: NodeId) -> Option<Because> {
    let node = &cluster.nodes[node_id];
    if node.has_node_object {
        return None;
    }

    let pool = cluster.pool_name(node.pool?);
    let message = stalls.node_claims.get(cluster.node_name(node_id))?;
    Some(stall(Reason::ScaleUpFailed, Some(pool), message.clone()))
}

/// For a pod with an unknown verdict, returns the failures of the empty node groups and of the NodePool that makes the
/// verdict unknown. A pool whose launches fail may have no node that shows whether the pod would fit. Returns nothing
/// if the cause is a missing claim or an uncertain manifest.
fn of_undecided_pod(cluster: &Cluster, stalls: &Stalls, result: &PodResult) -> Vec<Because> {
    let Some(undecidable) = &result.undecidable else {
        return Vec::new();
    };
    if result.verdict != Verdict::Unknown || lacks_object(undecidable) {
        return Vec::new();
    }

    let autoscaler = &cluster.autoscaler;
    let mut found: Vec<Because> = autoscaler
        .groups
        .iter()
        .filter(|group| autoscaler.empty_groups.contains(&group.name))
        .filter_map(group_failure)
        .map(|message| stall(Reason::ScaleUpFailed, None, message))
        .collect();

    if let Some(name) = &undecidable.node_pool
        && let Some(pool) = cluster
            .pools
            .position(|pool| cluster.text(pool.name) == name)
    {
        found.extend(of_node_pool(cluster, stalls, pool));
    }
    found
}

fn stall(reason: Reason, pool: Option<&str>, message: String) -> Because {
    Because {
        reason,
        nodes: None,
        example: None,
        node_pool: pool.map(str::to_owned),
        message,
    }
}

/// Returns whether the input lacks a claim of the pod, so that it is unknown whether the pod needs a new node.
fn lacks_object(because: &Because) -> bool {
    matches!(
        because.reason,
        Reason::VolumeNotFound | Reason::ClaimNotFound
    )
}

/// Describes a problem that can prevent a group from growing, if Cluster Autoscaler's status reports one.
fn group_failure(group: &AutoscalerGroup) -> Option<String> {
    let name = &group.name;

    if let Some(error) = &group.backoff {
        let error = if error.is_empty() {
            String::new()
        } else {
            format!(" ({error})")
        };
        return Some(format!(
            "Cluster Autoscaler is in backoff for node group {name}, because a scale-up failed{error}. Check the \
             group's quota, capacity and launch errors at the cloud provider."
        ));
    }

    if group.long_unregistered > 0 {
        return Some(format!(
            "Cluster Autoscaler launched {} in node group {name} that did not join the cluster. Check their boot \
             logs, network and permissions.",
            counted(group.long_unregistered, "instance")
        ));
    }

    if group.is_unhealthy {
        return Some(format!(
            "Cluster Autoscaler does not grow node group {name}, because too many nodes are not ready. Repair or \
             delete those nodes."
        ));
    }

    None
}
