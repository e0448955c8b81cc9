//! Selects the failures of other components that keep a pod Pending, even if it fits.

use belay_core::wording::counted;
use belay_objects::AutoscalerGroup;
use belay_plan_types::{Because, Reason};

use super::{PodResult, Verdict};
use crate::builder::Stalls;
use crate::ids::{PodId, PoolId};
use crate::model::{Cluster, PoolKind};
use crate::scheduler::{Assignment, Scheduler};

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
    let mut add = |reason, pool: Option<PoolId>, message: Option<String>| {
        let node_pool = pool.map(|pool| cluster.pool_name(pool).to_owned());
        found.extend(message.map(|message| Because {
            reason,
            nodes: None,
            example: None,
            node_pool,
            message,
        }));
    };
    add(
        Reason::VolumeNotProvisioned,
        None,
        pod.target
            .and_then(|target| stalls.volumes.get(&target).cloned()),
    );
    let failed_claim = |pool: PoolId| stalls.node_pools.get(cluster.pool_name(pool)).cloned();
    let groups = &cluster.autoscaler.groups;
    match result.placement {
        Some(Assignment::NewNode(index)) => {
            let template = scheduler.new_nodes[index].template;
            let pool = cluster.offers.templates[template as usize].pool;
            let kind = cluster.pools[pool].kind;
            let (autoscaler, failure) = match kind {
                PoolKind::NodePool => ("Karpenter", failed_claim(pool)),
                PoolKind::NodeGroup => (
                    "Cluster Autoscaler",
                    cluster
                        .offers
                        .group_of(template)
                        .and_then(|index| failure(&groups[index])),
                ),
            };
            let outage = stalls.autoscalers.get(&kind).map(|pod| {
                format!(
                    "{autoscaler} has no ready pod, so it adds no nodes. Check the Events and the log of pod {pod}."
                )
            });
            add(Reason::AutoscalerNotReady, Some(pool), outage);
            add(Reason::ScaleUpFailed, Some(pool), failure);
        }
        Some(Assignment::Node(node)) => {
            let pool = cluster.nodes[node]
                .pool
                .filter(|_| !cluster.nodes[node].has_node_object);
            add(
                Reason::ScaleUpFailed,
                pool,
                pool.and(stalls.node_claims.get(cluster.node_name(node)).cloned()),
            );
        }
        // A pool whose launches fail may have no node that shows whether the pod would fit.
        None if result.verdict == Verdict::Unknown
            && !result.undecidable.as_ref().is_none_or(lacks_object) =>
        {
            for group in groups
                .iter()
                .filter(|group| cluster.autoscaler.empty_groups.contains(&group.name))
            {
                add(Reason::ScaleUpFailed, None, failure(group));
            }
            let name = result
                .undecidable
                .as_ref()
                .and_then(|because| because.node_pool.as_deref());
            let pool = cluster
                .pools
                .ids()
                .find(|pool| Some(cluster.pool_name(*pool)) == name);
            add(Reason::ScaleUpFailed, pool, pool.and_then(failed_claim));
        }
        None => {}
    }
    found
}

/// Returns whether the input lacks a claim of the pod, so that it is unknown whether the pod needs a new node.
fn lacks_object(because: &Because) -> bool {
    matches!(
        because.reason,
        Reason::VolumeNotFound | Reason::ClaimNotFound
    )
}

/// Describes what Cluster Autoscaler's status reports about a group that does not grow.
fn failure(group: &AutoscalerGroup) -> Option<String> {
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
    group.is_unhealthy.then(|| {
        format!(
            "Cluster Autoscaler does not grow node group {name}, because too many nodes are not ready. Repair or \
             delete those nodes."
        )
    })
}
