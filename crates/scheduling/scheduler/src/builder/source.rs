//! A combined view of a Node and its Karpenter NodeClaim.

use belay_kube_rules::node_group::NonWorker;
use belay_kube_rules::node_pool;
use belay_kube_rules::taints::REMOVING;
use belay_objects as objects;
use belay_objects::{Condition, NodeClaim, Options};

use super::node;
use crate::model::PoolKind;

/// A node and its NodeClaim.
pub(super) struct NodeSource {
    pub(super) node: objects::Node,
    pub(super) claim: Option<NodeClaim>,
    /// The Node object exists.
    pub(super) has_node_object: bool,
    /// The node is starting, and was changed to what it will be.
    pub(super) is_predicted: bool,
    /// The node's group if the cluster has no pools.
    pub(super) inferred_group: Option<String>,
}

impl NodeSource {
    /// Creates the view of a node without a NodeClaim.
    pub(super) fn from_node(node: objects::Node) -> Self {
        Self {
            node,
            claim: None,
            has_node_object: true,
            is_predicted: false,
            inferred_group: None,
        }
    }

    /// Creates the view of a launched NodeClaim whose Node does not exist yet.
    pub(super) fn from_claim(claim: NodeClaim) -> Self {
        let node = objects::Node {
            metadata: claim.metadata.clone(),
            spec: objects::NodeSpec {
                provider_id: claim.status.provider_id.clone(),
                ..Default::default()
            },
            status: objects::NodeStatus::default(),
        };
        Self {
            claim: Some(claim),
            has_node_object: false,
            ..Self::from_node(node)
        }
    }

    /// Returns whether Karpenter manages the node. Unless the caller `knows_claims`, a NodePool label shows that too.
    pub(super) fn is_managed(&self, knows_claims: bool) -> bool {
        self.claim.is_some()
            || (!knows_claims && self.node.metadata.label(node_pool::KARPENTER).is_some())
    }

    /// Returns whether the Node object exists and, if Karpenter manages it, has been initialized.
    pub(super) fn is_initialized(&self, knows_claims: bool) -> bool {
        self.has_node_object && node::is_initialized(&self.node, self.is_managed(knows_claims))
    }

    pub(super) fn is_ready(&self) -> bool {
        Condition::find_true(&self.node.status.conditions, "Ready").is_some()
    }

    /// Returns whether Belay launched the node to replace nodes that it consolidates. As in the plan, the node accepts
    /// pods regardless of `consolidateAfter`, and once initialized, is tried after the other initialized nodes.
    pub(super) fn is_replacement(&self) -> bool {
        self.node
            .metadata
            .label(belay_kube_rules::labels::REPLACEMENT)
            .is_some()
    }

    pub(super) fn is_deleting(&self) -> bool {
        // Karpenter and Cluster Autoscaler taint a node before they delete it.
        let is_tainted = self
            .node
            .spec
            .taints
            .iter()
            .any(|taint| REMOVING.contains(&&*taint.key));
        is_tainted || self.is_deleted()
    }

    pub(super) fn is_consolidating(&self) -> bool {
        let is_tainted = self
            .node
            .spec
            .taints
            .iter()
            .any(|taint| taint.key == belay_kube_rules::taints::CONSOLIDATING);
        is_tainted && !self.is_deleted()
    }

    /// Returns whether the Node or its NodeClaim has a deletion timestamp, or the instance is terminating.
    fn is_deleted(&self) -> bool {
        if self.node.metadata.deletion_timestamp.is_some() {
            return true;
        }
        self.claim.as_ref().is_some_and(|claim| {
            claim.metadata.deletion_timestamp.is_some()
                || Condition::find_true(&claim.status.conditions, "InstanceTerminating").is_some()
        })
    }

    pub(super) fn non_worker(&self) -> Option<NonWorker> {
        node::non_worker(&self.node)
    }

    /// Returns the node's NodePool, or otherwise its node group. The label from `--group-label` wins over other group
    /// labels.
    pub(super) fn pool(&self, options: &Options) -> Option<(String, PoolKind)> {
        let meta = &self.node.metadata;
        if let Some(name) = meta
            .label(node_pool::KARPENTER)
            .filter(|name| !name.is_empty())
        {
            return Some((name.to_owned(), PoolKind::NodePool));
        }

        let labeled_group = options
            .group_label
            .as_ref()
            .and_then(|key| meta.label(key))
            .filter(|name| !name.is_empty());
        let group = labeled_group.or_else(|| match self.non_worker() {
            None => meta.pool_name().or(self.inferred_group.as_deref()),
            // kOps has instance groups for the control plane, and `template` can describe them.
            Some(_) => node_pool::from_labels(|key| meta.label(key)),
        });
        group.map(|name| (name.to_owned(), PoolKind::NodeGroup))
    }

    /// Returns the node's status. Until a Karpenter node is initialized, missing resources come from its NodeClaim.
    pub(super) fn status(&self) -> objects::NodeStatus {
        let mut status = self.node.status.clone();
        if let Some(claim) = &self.claim
            && !self.is_initialized(true)
        {
            fill_missing(&mut status.capacity, &claim.status.capacity);
            fill_missing(&mut status.allocatable, &claim.status.allocatable);
        }
        status
    }
}

/// Sets each amount that is missing or zero to the expected one.
fn fill_missing(current: &mut objects::Resources, expected: &objects::Resources) {
    for (name, amount) in expected {
        let entry = current.entry(name.clone()).or_insert(*amount);
        if entry.milli() == 0 {
            *entry = *amount;
        }
    }
}
