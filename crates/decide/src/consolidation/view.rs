//! The cluster state that command decisions read.

use super::{Execution, Source};
use crate::view::ObjectRef;

/// The record, and the nodes and NodeClaims that it lists or that have Belay's taint or label.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedState {
    /// The ConsolidationPlan, if it exists.
    pub plan: Option<ObjectRef>,
    /// The plan's `status.execution`.
    pub execution: Option<Execution>,
    pub nodes: Vec<NodeView>,
    pub claims: Vec<NodeClaimView>,
}

/// A Node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct NodeView {
    /// `metadata.name`.
    pub name: String,
    /// `spec.providerID`, which links the node to its NodeClaim.
    pub provider_id: String,
    /// Whether the node has Belay's taint.
    pub is_tainted: bool,
    /// Whether the node has `karpenter.sh/do-not-disrupt: "true"`.
    pub do_not_disrupt: bool,
    /// Whether the node has the replacement label, which Karpenter copies from the NodeClaim.
    pub is_replacement: bool,
    /// Whether the node runs pods that a drain would evict. Only set for replacements.
    pub has_pods: bool,
}

/// A NodeClaim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeClaimView {
    pub object: ObjectRef,
    /// `status.providerID`. Empty until the NodeClaim is launched.
    pub provider_id: String,
    /// `metadata.deletionTimestamp` is set.
    pub is_deleting: bool,
    /// The `Initialized` condition is true.
    pub is_initialized: bool,
    /// Whether the NodeClaim has the replacement label.
    pub is_replacement: bool,
}

impl ObservedState {
    /// Returns the source's NodeClaim, if it exists. Matches by UID, because names can be reused.
    pub(super) fn claim_of(&self, source: &Source) -> Option<&NodeClaimView> {
        self.claims.iter().find(|claim| claim.object.uid == source.uid)
    }

    pub(super) fn node_of(&self, claim: &NodeClaimView) -> Option<&NodeView> {
        self.nodes.iter().find(|node| !claim.provider_id.is_empty() && node.provider_id == claim.provider_id)
    }

    /// Returns whether the source's NodeClaim exists and is not being deleted.
    pub(super) fn is_live(&self, source: &Source) -> bool {
        self.claim_of(source).is_some_and(|claim| !claim.is_deleting)
    }
}
