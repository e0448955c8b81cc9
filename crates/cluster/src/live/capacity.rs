//! Live reads that show whether an unschedulable replacement can expect a node.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use belay_core::taints::{
    self, CLOUD_UNINITIALIZED, NETWORK_UNAVAILABLE, NOT_READY, UNREACHABLE, UNSCHEDULABLE,
};
use belay_decide::handover::plan::OutlookQuery;
use belay_objects::{HandoverSpec, Node, NodeConstraint, Taint};
use jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client};

use super::commands::read;
use super::handover::unless_forbidden;
use super::pinned::PodPlacement;
use crate::apply::{ApplyError, with_timeout};
use crate::client::{node_claims, nodes};
use crate::project::node_claim::{is_launch_for, node_claim};

/// If more nodes are unavailable, one of them is assumed to be usable.
const MAX_NODES: usize = 20;

/// The taints that a node loses when it returns or has started.
const TRANSIENT_TAINTS: [&str; 5] = [
    UNSCHEDULABLE,
    NOT_READY,
    UNREACHABLE,
    NETWORK_UNAVAILABLE,
    CLOUD_UNINITIALIZED,
];

/// Returns whether Karpenter is launching a node for a replacement. This is for a caller that does not watch NodeClaims.
pub async fn is_node_launching(
    client: &Client,
    query: &OutlookQuery,
    now: Timestamp,
) -> Result<bool, ApplyError> {
    if query.unschedulable.is_empty() {
        return Ok(false);
    }
    let claims = match with_timeout(
        "the NodeClaims".to_owned(),
        node_claims(client).list(&ListParams::default()),
    )
    .await
    {
        // Karpenter is not installed.
        Err(ApplyError::Gone { .. }) => return Ok(false),
        listed => unless_forbidden(listed.map(|list| list.items))?,
    };
    let mut launches = claims.iter().filter_map(|claim| node_claim(claim).launch);
    Ok(launches.any(|launch| is_launch_for(&launch, query.needs_node_since, now)))
}

/// Returns whether a replacement could use one of the `unavailable` nodes, other than the held pod's.
pub async fn is_node_returning(
    client: &Client,
    namespace: &str,
    query: &OutlookQuery,
    mut unavailable: BTreeSet<Arc<str>>,
) -> Result<bool, ApplyError> {
    unavailable.remove(&*query.node);
    if query.unschedulable.is_empty() || unavailable.is_empty() {
        return Ok(false);
    }
    if unavailable.len() > MAX_NODES {
        return Ok(true);
    }
    let pods = Api::<PodPlacement>::namespaced(client.clone(), namespace);
    let pod = with_timeout(
        format!("Pod {namespace}/{}", query.held_pod),
        pods.get(&query.held_pod),
    )
    .await?;
    for name in unavailable {
        let get = async {
            nodes(client)
                .get_opt(&name)
                .await?
                .as_ref()
                .map(read::<Node>)
                .transpose()
        };
        if with_timeout(format!("Node {name}"), get)
            .await?
            .is_some_and(|node| could_use(&pod.spec, &node))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Checks the pod's selectors and tolerations. The node's free capacity after its return is unknown.
fn could_use(pod: &HandoverSpec, node: &Node) -> bool {
    let is_harmless = |Taint { key, value, effect }: &Taint| {
        let mut tolerations = pod.tolerations.iter();
        effect == "PreferNoSchedule"
            || TRANSIENT_TAINTS.contains(&key.as_str())
            || tolerations.any(|it| {
                taints::tolerates(
                    [&it.key, &it.operator, &it.value, &it.effect],
                    [key, value, effect],
                )
            })
    };
    NodeConstraint::new(&pod.node_selector, &pod.affinity).matches(&node.metadata.labels)
        && node.spec.taints.iter().all(is_harmless)
}
