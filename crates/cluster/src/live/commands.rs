//! Inputs for decisions about a consolidation command (nodes to remove plus at most one replacement node): views of
//! Nodes and NodeClaims, and live reads of data that must not be stale.

use belay_core::do_not_disrupt::DO_NOT_DISRUPT;
use belay_core::labels::REPLACEMENT;
use belay_core::taints::CONSOLIDATING;
use belay_decide::consolidation::{NodeClaimView, NodeView, ObservedState};
use belay_decide::view::ObjectRef;
use belay_simulate::objects::{self, Condition};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{DynamicObject, ListParams};
use kube::{Api, Client};
use serde::de::DeserializeOwned;

use crate::apply::{ApplyError, with_timeout};
use crate::client::{node_claims, node_pools, nodes};
use crate::project::object_ref;
use belay_api::ConsolidationPlan;

/// Converts an object to the type that the planner uses.
pub fn read<T: DeserializeOwned>(object: &DynamicObject) -> kube::Result<T> {
    serde_json::to_string(object).and_then(|json| serde_json::from_str(&json)).map_err(kube::Error::SerdeError)
}

/// Returns the state that the plan records, without Nodes and NodeClaims.
pub fn recorded_state(plan: Option<&ConsolidationPlan>) -> ObservedState {
    let execution = plan.and_then(|plan| plan.status.execution.clone()).map(Into::into);
    ObservedState { plan: plan.map(|plan| object_ref(&plan.metadata)), execution, ..ObservedState::default() }
}

/// Returns the view of a Node. [`check_replacement_pods`] sets `has_pods` afterwards.
pub fn node_view(node: &objects::Node) -> NodeView {
    NodeView {
        name: node.metadata.name.clone(),
        provider_id: node.spec.provider_id.clone(),
        is_tainted: node.spec.taints.iter().any(|taint| taint.key == CONSOLIDATING),
        do_not_disrupt: node.metadata.annotation(DO_NOT_DISRUPT) == Some("true"),
        is_replacement: node.metadata.label(REPLACEMENT).is_some(),
        has_pods: false,
    }
}

/// Returns the view of a NodeClaim.
pub fn claim_view(claim: &objects::NodeClaim) -> NodeClaimView {
    let objects::Meta { name, uid, resource_version, .. } = claim.metadata.clone();
    NodeClaimView {
        object: ObjectRef { namespace: String::new(), name, uid, resource_version },
        provider_id: claim.status.provider_id.clone(),
        is_deleting: claim.metadata.deletion_timestamp.is_some(),
        is_initialized: Condition::find_true(&claim.status.conditions, "Initialized").is_some(),
        is_replacement: claim.metadata.label(REPLACEMENT).is_some(),
    }
}

/// Reads a NodeClaim and the name of its node from the API server.
pub async fn live_claim(client: &Client, name: &str) -> Result<Option<(NodeClaimView, String)>, ApplyError> {
    let get = async { node_claims(client).get_opt(name).await?.as_ref().map(read::<objects::NodeClaim>).transpose() };
    Ok(with_timeout(format!("NodeClaim {name}"), get).await?.map(|claim| (claim_view(&claim), claim.status.node_name)))
}

/// Reads a Node from the API server.
pub async fn live_node(client: &Client, name: &str) -> Result<Option<NodeView>, ApplyError> {
    let get = async { nodes(client).get_opt(name).await?.as_ref().map(read).transpose() };
    Ok(with_timeout(format!("Node {name}"), get).await?.as_ref().map(node_view))
}

/// Reads a NodePool from the API server.
pub async fn live_pool(client: &Client, name: &str) -> Result<Option<objects::NodePool>, ApplyError> {
    let get = async { node_pools(client).get_opt(name).await?.as_ref().map(read).transpose() };
    with_timeout(format!("NodePool {name}"), get).await
}

/// Lists the pods that a drain of the node would evict.
pub async fn live_pods(client: &Client, node: &str) -> Result<Vec<ObjectMeta>, ApplyError> {
    let on_node = format!("spec.nodeName={node},status.phase!=Succeeded,status.phase!=Failed");
    let (pods, params) = (Api::<Pod>::all(client.clone()), ListParams::default().fields(&on_node));
    let pods = with_timeout(format!("the pods on node {node}"), pods.list_metadata(&params)).await?;
    let is_evicted = |meta: &ObjectMeta| {
        let mut owners = meta.owner_references.iter().flatten();
        meta.deletion_timestamp.is_none() && !owners.any(|owner| matches!(&*owner.kind, "DaemonSet" | "Node"))
    };
    Ok(pods.items.into_iter().map(|pod| pod.metadata).filter(is_evicted).collect())
}

/// Sets `has_pods` on each replacement node.
pub async fn check_replacement_pods(client: &Client, state: &mut ObservedState) -> Result<(), ApplyError> {
    for node in &mut state.nodes {
        if state.claims.iter().any(|claim| claim.is_replacement && claim.provider_id == node.provider_id) {
            node.has_pods = !live_pods(client, &node.name).await?.is_empty();
        }
    }
    Ok(())
}
