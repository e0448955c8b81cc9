//! What a command is decided from.

use super::{Execution, Source};
use crate::view::ObjectRef;

/// The record, and the nodes and NodeClaims that it names or that carry something of Belay's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedState {
    /// The ConsolidationPlan; absent where there is none.
    pub plan: Option<ObjectRef>,
    /// Its `status.execution`.
    pub execution: Option<Execution>,
    /// The nodes.
    pub nodes: Vec<NodeView>,
    /// The NodeClaims.
    pub claims: Vec<NodeClaimView>,
}

/// A Node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a fact of its own")]
pub struct NodeView {
    /// `metadata.name`.
    pub name: String,
    /// `spec.providerID`, by which it belongs to a NodeClaim.
    pub provider_id: String,
    /// It has Belay's taint.
    pub is_tainted: bool,
    /// It has `karpenter.sh/do-not-disrupt: "true"`.
    pub do_not_disrupt: bool,
    /// It has the label of a replacement, which Karpenter copies from the NodeClaim.
    pub is_replacement: bool,
    /// Pods run on it that a drain would evict. Told of replacements only.
    pub has_pods: bool,
}

/// A NodeClaim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeClaimView {
    /// Which, and of what version.
    pub object: ObjectRef,
    /// `status.providerID`; empty until it is launched.
    pub provider_id: String,
    /// `metadata.deletionTimestamp` is set.
    pub is_deleting: bool,
    /// Its condition `Initialized` is true.
    pub is_initialized: bool,
    /// It has the label of a replacement.
    pub is_replacement: bool,
}

impl ObservedState {
    /// Absent where it is gone; a successor of its name is another one.
    pub(super) fn claim_of(&self, source: &Source) -> Option<&NodeClaimView> {
        self.claims.iter().find(|claim| claim.object.uid == source.uid)
    }

    pub(super) fn node_of(&self, claim: &NodeClaimView) -> Option<&NodeView> {
        self.nodes.iter().find(|node| !claim.provider_id.is_empty() && node.provider_id == claim.provider_id)
    }

    /// Nobody has deleted it.
    pub(super) fn stays(&self, source: &Source) -> bool {
        self.claim_of(source).is_some_and(|claim| !claim.is_deleting)
    }
}
