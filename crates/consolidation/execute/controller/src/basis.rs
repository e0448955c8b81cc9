//! The inputs of a validation. They are compared with the API server before Belay acts on the result, even to withdraw
//! a command.
//!
//! Each kind has its own watch, and any watch can lag. Once the API server has accepted an annotation on a node or pod,
//! or a stricter NodePool disruption budget, the user must be able to rely on it.

use std::collections::BTreeMap;

use crate::live::{live_node, live_pods, live_pool, node_view};
use belay_client::call::ApplyError;
use belay_execute_steps::{NodeView, ValidationRequest};
use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use belay_objects::{NodePool, Object};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;

/// A command's nodes, NodePools and pods, as they were simulated.
#[derive(Debug, Default)]
pub(super) struct ValidationInputs {
    nodes: Vec<NodeView>,
    pools: Vec<NodePool>,
    /// Whether any NodeClaim was cached. Every node of a command has one, so `false` means that the cache missed the kind.
    has_claims: bool,
    /// The value of `karpenter.sh/do-not-disrupt`, by pod UID.
    pods: BTreeMap<String, Option<String>>,
}

impl ValidationInputs {
    /// Records a simulated object if it is relevant to the request.
    pub(super) fn record(&mut self, request: &ValidationRequest, object: &Object) {
        match object {
            Object::Node(node) if request.nodes.contains(&node.metadata.name) => {
                self.nodes.push(node_view(node));
            }
            Object::NodePool(pool) if request.node_pools.contains(&pool.metadata.name) => {
                self.pools.push(NodePool::clone(pool));
            }
            Object::Pod(pod) if request.nodes.contains(&pod.spec.node_name) => {
                let annotation = pod.metadata.annotation(DO_NOT_DISRUPT).map(str::to_owned);
                self.pods.insert(pod.metadata.uid.clone(), annotation);
            }
            Object::NodeClaim(_) => self.has_claims = true,
            _ => {}
        }
    }

    /// Returns whether the inputs still match the API server, ignoring pods that have left the nodes or that
    /// [`live_pods`] omits. Returns `false` if the simulation had no NodeClaims.
    pub(super) async fn is_current(
        &self,
        request: &ValidationRequest,
        client: &Client,
    ) -> Result<bool, ApplyError> {
        if !self.has_claims {
            return Ok(false);
        }

        for name in &request.node_pools {
            let simulated = self.pools.iter().find(|pool| pool.metadata.name == *name);
            let live_spec = live_pool(client, name).await?.map(|pool| pool.spec);
            if live_spec.as_ref() != simulated.map(|pool| &pool.spec) {
                return Ok(false);
            }
        }

        for node in &self.nodes {
            if live_node(client, &node.name).await?.as_ref() != Some(node) {
                return Ok(false);
            }
            let pods = live_pods(client, &node.name).await?;
            if !pods.iter().all(|pod| self.matches_pod(pod)) {
                return Ok(false);
            }
        }

        Ok(true)
    }

    /// Returns whether this pod was simulated, with the same value of `karpenter.sh/do-not-disrupt`.
    fn matches_pod(&self, pod: &ObjectMeta) -> bool {
        let annotation = pod
            .annotations
            .as_ref()
            .and_then(|annotations| annotations.get(DO_NOT_DISRUPT));
        pod.uid
            .as_ref()
            .and_then(|uid| self.pods.get(uid))
            .is_some_and(|simulated| simulated.as_ref() == annotation)
    }
}

#[cfg(test)]
mod tests;
