//! Collects the state that determines a command's next step.
//!
//! Taints are read from the planner's cache, so that a command is validated only against a cluster that has them.
//! NodeClaims that Belay may have created or deleted are read from the API server, so that a lagging watch cannot make
//! a replacement look failed or unused.

use std::collections::BTreeMap;

use crate::live::{
    check_replacement_pods, claim_view, is_evictable, live_claim, live_node, node_view,
    nominated_pods, pod_view, recorded_state,
};
use belay_client::call::ApplyError;
use belay_client::clock::Clock;
use belay_execute_steps::{
    Execution, NodeClaimView, NodeView, ObservedState, PodMove, PodView, Source, Step,
};
use belay_kube_rules::labels::REPLACEMENT;
use belay_kube_rules::node_pool::KARPENTER;
use belay_objects::{Kind, Meta, Object, Pod};
use belay_plan_controller::resource::ConsolidationPlan;
use belay_planner::OtherSteps;
use kube::Client;

use belay_plan_controller::{MAX_MOVES_BYTES, Planner};

/// The size of a move in the record, without its values.
const MOVE_OVERHEAD_BYTES: usize = r#"{"pod":"","workload":"","to":""},"#.len();

/// Observes the command with this ID. Without an ID, observes the objects that no command covers.
pub(super) async fn observe(
    client: &Client,
    planner: &Planner,
    plan: &ConsolidationPlan,
    id: Option<&str>,
) -> Result<ObservedState, ApplyError> {
    let mut observed = recorded_state(Some(plan), id);
    match observed.execution.clone() {
        Some(execution) => observe_command(client, planner, &execution, &mut observed).await?,
        None => observe_leftovers(client, planner, &mut observed).await?,
    }

    // The pods of the replacement nodes matter only when a command ends, or its leftovers are cleaned up.
    let is_cleaning_up = observed
        .execution
        .as_ref()
        .is_none_or(|execution| matches!(execution.step, Step::Deleting | Step::Withdrawing));
    if is_cleaning_up {
        check_replacement_pods(client, &mut observed).await?;
    }
    Ok(observed)
}

/// Adds the command's nodes, NodeClaims and pods, as far as its current step needs them.
async fn observe_command(
    client: &Client,
    planner: &Planner,
    command: &Execution,
    observed: &mut ObservedState,
) -> Result<(), ApplyError> {
    add_sources(client, planner, command, observed).await?;
    if command.step != Step::Tainting {
        for replacement in &command.replacements {
            add_replacement(client, &replacement.node_claim, observed).await?;
        }
    }

    let now = Clock::wall();
    let has_live_source = command
        .sources
        .iter()
        .any(|source| observed.is_live(source));
    if command.step == Step::Evicting || (command.step == Step::Deleting && has_live_source) {
        let pods = pods_on_sources(planner, command).await;
        observed.pods.extend(pods);
    }

    let may_end = command.step == Step::Withdrawing
        || (command.step == Step::Deleting && !observed.is_draining(now));
    if may_end && command.evicting_since.is_some() {
        observed.pods.extend(nominated_pods(client).await?);
    }
    Ok(())
}

/// Adds the nodes that the command removes, and their NodeClaims.
async fn add_sources(
    client: &Client,
    planner: &Planner,
    command: &Execution,
    observed: &mut ObservedState,
) -> Result<(), ApplyError> {
    let may_be_deleted = matches!(command.step, Step::Deleting | Step::Withdrawing);
    for source in &command.sources {
        let node = planner.object(Kind::Node, &source.node);
        observed.nodes.extend(node.as_ref().and_then(as_node));

        let cached = planner.object(Kind::NodeClaim, &source.node_claim);
        let claim = match cached.as_ref().and_then(as_claim) {
            Some(cached) if may_be_deleted && !cached.is_deleting => {
                live_source_claim(client, source).await?
            }
            cached => cached,
        };
        observed.claims.extend(claim);
    }

    // A starting API server may report that it does not serve NodeClaims. Do not mistake that for removed nodes.
    if command.step == Step::Deleting && observed.claims.is_empty() {
        for source in &command.sources {
            let claim = live_source_claim(client, source).await?;
            observed.claims.extend(claim);
        }
    }
    Ok(())
}

async fn live_source_claim(
    client: &Client,
    source: &Source,
) -> Result<Option<NodeClaimView>, ApplyError> {
    let claim_and_node = live_claim(client, &source.node_claim).await?;
    Ok(claim_and_node.map(|(claim, _)| claim))
}

/// Returns the command's moved pods that are still on its nodes.
pub(super) async fn pods_on_sources(planner: &Planner, command: &Execution) -> Vec<PodView> {
    let planner = planner.clone();
    let command = command.clone();
    let read = move || {
        command
            .moves
            .iter()
            .filter_map(|one| cached_pod(&planner, &one.pod))
            .map(|pod| pod_view(&pod))
            .filter(|pod| command.sources.iter().any(|source| source.node == pod.node))
            .collect()
    };
    read_cache(read).await
}

/// Adds the workload to each pair of a pod and its destination. Omits pods that are not cached or not evictable, and
/// stops when the command's share of the ConsolidationPlan is full. Karpenter evicts the pods beyond that limit.
pub(super) async fn pod_moves(
    planner: &Planner,
    destinations: Vec<(String, String)>,
    max_concurrent: usize,
) -> Vec<PodMove> {
    let planner = planner.clone();
    let read = move || {
        let mut bytes_left = MAX_MOVES_BYTES / max_concurrent.max(1);
        let mut moves = Vec::new();
        for (name, to) in destinations {
            let Some(pod) = cached_pod(&planner, &name).filter(is_evictable) else {
                continue;
            };
            let workload = pod_view(&pod).workload;

            let bytes = MOVE_OVERHEAD_BYTES + name.len() + workload.len() + to.len();
            if bytes > bytes_left {
                break;
            }
            bytes_left -= bytes;
            moves.push(PodMove {
                pod: name,
                workload,
                to,
            });
        }
        moves
    };
    read_cache(read).await
}

/// Returns the nodes and moves that these commands have reserved. A command that is being withdrawn reserves nothing.
pub(super) async fn other_steps(planner: &Planner, commands: &[Execution]) -> OtherSteps {
    let mut steps = OtherSteps::default();
    for command in commands {
        if command.step != Step::Withdrawing {
            add_reservations(planner, command, &mut steps).await;
        }
    }
    steps
}

/// Reserves the command's replacement nodes, and the destinations of the pods that it has yet to move.
async fn add_reservations(planner: &Planner, command: &Execution, steps: &mut OtherSteps) {
    let replacement_nodes = command
        .replacements
        .iter()
        .filter_map(|replacement| node_name(planner, command, &replacement.node_claim));
    steps.reserved_nodes.extend(replacement_nodes);

    let destinations: BTreeMap<_, _> = command
        .moves
        .iter()
        .map(|one| (&one.pod, &one.to))
        .collect();
    for pod in pods_on_sources(planner, command).await {
        let name = format!("{}/{}", pod.object.namespace, pod.object.name);
        let node = destinations
            .get(&name)
            .and_then(|to| node_name(planner, command, to));
        if let Some(node) = node
            && !node.is_empty()
        {
            steps.reserved_nodes.insert(node.clone());
            steps.moves.insert(name, (pod.node, node));
        }
    }
}

/// Returns the node of a destination, which is a node name or the name of a NodeClaim that the command launches.
fn node_name(planner: &Planner, command: &Execution, destination: &str) -> Option<String> {
    if command.launches(destination) {
        node_of(planner, destination)
    } else {
        Some(destination.to_owned())
    }
}

/// Adds the nodes that have a command's taint or labels, their NodeClaims, and all replacement NodeClaims.
async fn observe_leftovers(
    client: &Client,
    planner: &Planner,
    observed: &mut ObservedState,
) -> Result<(), ApplyError> {
    let (mut nodes, claims) = all_nodes_and_claims(planner).await;
    nodes.retain(|node| node.is_tainted || node.is_replacement || node.is_excluded);
    observed.nodes = nodes;

    for claim in claims {
        if claim.is_replacement {
            add_replacement(client, &claim.object.name, observed).await?;
        } else if observed
            .nodes
            .iter()
            .any(|node| node.provider_id == claim.provider_id)
        {
            observed.claims.push(claim);
        }
    }
    Ok(())
}

/// Reads a replacement NodeClaim and its node from the API server. That node replaces its cached version.
async fn add_replacement(
    client: &Client,
    name: &str,
    observed: &mut ObservedState,
) -> Result<(), ApplyError> {
    let Some((claim, node)) = live_claim(client, name).await? else {
        return Ok(());
    };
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
    names
        .iter()
        .map(|name| find_source(name, &nodes, &claims))
        .collect()
}

fn find_source(name: &str, nodes: &[NodeView], claims: &[NodeClaimView]) -> Option<Source> {
    let node = nodes
        .iter()
        .find(|node| node.name == name && !node.provider_id.is_empty())?;
    let claim = claims
        .iter()
        .find(|claim| claim.provider_id == node.provider_id)?;
    Some(Source {
        node: name.to_owned(),
        node_claim: claim.object.name.clone(),
        uid: claim.object.uid.clone(),
    })
}

/// Returns the NodeClaims that other controllers have created in the command's NodePools since its drain started.
pub(super) async fn unplanned_node_claims(planner: &Planner, command: &Execution) -> Vec<String> {
    let planner = planner.clone();
    let command = command.clone();
    let read = move || {
        planner
            .objects(Kind::NodeClaim)
            .iter()
            .map(Object::metadata)
            .filter(|claim| is_unplanned(claim, &command))
            .map(|claim| claim.name.clone())
            .collect()
    };
    read_cache(read).await
}

fn is_unplanned(claim: &Meta, command: &Execution) -> bool {
    let drain_start = match command.evicting_since {
        Some(since) => since,
        None if command.step == Step::Deleting => command.since,
        None => return false,
    };

    let is_new = claim.creation_timestamp >= Some(drain_start);
    let is_in_pools = command
        .node_pools
        .iter()
        .any(|pool| claim.label(KARPENTER) == Some(pool));
    let is_replacement = claim.label(REPLACEMENT).is_some() || command.launches(&claim.name);
    is_new && is_in_pools && !is_replacement
}

/// Returns the node name in a NodeClaim's status, which is empty until the node registers. Returns `None` if the
/// NodeClaim is not cached.
pub(super) fn node_of(planner: &Planner, claim: &str) -> Option<String> {
    let Object::NodeClaim(claim) = planner.object(Kind::NodeClaim, claim)? else {
        return None;
    };
    Some(claim.status.node_name)
}

async fn all_nodes_and_claims(planner: &Planner) -> (Vec<NodeView>, Vec<NodeClaimView>) {
    let planner = planner.clone();
    let read = move || {
        let nodes = planner
            .objects(Kind::Node)
            .iter()
            .filter_map(as_node)
            .collect();
        let claims = planner
            .objects(Kind::NodeClaim)
            .iter()
            .filter_map(as_claim)
            .collect();
        (nodes, claims)
    };
    read_cache(read).await
}

/// Runs `read` on a blocking thread, because it may unpack thousands of cached objects.
pub(super) async fn read_cache<T: Default + Send + 'static>(
    read: impl FnOnce() -> T + Send + 'static,
) -> T {
    tokio::task::spawn_blocking(read).await.unwrap_or_else(|error| {
        tracing::error!(%error, "failed to read the cached cluster state during consolidation; report this as a bug");
        T::default()
    })
}

fn cached_pod(planner: &Planner, namespace_and_name: &str) -> Option<Pod> {
    let (namespace, name) = namespace_and_name.split_once('/')?;
    let Object::Pod(pod) = planner.namespaced(Kind::Pod, namespace, name)? else {
        return None;
    };
    Some(*pod)
}

pub(super) fn as_node(object: &Object) -> Option<NodeView> {
    let Object::Node(node) = object else {
        return None;
    };
    Some(node_view(node))
}

fn as_claim(object: &Object) -> Option<NodeClaimView> {
    let Object::NodeClaim(claim) = object else {
        return None;
    };
    Some(claim_view(claim))
}
