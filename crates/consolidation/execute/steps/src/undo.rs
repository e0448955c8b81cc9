//! Removes what a completed or interrupted command added to the cluster.
//!
//! # Events
//!
//! - `ConsolidationWithdrawn` (Warning, Consolidate, ConsolidationPlan): Belay removed taints, labels or replacement
//!   NodeClaims that the ConsolidationPlan does not record. No action is needed.

use std::collections::BTreeSet;

use belay_kube_rules::api_versions::KARPENTER_V1;

use super::{Action, Execution, NodeView, ObservedState, PodView};
use belay_holds::action::Reference;

/// Cleans up objects that no record covers, because the ConsolidationPlan was deleted or an abandoned write landed late.
pub(super) fn leftovers(observed: &ObservedState) -> Vec<Action> {
    let observed = &observed.without_others();
    let pods_move = observed
        .nodes
        .iter()
        .any(|node| node.is_tainted && is_being_removed(observed, node));
    let mut actions = undo(observed, &[], pods_move);

    if !actions.is_empty()
        && let Some(regarding) = first_leftover(observed)
    {
        let note = "Cleaned up taints, labels or a replacement NodeClaim from a consolidation that is not recorded in \
                     the ConsolidationPlan. No action is needed"
            .to_owned();
        actions.push(Action::event(
            regarding,
            true,
            "ConsolidationWithdrawn",
            note,
        ));
    }
    actions
}

fn is_being_removed(observed: &ObservedState, node: &NodeView) -> bool {
    observed
        .claims
        .iter()
        .any(|claim| claim.is_deleting && claim.provider_id == node.provider_id)
}

/// Returns an Event reference to the first node, or else NodeClaim, that has Belay's taint or one of its labels.
fn first_leftover(observed: &ObservedState) -> Option<Reference> {
    let marked_node = observed
        .nodes
        .iter()
        .find(|node| node.is_tainted || node.is_replacement || node.is_excluded);
    if let Some(node) = marked_node {
        return Some(Reference::node(&node.name));
    }

    let claim = observed.claims.iter().find(|claim| claim.is_replacement)?;
    Some(Reference {
        api_version: KARPENTER_V1,
        kind: "NodeClaim",
        name: claim.object.name.clone(),
        uid: claim.object.uid.clone(),
        field: None,
    })
}

/// Returns the actions that clean up after a command, whether or not it completed. A replacement is kept if its node
/// has [`NodeView::has_pods`] set, or if it is initialized and `pods_move` is set, which means that a source may have
/// been deleted. Otherwise it is deleted. Always removes the taint from `sources`, because `observed` may predate the
/// taint.
pub(super) fn undo(observed: &ObservedState, sources: &[String], pods_move: bool) -> Vec<Action> {
    let mut actions = Vec::new();
    let replacements = || observed.claims.iter().filter(|claim| claim.is_replacement);

    for claim in replacements().filter(|claim| !claim.is_deleting) {
        let node = observed.node_of(claim);
        let has_pods = node.is_some_and(|node| node.has_pods);
        let expects_pods = pods_move && claim.is_initialized;
        if has_pods || expects_pods {
            // Unlabel the node first. While the NodeClaim has the label, a retry finds both objects.
            actions.extend(node.map(|node| Action::UnlabelNode(node.name.clone())));
            actions.push(Action::UnlabelNodeClaim(claim.object.name.clone()));
        } else {
            actions.push(Action::DeleteReplacement(claim.object.clone()));
        }
    }

    for node in observed.nodes.iter().filter(|node| node.is_replacement) {
        let has_labeled_claim = replacements().any(|claim| claim.provider_id == node.provider_id);
        if !has_labeled_claim {
            actions.push(Action::UnlabelNode(node.name.clone()));
        }
    }

    let to_untaint: BTreeSet<&String> = observed
        .nodes
        .iter()
        .filter(|node| node.is_tainted || node.is_excluded)
        .map(|node| &node.name)
        .chain(sources)
        .collect();
    for node in to_untaint {
        actions.push(Action::Untaint { node: node.clone() });
    }

    actions
}

/// Returns the actions that clear the command's nominations. Karpenter launches no node for a nominated pod
/// (`pkg/utils/pod/scheduling.go`, `IsPreempting`), and before Kubernetes 1.35 the field remains after the binding.
pub(super) fn clear_nominations(observed: &ObservedState, execution: &Execution) -> Vec<Action> {
    observed
        .pods
        .iter()
        .filter(|pod| is_nominated_by(execution, pod))
        .map(|pod| Action::ClearNomination(pod.object.clone()))
        .collect()
}

/// Returns whether this is a steerable replacement pod that is nominated for a planned node of its workload.
fn is_nominated_by(execution: &Execution, pod: &PodView) -> bool {
    pod.is_steerable
        && execution.is_replacement_pod(pod)
        && execution
            .moves
            .iter()
            .any(|pod_move| pod_move.is_of(pod) && pod_move.to == pod.nominated_node)
}
