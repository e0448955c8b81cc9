//! Collects the evidence that an autoscaler or a volume provisioner is failing.

use std::collections::{BTreeMap, HashMap};

use belay_kube_rules::node_pool;
use belay_objects::{Condition, NodeClaim};
use jiff::{SignedDuration, Timestamp};

use super::autoscalers::AutoscalerPods;
use super::coverage::Coverage;
use super::nodes::Nodes;
use super::pods::Pods;
use super::qualified_name;
use super::volumes::Storage;
use crate::model::PoolKind;
use crate::model::health::utc;
use crate::names::Names;

/// A node normally registers, and a volume is normally created, well within this time.
const PATIENCE: SignedDuration = SignedDuration::from_mins(5);

/// The reason of a condition that Karpenter has not evaluated yet.
const NOT_EVALUATED: &str = "AwaitingReconciliation";

/// Failures that keep pods Pending. Each message ends with a fix.
#[derive(Debug)]
pub(crate) struct Stalls {
    /// Why a pod's volume is not created, by `Pod::target`.
    pub(crate) volumes: HashMap<u32, String>,
    /// Why a NodePool gets no node, by its name.
    pub(crate) node_pools: HashMap<String, String>,
    /// Why a NodeClaim has no node, by its name.
    pub(crate) node_claims: HashMap<String, String>,
    /// A pod of each autoscaler that has no ready pod.
    pub(crate) autoscalers: BTreeMap<PoolKind, String>,
    /// Karpenter launches nodes for pods with ResourceClaims.
    pub(crate) karpenter_reads_claims: bool,
}

impl Stalls {
    pub(super) fn new(
        names: &Names,
        pods: &Pods,
        nodes: &Nodes,
        storage: &Storage,
        autoscalers: &AutoscalerPods,
        coverage: &Coverage,
        now: Timestamp,
    ) -> Self {
        let overdue = now.checked_sub(PATIENCE).unwrap_or(now);
        Self {
            volumes: failing_volumes(names, pods, storage, coverage, overdue),
            node_pools: failing_pools(nodes, overdue),
            node_claims: failing_node_claims(nodes, overdue),
            autoscalers: autoscalers.unready(),
            karpenter_reads_claims: autoscalers.karpenter_reads_claims(),
        }
    }
}

/// Returns the failure of each target pod's first claim whose volume is not created.
fn failing_volumes(
    names: &Names,
    pods: &Pods,
    storage: &Storage,
    coverage: &Coverage,
    overdue: Timestamp,
) -> HashMap<u32, String> {
    let unprovisioned = storage.unprovisioned(&coverage.read_kinds, overdue);

    let mut by_target = HashMap::new();
    for pod in pods.iter() {
        let Some(target) = pod.target else { continue };
        let message = pod
            .claims
            .iter()
            .map(|claim| qualified_name(names, pod.namespace, *claim))
            .find_map(|key| unprovisioned.get(&*key));
        if let Some(message) = message {
            by_target.insert(target, message.clone());
        }
    }
    by_target
}

fn failing_node_claims(nodes: &Nodes, overdue: Timestamp) -> HashMap<String, String> {
    let mut by_name = HashMap::new();
    for claim in nodes.claims() {
        if !is_registered(claim)
            && let Some(message) = failure(claim, overdue)
        {
            by_name.insert(claim.metadata.name.clone(), message);
        }
    }
    by_name
}

/// Returns the newest failure of each NodePool, unless a later NodeClaim has registered.
fn failing_pools(nodes: &Nodes, overdue: Timestamp) -> HashMap<String, String> {
    let mut claims: Vec<&NodeClaim> = nodes.claims().collect();
    claims.sort_by_key(|claim| {
        (
            claim.metadata.creation_timestamp.unwrap_or(Timestamp::MAX),
            !is_registered(claim),
        )
    });

    let mut pools = HashMap::new();
    for claim in claims {
        let Some(pool) = claim.metadata.label(node_pool::KARPENTER) else {
            continue;
        };
        if is_registered(claim) {
            pools.remove(pool);
        } else if let Some(message) = failure(claim, overdue) {
            pools.insert(pool.to_owned(), message);
        }
    }
    pools
}

fn is_registered(claim: &NodeClaim) -> bool {
    !claim.status.node_name.is_empty()
        || Condition::find_true(&claim.status.conditions, "Registered").is_some()
}

/// Returns why an unregistered NodeClaim has no node, if its launch failed or was before `overdue`.
///
/// Karpenter sets `Launched` to `Unknown` if a launch fails (`nodeclaim/lifecycle/launch.go`). Earlier versions set it to
/// `False`.
fn failure(claim: &NodeClaim, overdue: Timestamp) -> Option<String> {
    let name = &claim.metadata.name;
    let launched = claim
        .status
        .conditions
        .iter()
        .find(|condition| condition.type_ == "Launched")?;

    if launched.status == "True" {
        let launched_at = launched.last_transition_time?;
        if launched_at >= overdue {
            return None;
        }
        let since = utc(launched_at);
        return Some(format!(
            "NodeClaim {name} was launched at {since}, but its node has not joined the cluster. Check the instance's \
             boot log, network and permissions."
        ));
    }

    let reason = launched.reason.as_str();
    if matches!(reason, "" | NOT_EVALUATED) {
        return None;
    }
    Some(format!(
        "Karpenter failed to launch NodeClaim {name} ({reason}). Fix the cloud provider's error, which is in the \
         message of the NodeClaim's Launched condition."
    ))
}
