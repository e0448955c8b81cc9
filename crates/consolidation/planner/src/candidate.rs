//! The nodes that a search can remove, and the facts about a node that all searches use.

use belay_scheduler::ids::{NodeId, PodId, PoolId};
use belay_scheduler::model::{Cluster, Node, PoolKind};

/// A node that is eligible for removal.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) node: NodeId,
    pub(crate) pool: PoolId,
    /// The hourly price, if known.
    pub(crate) price: Option<f64>,
    /// The disruption cost: 1, plus about 1 for each pod that has to move.
    pub(crate) disruption: f64,
}

impl Candidate {
    pub(crate) fn new(cluster: &Cluster, id: NodeId) -> Self {
        let node = &cluster.nodes[id];
        Self {
            node: id,
            pool: node.pool.unwrap_or_default(),
            price: node.price,
            disruption: cluster.disruption_cost(node),
        }
    }

    /// Returns the savings per unit of disruption cost, which is Karpenter's sort key.
    pub(crate) fn savings_ratio(&self) -> f64 {
        self.price.unwrap_or(0.0) / self.disruption
    }
}

/// Returns whether the node is part of the totals.
pub(crate) fn is_worker(node: &Node) -> bool {
    node.has_node_object && node.ignored_because.is_none()
}

/// Returns the kind of the node's pool, or `None` if the node has no pool.
pub(crate) fn pool_kind(cluster: &Cluster, node: &Node) -> Option<PoolKind> {
    node.pool.map(|pool| cluster.pools[pool].kind)
}

/// Returns the pods that need another node if this one is removed.
pub(crate) fn movable_pods(cluster: &Cluster, node: &Node) -> impl Iterator<Item = PodId> {
    node.pods
        .iter()
        .copied()
        .filter(|pod| cluster.pods[*pod].is_movable)
}

pub(crate) fn has_movable_pod(cluster: &Cluster, node: &Node) -> bool {
    node.pods.iter().any(|pod| cluster.pods[*pod].is_movable)
}
