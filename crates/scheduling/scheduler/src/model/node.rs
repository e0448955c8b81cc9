//! A node in the cluster model.

use crate::model::PriceSource;
use jiff::{SignedDuration, Timestamp};

use super::expression::{Labels, value_of};
use super::taint::Taint;
use crate::ids::{PodId, PoolId};
use crate::names::Name;

/// How long Karpenter protects a node that it nominated for a pod: twice the maximum batch duration
/// (`pkg/controllers/state/statenode.go`, `nominationWindow`).
pub const NOMINATION_WINDOW: SignedDuration = SignedDuration::from_secs(20);

#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent, and most combinations occur"
)]
#[derive(Clone, Debug)]
pub struct Node {
    pub name: Name,
    pub(crate) labels: Labels,
    /// The taints that remain after startup.
    pub taints: Box<[Taint]>,
    pub(crate) is_cordoned: bool,
    /// The Node object exists. Otherwise there is only a NodeClaim.
    pub has_node_object: bool,
    /// The name of the node's NodeClaim.
    pub claim_name: Option<Box<str>>,
    pub pool: Option<PoolId>,
    /// Karpenter manages the node.
    pub is_managed: bool,
    pub is_initialized: bool,
    /// The node is younger than 15 minutes. Never set for a plan.
    pub(crate) is_starting: bool,
    /// The node is starting, and lost its startup taints or was given the devices of its siblings.
    pub(crate) is_predicted: bool,
    /// The node is from `--node-template`. Only the prediction of new nodes sees it.
    pub(crate) is_saved: bool,
    /// The node is being removed.
    pub is_deleting: bool,
    /// The node has Belay's consolidation taint and is not deleted yet.
    pub is_consolidating: bool,
    /// Belay launched the node as the replacement for a command in progress.
    pub(crate) is_replacement: bool,
    /// The NodeClaim has the `InstanceTerminating` condition.
    pub is_terminated: bool,
    pub is_ready: bool,
    pub health: Health,
    /// The NodeClaim has the `Drifted` condition.
    pub is_drifted: bool,
    pub(crate) created: Option<Timestamp>,
    /// The node is within `consolidateAfter`. It is not a candidate, and Karpenter moves no pods to it.
    pub is_settling: bool,
    /// When `consolidateAfter` expires or expired.
    pub settles_at: Option<Timestamp>,
    /// `consolidateAfter` has expired.
    pub is_consolidatable: bool,
    /// The annotation that blocks removal: `karpenter.sh/do-not-disrupt` or Cluster Autoscaler's `scale-down-disabled`.
    pub blocking_annotation: Option<&'static str>,
    /// The pending pod that Karpenter or kube-scheduler nominated the node for.
    pub nominated_for: Option<Name>,
    pub instance_type: Option<Name>,
    pub zone: Option<Name>,
    pub capacity_type: Option<Name>,
    /// The hourly price, if known.
    pub price: Option<f64>,
    pub price_source: Option<PriceSource>,
    /// Why plans ignore the node, such as `the node is a control plane node`.
    pub ignored_because: Option<&'static str>,
    /// The node's pods, in ascending order.
    pub pods: Vec<PodId>,
}

impl Node {
    pub fn label(&self, key: Name) -> Option<Name> {
        value_of(&self.labels, key)
    }
}

/// The times and causes of a node's abnormal states.
#[derive(Clone, Copy, Debug, Default)]
pub struct Health {
    /// The node has a `Ready` condition that is not `True`.
    pub is_not_ready: bool,
    /// The NodeClaim has the `Rebooting` condition.
    pub is_rebooting: bool,
    /// The last transition of the `Ready` condition.
    pub(crate) ready_changed_at: Option<Timestamp>,
    pub(crate) deleted_at: Option<Timestamp>,
    /// A startup taint that the node still has.
    pub startup_taint: Option<Name>,
}
