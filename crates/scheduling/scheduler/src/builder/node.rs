//! Derives a node's taints, startup state and capacity type from its Node and NodeClaim.

use belay_kube_rules::labels::{
    AKS_PRIORITY, HOSTNAME, KARPENTER_INITIALIZED, KARPENTER_REGISTERED,
};
use belay_kube_rules::node_group::NonWorker;
use belay_kube_rules::taints::{
    CLOUD_UNINITIALIZED, KARPENTER_UNREGISTERED, NOT_READY, UNREACHABLE, UNSCHEDULABLE,
};
use belay_objects as objects;
use belay_objects::{Condition, NodeClaim};
use jiff::Timestamp;

use crate::model::Taint;
use crate::names::Names;
use crate::new_node::reference_node::is_zonal;

/// Taints that a node only has during startup (Karpenter, `pkg/scheduling/taints.go`, `KnownEphemeralTaints`).
const EPHEMERAL_TAINTS: [&str; 4] = [
    NOT_READY,
    UNREACHABLE,
    CLOUD_UNINITIALIZED,
    KARPENTER_UNREGISTERED,
];

/// The key prefix of further startup taints.
const EPHEMERAL_TAINT_PREFIX: &str = "readiness.k8s.io/";

/// Returns whether Karpenter has labeled the node as initialized. Unmanaged nodes are always initialized.
pub(super) fn is_initialized(node: &objects::Node, is_managed: bool) -> bool {
    !is_managed || node.metadata.label(KARPENTER_INITIALIZED) == Some("true")
}

/// Returns a condition of this type with the status `True`.
pub(super) fn true_condition(type_: &str) -> Condition {
    Condition {
        type_: type_.into(),
        status: "True".into(),
        ..Condition::default()
    }
}

/// Classifies a node that is not a worker.
pub(super) fn non_worker(node: &objects::Node) -> Option<NonWorker> {
    NonWorker::classify(
        |key| node.metadata.label(key),
        |key| node.spec.taints.iter().any(|taint| taint.key == key),
    )
}

/// Returns the taints that apply to new pods. Startup taints are ignored until a Karpenter node is initialized
/// (`pkg/controllers/state/statenode.go`, `Taints`).
pub(super) fn taints(
    names: &mut Names,
    node: &objects::Node,
    claim: Option<&NodeClaim>,
    is_initialized: bool,
) -> Box<[Taint]> {
    let is_registered = node.metadata.label(KARPENTER_REGISTERED) == Some("true");
    let declared = match claim {
        Some(claim) if !is_registered => &claim.spec.taints,
        _ => &node.spec.taints,
    };
    let mut taints: Vec<Taint> = declared
        .iter()
        .filter(|taint| is_initialized || !is_startup_taint(taint, claim))
        .map(|taint| Taint::from_object(names, taint))
        .collect();

    let cordon = Taint::new(names, UNSCHEDULABLE, "", "NoSchedule");
    if node.spec.unschedulable && !taints.contains(&cordon) {
        taints.push(cordon);
    }
    taints.into()
}

/// Returns whether Karpenter expects the taint to be removed while the node starts.
fn is_startup_taint(taint: &objects::Taint, claim: Option<&NodeClaim>) -> bool {
    let is_declared = claim
        .iter()
        .flat_map(|claim| &claim.spec.startup_taints)
        .any(|other| other.key == taint.key && other.effect == taint.effect);
    is_declared
        || EPHEMERAL_TAINTS.contains(&&*taint.key)
        || taint.key.starts_with(EPHEMERAL_TAINT_PREFIX)
}

/// Returns the time from which Karpenter measures `consolidateAfter`, or `None` if the node is not initialized
/// (`pkg/utils/disruption/disruption.go`, `IsUnderConsolidateAfter`).
pub(super) fn settled_since(claim: &NodeClaim) -> Option<Timestamp> {
    let initialized = Condition::find_true(&claim.status.conditions, "Initialized")?;
    claim
        .status
        .last_pod_event_time
        .or(initialized.last_transition_time)
}

/// Derives a node's capacity type from EKS, GKE and AKS labels. Returns `None` for Karpenter nodes, which have
/// their own label.
pub(super) fn capacity_type(meta: &objects::Meta) -> Option<&'static str> {
    const SPOT: [(&str, &str); 4] = [
        ("eks.amazonaws.com/capacityType", "SPOT"),
        ("cloud.google.com/gke-spot", "true"),
        ("cloud.google.com/gke-preemptible", "true"),
        (AKS_PRIORITY, "spot"),
    ];

    if meta.label(belay_kube_rules::node_pool::KARPENTER).is_some() {
        return None;
    }

    let is_spot = SPOT
        .iter()
        .any(|(key, value)| meta.label(key) == Some(value));
    Some(if is_spot { "spot" } else { "on-demand" })
}

/// Changes a node's name, and the labels that identify the node, such as `topology.topolvm.io/node`.
pub(super) fn rename(node: &mut objects::Node, name: &str) {
    let previous = std::mem::replace(&mut node.metadata.name, name.to_owned());
    for (key, value) in &mut node.metadata.labels {
        if key == HOSTNAME || (*value == previous && !is_zonal(key)) {
            name.clone_into(value);
        }
    }
}
