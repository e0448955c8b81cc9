//! Checks that a NodePool is set up for Execute mode: a budget must permanently stop Karpenter from consolidating its
//! underutilized nodes, and the cluster must use no Karpenter feature that would undo a removal.

use belay_objects::{IntOrText, NodePoolBudget};
use belay_scheduler::model::{Cluster, Pool, PoolKind};
use belay_scheduler::new_node::too_few_known_types;
use belay_scheduler::node_budget::{DRIFTED, EMPTY, UNDERUTILIZED};

/// The entry in `spec.disruption.budgets` that disables Karpenter's consolidation.
const ENTRY: &str = r#"- {nodes: "0", reasons: [Underutilized]}"#;

/// A pool that is listed in `executeNodePools` but cannot be used in Execute mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedPool {
    pub node_pool: String,
    /// The problem and how to fix it.
    pub message: String,
}

/// Returns whether the budget leaves consolidation to Belay. A `0` with a schedule or for all reasons is a freeze,
/// which also applies to Belay.
pub(super) fn is_execute_budget(budget: &NodePoolBudget) -> bool {
    let is_zero = match &budget.nodes {
        Some(IntOrText::Int(number)) => *number == 0,
        Some(IntOrText::Text(text)) => text == "0",
        None => false,
    };

    let lists = |wanted: &str| {
        budget
            .reasons
            .iter()
            .flatten()
            .any(|reason| reason == wanted)
    };
    let is_freeze =
        budget.schedule.is_some() || budget.duration.is_some() || (lists(EMPTY) && lists(DRIFTED));

    is_zero && lists(UNDERUTILIZED) && !is_freeze
}

pub(super) fn has_execute_budget(pool: &Pool) -> bool {
    pool.object
        .iter()
        .flat_map(|pool| pool.spec.disruption.budgets.iter().flatten())
        .any(is_execute_budget)
}

/// Returns the pools in `names` in which Belay cannot launch a replacement, because it knows too few instance types for
/// their `minValues`. Unlike those of [`refused_pools`], their nodes can still be removed.
pub fn pools_without_replacements(cluster: &Cluster, names: &[String]) -> Vec<RefusedPool> {
    refuse_each(names, |name| why_no_replacement(cluster, name))
}

/// Returns the pools in `names` from which Belay must not remove nodes.
pub fn refused_pools(cluster: &Cluster, names: &[String]) -> Vec<RefusedPool> {
    refuse_each(names, |name| why_refused(cluster, name))
}

/// Returns the pools for which `why` returns a message.
fn refuse_each(names: &[String], why: impl Fn(&str) -> Option<String>) -> Vec<RefusedPool> {
    let mut refused = Vec::new();
    for name in names {
        if let Some(message) = why(name) {
            refused.push(RefusedPool {
                node_pool: name.clone(),
                message,
            });
        }
    }
    refused
}

fn why_no_replacement(cluster: &Cluster, name: &str) -> Option<String> {
    let template = cluster
        .offers
        .templates
        .iter()
        .find(|template| cluster.pool_name(template.pool) == name)?;
    let cause = too_few_known_types(cluster, template)?;

    Some(format!(
        "{cause}, so Belay launches no replacement there, but still removes nodes that need none; list more \
         types in consolidation.instanceTypes, or lower minValues"
    ))
}

fn why_refused(cluster: &Cluster, name: &str) -> Option<String> {
    // A NodePool and a node group can have the same name.
    let pools = || {
        cluster
            .pools
            .iter()
            .filter(|pool| cluster.text(pool.name) == name)
    };
    let Some(node_pool) = pools().find(|pool| pool.object.is_some()) else {
        if pools().any(|pool| pool.kind == PoolKind::NodeGroup) {
            return Some(format!(
                "{name} is a node group, but Belay only removes Karpenter nodes; remove it from \
                 consolidation.executeNodePools"
            ));
        }
        return Some(format!(
            "NodePool {name} does not exist; create it, or remove it from consolidation.executeNodePools"
        ));
    };

    if !has_execute_budget(node_pool) {
        return Some(format!(
            "NodePool {name} lacks the budget that disables Karpenter's consolidation, so Belay will not remove \
             its nodes; keep the entries in spec.disruption.budgets (Karpenter's default is \
             {{nodes: \"10%\"}}) and add: {ENTRY}"
        ));
    }

    // Karpenter launches nodes for a buffer in any NodePool (`provisioning/provisioner.go`).
    let buffer = cluster.capacity_buffer.as_ref()?;
    Some(format!(
        "Belay will not remove nodes while CapacityBuffer {buffer} exists, because it reserves no capacity for \
         buffers and Karpenter would launch the nodes again; delete all CapacityBuffers, or remove {name} \
         from consolidation.executeNodePools"
    ))
}
