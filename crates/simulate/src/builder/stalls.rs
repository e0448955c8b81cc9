//! Collects the evidence that an autoscaler or a volume provisioner is failing.

use std::collections::{BTreeMap, HashMap};

use belay_core::node_pool;
use belay_objects::{Condition, NodeClaim};
use jiff::{SignedDuration, Timestamp};

use super::Builder;
use crate::model::PoolKind;
use crate::model::health::utc;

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
}

impl Builder {
    /// Call this after [`Self::add_fit_targets`].
    pub(crate) fn stalls(&self, now: Timestamp) -> Stalls {
        let overdue = now.checked_sub(PATIENCE).unwrap_or(now);
        let claims = self.storage.unprovisioned(&self.read_kinds, overdue);
        let volumes = self.pods.iter().filter_map(|pod| {
            let mut keys = pod.claims.iter().map(|name| {
                format!(
                    "{}/{}",
                    self.names.text(pod.namespace),
                    self.names.text(*name)
                )
            });
            Some((pod.target?, keys.find_map(|key| claims.get(&*key))?.clone()))
        });
        let unregistered = self.claims.values().filter(|claim| !is_registered(claim));
        Stalls {
            volumes: volumes.collect(),
            node_pools: self.failing_pools(overdue),
            node_claims: unregistered
                .filter_map(|claim| Some((claim.metadata.name.clone(), failure(claim, overdue)?)))
                .collect(),
            autoscalers: self.autoscaler_pods.unready(),
        }
    }

    /// Returns the newest failure of each NodePool, unless a later NodeClaim has registered.
    fn failing_pools(&self, overdue: Timestamp) -> HashMap<String, String> {
        let mut claims: Vec<&NodeClaim> = self.claims.values().collect();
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
}

fn is_registered(claim: &NodeClaim) -> bool {
    !claim.status.node_name.is_empty()
        || Condition::find_true(&claim.status.conditions, "Registered").is_some()
}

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
        let since = utc(launched
            .last_transition_time
            .filter(|time| *time < overdue)?);
        return Some(format!(
            "NodeClaim {name} was launched at {since}, but its node has not joined the cluster. Check the instance's \
             boot log, network and permissions."
        ));
    }
    let reason = Some(&*launched.reason).filter(|reason| !matches!(*reason, "" | NOT_EVALUATED))?;
    Some(format!(
        "Karpenter failed to launch NodeClaim {name} ({reason}). Fix the cloud provider's error, which is in the \
         message of the NodeClaim's Launched condition."
    ))
}
