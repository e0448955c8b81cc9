//! Collects the state that determines a command's next step.
//!
//! Taints are read from the planner's cache, so that a command is validated only against a cluster that has them.
//! NodeClaims that Belay may have created or deleted are read from the API server, so that a lagging watch cannot make
//! a replacement look failed or unused.

use belay_core::node_pool::KARPENTER;
use belay_decide::consolidation::{Execution, NodeClaimView, NodeView, ObservedState, Source, Step};
use belay_simulate::objects::{Kind, Meta, Object};
use kube::Client;

use crate::plan::Planner;
use belay_api::ConsolidationPlan;
use belay_cluster::apply::ApplyError;
use belay_cluster::live::commands::{
    check_replacement_pods, claim_view, live_claim, live_node, node_view, recorded_state,
};

pub(super) async fn observe(
    client: &Client,
    planner: &Planner,
    plan: &ConsolidationPlan,
) -> Result<ObservedState, ApplyError> {
    let mut observed = recorded_state(Some(plan));
    match observed.execution.clone() {
        Some(execution) => observe_command(client, planner, &execution, &mut observed).await?,
        None => observe_leftovers(client, planner, &mut observed).await?,
    }
    // Only needed to finish or clean up a command.
    if observed.execution.as_ref().is_none_or(|execution| matches!(execution.step, Step::Deleting | Step::Withdrawing))
    {
        check_replacement_pods(client, &mut observed).await?;
    }
    Ok(observed)
}

async fn observe_command(
    client: &Client,
    planner: &Planner,
    command: &Execution,
    observed: &mut ObservedState,
) -> Result<(), ApplyError> {
    let may_be_deleted = matches!(command.step, Step::Deleting | Step::Withdrawing);
    for source in &command.sources {
        observed.nodes.extend(planner.object(Kind::Node, &source.node).as_ref().and_then(node));
        observed.claims.extend(match planner.object(Kind::NodeClaim, &source.node_claim).as_ref().and_then(claim) {
            Some(cached) if may_be_deleted && !cached.is_deleting => {
                live_claim(client, &source.node_claim).await?.map(|(claim, _)| claim)
            }
            cached => cached,
        });
    }
    // A starting API server may report that it does not serve NodeClaims. Do not mistake that for removed nodes.
    if command.step == Step::Deleting && observed.claims.is_empty() {
        for source in &command.sources {
            observed.claims.extend(live_claim(client, &source.node_claim).await?.map(|(claim, _)| claim));
        }
    }
    let Some(replacement) = command.replacement.as_ref().filter(|_| command.step != Step::Tainting) else {
        return Ok(());
    };
    add_replacement(client, &replacement.node_claim, observed).await
}

async fn observe_leftovers(client: &Client, planner: &Planner, observed: &mut ObservedState) -> Result<(), ApplyError> {
    let (mut nodes, claims) = all_nodes_and_claims(planner).await;
    nodes.retain(|node| node.is_tainted || node.is_replacement);
    observed.nodes = nodes;
    for claim in claims {
        if claim.is_replacement {
            add_replacement(client, &claim.object.name, observed).await?;
        } else if observed.nodes.iter().any(|node| node.provider_id == claim.provider_id) {
            observed.claims.push(claim);
        }
    }
    Ok(())
}

async fn add_replacement(client: &Client, name: &str, observed: &mut ObservedState) -> Result<(), ApplyError> {
    let Some((claim, node)) = live_claim(client, name).await? else { return Ok(()) };
    observed.claims.push(claim);
    if !node.is_empty() {
        observed.nodes.retain(|other| other.name != node);
        observed.nodes.extend(live_node(client, &node).await?);
    }
    Ok(())
}

/// Pairs these nodes with their NodeClaims. Returns `None` if any node has no NodeClaim.
pub(super) async fn sources(planner: &Planner, names: &[String]) -> Option<Vec<Source>> {
    let (nodes, claims) = all_nodes_and_claims(planner).await;
    let source = |name: &String| {
        let node = nodes.iter().find(|node| node.name == *name && !node.provider_id.is_empty())?;
        let claim = &claims.iter().find(|claim| claim.provider_id == node.provider_id)?.object;
        Some(Source { node: name.clone(), node_claim: claim.name.clone(), uid: claim.uid.clone() })
    };
    names.iter().map(source).collect()
}

/// Returns the NodeClaims that other controllers have created in the command's NodePools since its nodes were deleted.
pub(super) async fn unplanned_node_claims(planner: &Planner, command: &Execution) -> Vec<String> {
    let (planner, command) = (planner.clone(), command.clone());
    let read = move || {
        let is_unplanned = |meta: &&Meta| {
            command.step == Step::Deleting
                && meta.creation_timestamp >= Some(command.since)
                && command.node_pools.iter().any(|pool| meta.label(KARPENTER) == Some(pool))
                && command.replacement.as_ref().is_none_or(|replacement| replacement.node_claim != meta.name)
        };
        let claims = planner.objects(Kind::NodeClaim);
        claims.iter().map(Object::metadata).filter(is_unplanned).map(|meta| meta.name.clone()).collect()
    };
    tokio::task::spawn_blocking(read).await.unwrap_or_default()
}

/// Returns the node name in a NodeClaim's status, or `None` if the NodeClaim is not cached.
pub(super) fn node_of(planner: &Planner, claim: &str) -> Option<String> {
    let Object::NodeClaim(claim) = planner.object(Kind::NodeClaim, claim)? else { return None };
    Some(claim.status.node_name)
}

/// Returns all nodes and NodeClaims. It uses a blocking thread, because it may unpack thousands of cached objects.
async fn all_nodes_and_claims(planner: &Planner) -> (Vec<NodeView>, Vec<NodeClaimView>) {
    let planner = planner.clone();
    let read = move || {
        let nodes = planner.objects(Kind::Node).iter().filter_map(node).collect();
        (nodes, planner.objects(Kind::NodeClaim).iter().filter_map(claim).collect())
    };
    tokio::task::spawn_blocking(read).await.unwrap_or_default()
}

fn node(object: &Object) -> Option<NodeView> {
    let Object::Node(node) = object else { return None };
    Some(node_view(node))
}

fn claim(object: &Object) -> Option<NodeClaimView> {
    let Object::NodeClaim(claim) = object else { return None };
    Some(claim_view(claim))
}
