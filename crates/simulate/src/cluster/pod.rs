//! A pod in numbers.

use belay_core::annotations::SafeToEvict;
use jiff::Timestamp;

use super::claims::ClaimName;
use crate::ids::NodeId;
use crate::names::Name;

/// A pod that has not ended.
#[expect(clippy::struct_excessive_bools, reason = "each is a fact of its own, and most of them occur together")]
#[derive(Clone, Debug)]
pub(crate) struct Pod {
    pub(crate) namespace: Name,
    pub(crate) name: Name,
    pub(crate) shape: u32,
    /// Absent until it is bound.
    pub(crate) node: Option<NodeId>,
    pub(crate) kind: Kind,
    /// It is being deleted.
    pub(crate) is_terminating: bool,
    /// `status.phase` is `Pending`.
    pub(crate) is_pending: bool,
    /// It would have to run elsewhere if its node went.
    pub(crate) is_movable: bool,
    /// It moves once its node is being removed: nothing keeps it for good.
    pub(crate) moves_anyway: bool,
    /// Karpenter would make room for it: the scheduler found none.
    pub(crate) is_waiting: bool,
    /// The value of its annotation `karpenter.sh/do-not-disrupt`, while that is in force.
    pub(crate) do_not_disrupt: Option<Name>,
    /// When that ends by itself.
    pub(crate) kept_until: Option<Timestamp>,
    /// The PodDisruptionBudgets that keep it: one that allows nothing, or several, which no eviction can have.
    pub(crate) blocked_by: Option<Box<[Name]>>,
    /// Cluster Autoscaler's annotation keeps it, with this value.
    pub(crate) not_safe_to_evict: Option<SafeToEvict>,
    /// What Karpenter takes its eviction to cost (`pkg/utils/disruption/disruption.go`, `EvictionCost`).
    pub(crate) cost: f64,
    /// The DaemonSet, for its pods.
    pub(crate) owner: Name,
    pub(crate) priority: i32,
    pub(crate) created: Option<Timestamp>,
    /// The first of its scheduling gates.
    pub(crate) gate: Name,
    pub(crate) asked: FitTarget,
    /// The node for which its DaemonSet would make it, where it does not exist.
    pub(crate) only_on: Option<NodeId>,
    /// Its ResourceClaims, as it names them.
    pub(crate) claim_names: Box<[ClaimName]>,
    /// The number of what it claims where it is placed; if it is bound, what the pod claims that takes its place.
    pub(crate) devices: Option<u32>,
    /// The numbers of the ResourceClaims that are reserved for it.
    pub(crate) holds: Box<[u32]>,
    /// Its PersistentVolumeClaims, until its volumes are known.
    pub(crate) claims: Box<[Name]>,
    /// The number of its volumes.
    pub(crate) volumes: Option<u32>,
}

impl Pod {
    /// Nobody makes it anew when its node goes.
    pub(crate) fn is_unmanaged_and_movable(&self) -> bool {
        self.kind == Kind::Nobody && self.is_movable
    }

    /// There is one like it on each node.
    pub(crate) fn is_daemon(&self) -> bool {
        self.kind == Kind::Daemon
    }

    /// The kubelet runs it by itself.
    pub(crate) fn is_static(&self) -> bool {
        self.kind == Kind::Static
    }
}

/// Who makes a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A DaemonSet: there is one on each node.
    Daemon,
    /// The kubelet.
    Static,
    /// A StatefulSet, which makes the next pod only when this one is gone.
    Stateful,
    /// Nobody: it is lost with its node.
    Nobody,
    /// Anybody else.
    Other,
}

/// Whether `fit` looks for a pod's place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum FitTarget {
    /// No.
    #[default]
    No,
    /// Yes, and tells it.
    Yes,
    /// Yes, to keep its room: it is a DaemonSet's that is still missing.
    Silently,
}
