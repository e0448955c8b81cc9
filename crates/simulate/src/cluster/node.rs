//! A node in numbers.

use jiff::Timestamp;

use super::expression::{Labels, value_of};
use super::taint::Taint;
use crate::names::{Name, Names};
use crate::objects::{self, Condition, NodeClaim};

/// Taints that a node has only while it starts (Karpenter, `pkg/scheduling/taints.go`, `KnownEphemeralTaints`).
const WHILE_STARTING: [&str; 4] = [
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
    "node.cloudprovider.kubernetes.io/uninitialized",
    "karpenter.sh/unregistered",
];

/// Others of that kind, by what their keys begin with.
const WHILE_STARTING_PREFIX: &str = "readiness.k8s.io/";

/// A cordoned node also has this taint, a moment later.
pub(crate) const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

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
    pub(crate) pool: Option<u32>,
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
    pub(crate) pods: Vec<u32>,
}

impl Node {
    pub(crate) fn label(&self, key: Name) -> Option<Name> {
        value_of(&self.labels, key)
    }
}

/// The node has started, as Karpenter tells: it puts a label on it then. One that Karpenter did not make always has.
pub(super) fn is_initialized(node: &objects::Node, is_managed: bool) -> bool {
    !is_managed || node.metadata.label("karpenter.sh/initialized") == Some("true")
}

/// The taints that count for pods that would come: while a node of Karpenter's starts, not those that will be gone then
/// (`pkg/controllers/state/statenode.go`, `Taints`).
pub(super) fn taints(
    names: &mut Names,
    node: &objects::Node,
    claim: Option<&NodeClaim>,
    is_initialized: bool,
) -> Box<[Taint]> {
    let is_registered = node.metadata.label("karpenter.sh/registered") == Some("true");
    let taints = match claim {
        Some(claim) if !is_registered => &claim.spec.taints,
        _ => &node.spec.taints,
    };
    let passes = |taint: &&objects::Taint| {
        let startup = claim.map_or(&[][..], |claim| &claim.spec.startup_taints);
        let is_startup = startup.iter().any(|other| other.key == taint.key && other.effect == taint.effect);
        is_initialized
            || !(is_startup || WHILE_STARTING.contains(&&*taint.key) || taint.key.starts_with(WHILE_STARTING_PREFIX))
    };
    let mut taints: Vec<Taint> = taints.iter().filter(passes).map(|taint| Taint::of(names, taint)).collect();
    let cordon = Taint::new(names, UNSCHEDULABLE, "", "NoSchedule");
    if node.spec.unschedulable && !taints.contains(&cordon) {
        taints.push(cordon);
    }
    taints.into()
}

/// The time since which nothing has come to a node or gone from it, as Karpenter reckons `consolidateAfter`
/// (`pkg/utils/disruption/disruption.go`, `IsUnderConsolidateAfter`); absent where it does not reckon it.
pub(super) fn settled_since(claim: &NodeClaim) -> Option<Timestamp> {
    let initialized = Condition::true_one(&claim.status.conditions, "Initialized")?;
    claim.status.last_pod_event_time.or(initialized.last_transition_time)
}

/// How a node of a node group is paid for, by the labels that EKS, GKE and AKS give it. Karpenter's say it themselves.
pub(super) fn capacity_type(meta: &objects::Meta) -> Option<&'static str> {
    const SPOT: [(&str, &str); 4] = [
        ("eks.amazonaws.com/capacityType", "SPOT"),
        ("cloud.google.com/gke-spot", "true"),
        ("cloud.google.com/gke-preemptible", "true"),
        ("kubernetes.azure.com/scalesetpriority", "spot"),
    ];
    let is_karpenters = meta.label(belay_core::node_pool::KARPENTER).is_some();
    let is_spot = SPOT.iter().any(|(key, value)| meta.label(key) == Some(value));
    (!is_karpenters).then_some(if is_spot { "spot" } else { "on-demand" })
}
