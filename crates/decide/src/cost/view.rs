//! What deletion cost reads of nodes, pods and ReplicaSets, and nothing else.
//!
//! Names and UIDs that many objects say, or that a map is looked up by, are shared: a hundred and fifty thousand pods
//! stand in memory, and each of their texts should stand there once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

use super::BOUND;
use crate::view::cost::CostOwner;
use crate::view::{NodeView, PodPhase};

/// The most nodes that may be ranked. More would leave no room between their ranks.
pub const MOST_NODES: usize = 500;

/// A pod of this priority or a higher one may get any value of ours, and Karpenter still sees a pod in it:
/// `1 + value / 2^27 + priority / 2^25 > 0` for every value within ±[`BOUND`].
pub const LOWEST_PRIORITY: i32 = BOUND / 4 - (1 << 25) + 1;

/// The settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// How many nodes are ranked, at most [`MOST_NODES`].
    pub max_nodes: usize,
    /// Only nodes that one of these names (see the module `pools`) are ranked; absent for all that somebody removes.
    pub pools: Option<BTreeSet<Box<str>>>,
    /// Treat workloads without topology spread constraints as if they asked to be spread over zones.
    pub span_zones: bool,
    /// What is younger is still changing: a node that fills, a pod that starts, a budget that is used up for a moment.
    pub settle: SignedDuration,
}

impl Default for Options {
    fn default() -> Self {
        Self { max_nodes: 50, pools: None, span_zones: false, settle: SignedDuration::from_mins(5) }
    }
}

impl Options {
    /// It is not long ago: less than once or twice `settle`. What happened within one `settle` ceases to be recent at
    /// once, since what then changes should change once.
    pub(super) fn is_recent(&self, at: Timestamp, now: Timestamp) -> bool {
        let settle = self.settle.as_secs().max(1);
        let began = now.as_second() - now.as_second().rem_euclid(settle);
        at.as_second() >= began - settle
    }
}

/// A node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a fact of its own, and they occur together")]
pub struct NodeFacts {
    /// Its name, cordon and taints.
    pub node: NodeView,
    /// `metadata.creationTimestamp`.
    pub created: Timestamp,
    /// The pool that it belongs to: label `karpenter.sh/nodepool`, or what else names pools in this cluster.
    pub pool: Option<Box<str>>,
    /// Its labels, any of which a topology spread constraint may name. Most keys and values are those of other nodes as well,
    /// so whoever reads nodes had better share them.
    pub topology: Arc<BTreeMap<Arc<str>, Arc<str>>>,
    /// It is being removed without a taint saying so: the Node or its NodeClaim has a deletion timestamp.
    pub leaving: bool,
    /// Its NodeClaim has the condition `Drifted`.
    pub drifted: bool,
    /// The consolidation plan has stuck to removing it.
    pub planned: bool,
    /// Why it is not to be emptied, if so.
    pub keep: Option<Keep>,
    /// Another controller writes deletion costs here, so Belay does not.
    pub stood_down: bool,
}

/// Why a node is not to be emptied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Keep {
    /// Annotation `karpenter.sh/do-not-disrupt: "true"`.
    DoNotDisrupt,
    /// Annotation `cluster-autoscaler.kubernetes.io/scale-down-disabled: "true"`.
    ScaleDownDisabled,
    /// It carries the control plane, which nobody scales.
    ControlPlane,
    /// Its pool is never consolidated (`consolidateAfter: Never`). It may still drift.
    ConsolidationOff,
    /// Karpenter runs, the node is none of its, and no pools are named: nobody is known to remove it.
    FixedGroup,
}

/// A pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CostPod {
    /// `metadata.namespace`.
    pub namespace: Arc<str>,
    /// `metadata.name`.
    pub name: Arc<str>,
    /// `metadata.uid`.
    pub uid: Arc<str>,
    /// UID of the ReplicaSet or ReplicationController that controls it; absent for every other kind of owner.
    pub set: Option<Arc<str>>,
    /// `spec.nodeName`; absent until the pod is bound.
    pub node: Option<Arc<str>>,
    /// `status.phase`.
    pub phase: PodPhase,
    /// `metadata.deletionTimestamp` is set.
    pub terminating: bool,
    /// The `Ready` condition.
    pub readiness: Readiness,
    /// The highest restart count of its containers.
    pub restarts: i32,
    /// The highest restart count of its sidecars: init containers with `restartPolicy: Always`.
    pub sidecar_restarts: i32,
    /// `metadata.creationTimestamp`.
    pub created: Timestamp,
    /// `spec.priority`; 0 where absent.
    pub priority: i32,
    /// The annotation as it stands, and whose it is.
    pub cost_owner: CostOwner,
    /// It would have to run elsewhere if its node went: everything but DaemonSet and mirror pods.
    pub movable: bool,
    /// Why it keeps its node from being emptied, if so.
    pub hold: Option<PodHold>,
    /// Since when its PodDisruptionBudgets let it not be evicted; absent while they do.
    pub blocked_since: Option<Timestamp>,
}

/// The `Ready` condition, with when it last changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It is true.
    Ready(Option<Timestamp>),
    /// It is not, or not there yet: then since when the pod has had its node.
    NotReady(Option<Timestamp>),
}

/// Why a pod keeps its node from being emptied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PodHold {
    /// Annotation `karpenter.sh/do-not-disrupt`, in force.
    DoNotDisrupt,
    /// Annotation `cluster-autoscaler.kubernetes.io/safe-to-evict: "false"`.
    NotSafeToEvict,
    /// The same with `"on-completion"`.
    OnCompletion,
    /// No controller would make it anew.
    Unmanaged,
}

/// What reads deletion costs. One controller serves both kinds (`pkg/controller/replication`), so "ReplicaSet" stands for
/// either in this module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetKind {
    /// `apps/v1`.
    ReplicaSet,
    /// `v1`.
    ReplicationController,
}

impl SetKind {
    /// Its `kind`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ReplicaSet => "ReplicaSet",
            Self::ReplicationController => "ReplicationController",
        }
    }
}

/// Why a workload chooses by itself which of its pods go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipReason {
    /// It says so, by [`OPT_OUT`](super::OPT_OUT).
    OptedOut,
    /// Somebody else wrote a value below 0 on a pod of it.
    Steered,
}

/// A ReplicaSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetView {
    /// Its kind.
    pub kind: SetKind,
    /// `metadata.namespace`.
    pub namespace: Box<str>,
    /// `metadata.name`.
    pub name: Box<str>,
    /// `metadata.uid`.
    pub uid: Arc<str>,
    /// `spec.replicas`.
    pub replicas: i32,
    /// The template's topology spread constraints whose selector matches the template's own labels.
    pub constraints: Vec<Constraint>,
    /// Another controller writes deletion costs here, so Belay does not.
    pub stood_down: bool,
    /// Why its workload gets no values, if so.
    pub skip_reason: Option<SkipReason>,
}

/// A topology spread constraint, over the pods of one ReplicaSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Constraint {
    /// `topologyKey`: the node label whose values are the domains.
    pub key: Box<str>,
    /// `maxSkew`, at least 1.
    pub max_skew: i32,
    /// `whenUnsatisfiable: DoNotSchedule`, rather than `ScheduleAnyway`.
    pub hard: bool,
}

impl CostPod {
    /// The ReplicaSet controller counts it (`pkg/controller`, `IsPodActive`).
    pub fn is_active(&self) -> bool {
        !self.terminating && !matches!(self.phase, PodPhase::Succeeded | PodPhase::Failed)
    }

    /// The `Ready` condition is true.
    pub fn is_ready(&self) -> bool {
        matches!(self.readiness, Readiness::Ready(_))
    }

    /// It serves: among such pods values decide, and all others go before them.
    pub fn serves(&self) -> bool {
        self.is_ready() && self.phase == PodPhase::Running
    }

    /// The pod as it is once it is bound. However long it has waited for its node, it begins to start only now.
    pub(super) fn bound_to(&self, node: &str, now: Timestamp) -> Self {
        Self { node: Some(node.into()), readiness: Readiness::NotReady(Some(now)), ..self.clone() }
    }

    /// It has just come.
    pub fn is_young(&self, options: &Options, now: Timestamp) -> bool {
        options.is_recent(self.created, now)
    }

    /// It does not serve and has not done so for long: nothing is planned with it.
    pub fn is_down(&self, options: &Options, now: Timestamp) -> bool {
        if self.serves() {
            return false;
        }
        let since = match self.readiness {
            Readiness::NotReady(Some(since)) => since,
            Readiness::NotReady(None) | Readiness::Ready(_) => self.created,
        };
        now.duration_since(since) >= options.settle
    }
}

#[cfg(test)]
mod tests;
