//! A node in numbers.

use jiff::{SignedDuration, Timestamp};

use super::expression::{Labels, value_of};
use super::taint::Taint;
use crate::ids::{PodId, PoolId};
use crate::names::Name;

/// A cordoned node also has this taint, a moment later.
pub(crate) const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// How long Karpenter keeps a node for a pod that it has promised it to: twice the longest time for which it gathers pods
/// (`pkg/controllers/state/statenode.go`, `nominationWindow`).
pub(crate) const NOMINATED_FOR: SignedDuration = SignedDuration::from_secs(20);

/// A node.
#[expect(clippy::struct_excessive_bools, reason = "each is a fact of its own, and most of them occur together")]
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) name: Name,
    pub(crate) labels: Labels,
    /// Those that will be there when it has started.
    pub(crate) taints: Box<[Taint]>,
    pub(crate) is_cordoned: bool,
    /// There is a Node; else only Karpenter's NodeClaim.
    pub(crate) is_there: bool,
    /// The number of its pool.
    pub(crate) pool: Option<PoolId>,
    /// Karpenter made it.
    pub(crate) is_managed: bool,
    /// It has started.
    pub(crate) is_initialized: bool,
    /// It is being removed.
    pub(crate) is_deleting: bool,
    /// It has Belay's taint, and nobody has deleted it.
    pub(crate) is_consolidating: bool,
    /// Belay has launched it for the pods of a command that is under way.
    pub(crate) is_replacement: bool,
    /// Karpenter's node is gone at its provider, and only the object is left.
    pub(crate) is_terminated: bool,
    pub(crate) is_ready: bool,
    /// Karpenter has found that its pool would not make it so today.
    pub(crate) is_drifted: bool,
    pub(crate) created: Option<Timestamp>,
    /// Pods came or went too recently: it neither goes nor takes pods from nodes that might go.
    pub(crate) is_settling: bool,
    /// When its `consolidateAfter` is over, or was.
    pub(crate) settles_at: Option<Timestamp>,
    /// Its `consolidateAfter` is over.
    pub(crate) is_consolidatable: bool,
    /// Its annotation `karpenter.sh/do-not-disrupt` or Cluster Autoscaler's `scale-down-disabled` keeps it.
    pub(crate) kept_by: Option<&'static str>,
    /// Karpenter has promised it to a pod that is still pending.
    pub(crate) nominated_for: Option<Name>,
    pub(crate) instance_type: Option<Name>,
    pub(crate) zone: Option<Name>,
    pub(crate) capacity_type: Option<Name>,
    /// What it costs an hour, where that is known.
    pub(crate) price: Option<f64>,
    /// All pods on it, as numbers, in their order.
    pub(crate) pods: Vec<PodId>,
}

impl Node {
    pub(crate) fn label(&self, key: Name) -> Option<Name> {
        value_of(&self.labels, key)
    }
}
