//! Reports what the target does with each node.

use std::collections::BTreeMap;

use belay_messages::Reason;
use belay_plan::{AutoscalerVerdict, HourlyPrice, NodeVerdict, PlanVerdict};
use belay_scheduler::ids::NodeId;
use belay_scheduler::model::{Cluster, Resource};

use super::NodeResults;
use crate::candidate::{is_worker, movable_pods};

/// Returns the verdict for each node that has a Node object, sorted by name.
pub(super) fn of_nodes(
    cluster: &Cluster,
    results: &NodeResults,
    mut autoscaler_verdicts: BTreeMap<NodeId, AutoscalerVerdict>,
) -> Vec<NodeVerdict> {
    let mut verdicts = Vec::new();
    for (id, node) in cluster.nodes.iter_enumerated() {
        if node.has_node_object {
            let autoscaler = autoscaler_verdicts.remove(&id);
            verdicts.push(of_node(cluster, results, id, autoscaler));
        }
    }

    verdicts.sort_by(|one, other| one.name.cmp(&other.name));
    verdicts
}

fn of_node(
    cluster: &Cluster,
    results: &NodeResults,
    id: NodeId,
    autoscaler: Option<AutoscalerVerdict>,
) -> NodeVerdict {
    let node = &cluster.nodes[id];
    let name = cluster.text(node.name);

    let (verdict, reason, message) = if let Some(why) = node.ignored_because {
        (PlanVerdict::Ignored, None, Some(why.to_owned()))
    } else if results.removed.binary_search(&id).is_ok() {
        let wait = results.waits.get(&id).map(|wait| wait.message.clone());
        (PlanVerdict::Remove, None, wait)
    } else if let Some(blocker) = results.kept.get(name) {
        let message = blocker.message.clone();
        (PlanVerdict::Keep, Some(blocker.reason), Some(message))
    } else {
        let message = "the node's pool was not selected".to_owned();
        (PlanVerdict::Keep, Some(Reason::NotSearched), Some(message))
    };

    let (price, price_source) = if is_worker(node) {
        (node.price, node.price_source)
    } else {
        (None, None)
    };

    NodeVerdict {
        name: name.to_owned(),
        node_pool: node.pool.map(|pool| cluster.pool_name(pool).to_owned()),
        price_per_hour: price.map(HourlyPrice::new),
        price_source,
        verdict,
        reason,
        message,
        autoscaler,
        is_underused: is_underused(cluster, id),
    }
}

/// Returns whether the pods that could move request less than half of the node's CPU and memory.
fn is_underused(cluster: &Cluster, node: NodeId) -> bool {
    Resource::CPU_AND_MEMORY.into_iter().all(|resource| {
        let allocatable = cluster.allocatables[node][usize::from(resource.0)];
        movable_requests(cluster, node, resource) < allocatable / 2
    })
}

fn movable_requests(cluster: &Cluster, node: NodeId, wanted: Resource) -> i64 {
    movable_pods(cluster, &cluster.nodes[node])
        .flat_map(|pod| &cluster.shape(&cluster.pods[pod]).requests)
        .filter(|(resource, _)| *resource == wanted)
        .map(|(_, amount)| *amount)
        .fold(0, i64::saturating_add)
}
