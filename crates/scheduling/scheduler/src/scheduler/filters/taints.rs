//! Taints and cordons (kube-scheduler's TaintToleration and NodeUnschedulable plugins).

use belay_kube_rules::taints::UNSCHEDULABLE;

use super::{Cycle, NewNodeError, PodRequirements, describe_nodes};
use crate::ids::NodeId;
use crate::model::shape::Toleration;
use crate::model::{Cluster, Taint};
use crate::names::Names;
use crate::new_node::NewNode;
use crate::node_set::NodeSet;

/// Returns whether a pod with these tolerations can run on a node with these taints.
pub fn tolerates_all(
    names: &Names,
    taints: &[Taint],
    tolerations: &[Toleration],
    tolerates_prefer_no_schedule: bool,
) -> bool {
    taints.iter().all(|taint| {
        (tolerates_prefer_no_schedule && taint.is_preference(names))
            || taint.is_tolerated(names, tolerations)
    })
}

pub(super) fn check_new_node(
    cluster: &Cluster,
    pod: &PodRequirements<'_>,
    node: &NewNode,
) -> Result<(), NewNodeError> {
    let taints = &cluster.offers.templates[node.template as usize].taints;
    let tolerations = &cluster.shapes[pod.shape as usize].tolerations;

    let is_tolerated = tolerates_all(
        &cluster.names,
        taints,
        tolerations,
        pod.tolerates_prefer_no_schedule,
    );
    if is_tolerated {
        Ok(())
    } else {
        Err(NewNodeError::Taints)
    }
}

/// Returns the nodes that are not cordoned, or whose cordon the pod tolerates.
pub(super) fn not_cordoned(cycle: &Cycle<'_>) -> NodeSet {
    let mut nodes = cycle.cluster.selection.all();
    for node in cordoned(cycle) {
        nodes.remove(node);
    }
    nodes
}

pub(super) fn passing(cycle: &Cycle<'_>) -> NodeSet {
    let cluster = cycle.cluster;
    let requires_preferences = !cycle.level.tolerates_prefer_no_schedule;
    let mut nodes = cluster.selection.by_taints(
        &cluster.names,
        &cycle.shape.tolerations,
        requires_preferences,
    );

    // A cordon also adds a taint. Report it only once.
    for node in cordoned(cycle) {
        if untolerated(cycle, node).count() == 1 {
            nodes.insert(node);
        }
    }
    nodes
}

pub(super) fn explain_cordon(cycle: &Cycle<'_>, nodes: &[NodeId], node: NodeId) -> String {
    let verb = if nodes.len() == 1 { "is" } else { "are" };
    format!(
        "{} {verb} cordoned",
        describe_nodes(cycle.cluster, nodes, node)
    )
}

pub(super) fn explain(cycle: &Cycle<'_>, nodes: &[NodeId], node: NodeId) -> String {
    let cluster = cycle.cluster;
    let taint = cluster
        .untolerated(&cluster.nodes[node].taints, cycle.pod)
        .unwrap_or_default();
    format!(
        "the pod does not tolerate taint {taint} on {}",
        describe_nodes(cluster, nodes, node)
    )
}

/// Returns the nodes whose cordon the pod does not tolerate.
fn cordoned(cycle: &Cycle<'_>) -> impl Iterator<Item = NodeId> {
    let cluster = cycle.cluster;
    let has_cordon = move |node: &NodeId| {
        untolerated(cycle, *node).any(|taint| cluster.text(taint.key) == UNSCHEDULABLE)
    };
    cluster.cordoned.iter().filter(has_cordon)
}

fn untolerated(cycle: &Cycle<'_>, node: NodeId) -> impl Iterator<Item = Taint> {
    cycle.cluster.nodes[node]
        .taints
        .iter()
        .copied()
        .filter(|taint| !taint.is_tolerated(&cycle.cluster.names, &cycle.shape.tolerations))
}
