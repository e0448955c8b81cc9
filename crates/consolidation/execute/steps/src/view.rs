//! The cluster state that command decisions read.

use jiff::{SignedDuration, Timestamp};

use super::{Execution, PodView, Source, Withdrawal};
use belay_holds::view::ObjectRef;

/// A blocked drain must not delay other commands forever. The drain continues, and counts against disruption budgets.
const DRAIN_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);

/// The record, and the nodes and NodeClaims that it lists or that have Belay's taint or label.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservedState {
    /// The ConsolidationPlan, if it exists.
    pub plan: Option<ObjectRef>,
    /// The command to decide on.
    pub execution: Option<Execution>,
    /// The other running commands. Their objects are not modified.
    pub others: Vec<Execution>,
    pub nodes: Vec<NodeView>,
    pub claims: Vec<NodeClaimView>,
    /// The command's pods that are still on its nodes, and the pods without a node. When the command ends, also the
    /// pods with a nominated node.
    pub pods: Vec<PodView>,
    /// A workload that lacks a replacement for an evicted pod, as `NAMESPACE/KIND/NAME`.
    pub unreplaced: Option<String>,
    /// When the leader first saw the current [`Clearance::Paused`].
    pub paused_since: Option<Timestamp>,
    pub clearance: Clearance,
}

/// Whether the NodePools still allow a command whose evictions have started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Clearance {
    #[default]
    Granted,
    /// The command must wait, for example because other nodes use the disruption budget.
    Paused(String),
    Revoked(Withdrawal),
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
    /// Whether Belay has excluded the node from load balancers.
    pub is_excluded: bool,
    /// Whether the node has `karpenter.sh/do-not-disrupt: "true"`.
    pub do_not_disrupt: bool,
    /// Whether the node has the replacement label, which Karpenter copies from the NodeClaim, and its command has not
    /// been marked as finished.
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
    /// Returns whether a node of the command still exists, and Belay has not stopped waiting for its drain.
    pub fn is_draining(&self, now: Timestamp) -> bool {
        let Some(execution) = &self.execution else {
            return false;
        };
        let is_waiting = now.duration_since(execution.since) <= DRAIN_TIMEOUT;
        is_waiting
            && execution
                .sources
                .iter()
                .any(|source| self.claim_of(source).is_some())
    }

    /// Returns this state without the nodes and the replacement NodeClaims of the other commands.
    pub(super) fn without_others(&self) -> Self {
        let launched_by_others: Vec<&NodeClaimView> = self
            .claims
            .iter()
            .filter(|claim| {
                self.others
                    .iter()
                    .any(|other| other.launches(&claim.object.name))
            })
            .collect();
        let is_launched_by_other = |node: &NodeView| {
            launched_by_others
                .iter()
                .any(|claim| claim.provider_id == node.provider_id)
        };

        let mut own = self.clone();
        own.claims
            .retain(|claim| !launched_by_others.contains(&claim));
        own.nodes
            .retain(|node| !is_launched_by_other(node) && !self.is_source_of_other(node));
        own
    }

    fn is_source_of_other(&self, node: &NodeView) -> bool {
        self.others
            .iter()
            .flat_map(|other| &other.sources)
            .any(|source| source.node == node.name)
    }

    /// Returns the source's NodeClaim, if it exists. Matches by UID, because names can be reused.
    pub(super) fn claim_of(&self, source: &Source) -> Option<&NodeClaimView> {
        self.claims
            .iter()
            .find(|claim| claim.object.uid == source.uid)
    }

    pub(super) fn node_of(&self, claim: &NodeClaimView) -> Option<&NodeView> {
        self.nodes
            .iter()
            .find(|node| !claim.provider_id.is_empty() && node.provider_id == claim.provider_id)
    }

    /// Returns whether the source's NodeClaim exists and is not being deleted.
    pub fn is_live(&self, source: &Source) -> bool {
        self.claim_of(source)
            .is_some_and(|claim| !claim.is_deleting)
    }
}
