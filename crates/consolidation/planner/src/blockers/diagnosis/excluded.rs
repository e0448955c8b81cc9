//! Diagnosis of nodes that are not candidates.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use belay_messages::Reason;
use belay_messages::wording::{MAX_SHOWN, abbreviated_list, counted, plural};
use belay_plan::PlanOptions;
use belay_scheduler::ids::{NodeId, PoolId};
use belay_scheduler::model::{Cluster, PoolKind};
use belay_scheduler::scheduler::{Place, Simulator};

use super::price::hourly_price_suffix;
use crate::blockers::blocker::Blocker;
use crate::blockers::candidates::Candidates;
use crate::blockers::node::Blockers;
use crate::blockers::partition::NodePartition;
use crate::blockers::what_if::{SoleBlocker, sole_blockers};
use crate::budget::Horizon;
use crate::command::Command;
use crate::context::PlanContext;

/// Reports the most common exclusion reason other than `Empty`, if there is at most one candidate.
pub(super) fn few_candidates(
    context: &PlanContext<'_>,
    excluded: &[(NodeId, Blocker)],
) -> Option<String> {
    let subject = match context.candidates {
        [] => "No node".to_owned(),
        [candidate] => format!("Only node {}", context.cluster.node_name(candidate.node)),
        _ => return None,
    };

    let mut reasons: BTreeMap<Reason, Vec<(NodeId, &Blocker)>> = BTreeMap::new();
    for (node, exclusion) in excluded {
        if exclusion.reason != Reason::Empty {
            reasons
                .entry(exclusion.reason)
                .or_default()
                .push((*node, exclusion));
        }
    }
    let (reason, nodes) = reasons
        .iter()
        .max_by_key(|(reason, kept)| (kept.len(), Reverse(**reason)))?;

    let count = nodes.len();
    let total = counted(excluded.len(), "excluded node");
    let reason = reason.as_str();
    let (example, Blocker { message, .. }) = nodes.first()?;
    let example = context.cluster.node_name(*example);
    Some(format!(
        "{subject} is a candidate for removal. The most common reason is {reason} ({count} of {total}), for example on \
         {example}: {message}."
    ))
}

/// Reports up to [`MAX_SHOWN`] single changes that would allow removing a node, most expensive nodes first.
pub(super) fn blockers(
    simulator: &mut Simulator<'_>,
    excluded: &[(NodeId, Blocker)],
) -> Vec<String> {
    let cluster = simulator.cluster;
    let mut blockers: Vec<SoleBlocker<'_>> = sole_blockers(simulator, excluded).collect();

    let cost = |blocker: &SoleBlocker<'_>| price(cluster, &blocker.nodes).unwrap_or_default();
    blockers.sort_by(|one, other| {
        cost(other)
            .total_cmp(&cost(one))
            .then(other.nodes.len().cmp(&one.nodes.len()))
    });

    blockers
        .iter()
        .take(MAX_SHOWN)
        .map(|blocker| describe_sole_blocker(cluster, blocker))
        .collect()
}

fn describe_sole_blocker(cluster: &Cluster, blocker: &SoleBlocker<'_>) -> String {
    let nodes = describe_nodes(cluster, &blocker.nodes);
    let cost = hourly_price_suffix(price(cluster, &blocker.nodes));
    let message = &blocker.first.message;
    let advice = match &blocker.first.fix {
        Some(fix) => format!(" {}.", fix.describe(cluster.options.setting_style)),
        None => String::new(),
    };

    format!("Only one thing blocks removal of {nodes}{cost}: {message}.{advice}")
}

fn price(cluster: &Cluster, nodes: &[NodeId]) -> Option<f64> {
    nodes.iter().map(|node| cluster.nodes[*node].price).sum()
}

/// Names a single node, or counts several nodes and names their pool if they share one.
fn describe_nodes(cluster: &Cluster, nodes: &[NodeId]) -> String {
    if let [only_node] = nodes {
        return format!("node {}", cluster.node_name(*only_node));
    }
    let Some(pool) = common_pool(cluster, nodes) else {
        return format!("{} nodes", nodes.len());
    };

    let size = cluster
        .nodes
        .iter()
        .filter(|node| node.has_node_object && node.pool == Some(pool))
        .count();
    let all = if size == nodes.len() { "all " } else { "" };
    format!(
        "{all}{} nodes in pool {}",
        nodes.len(),
        cluster.pool_name(pool)
    )
}

/// Returns the pool that all of these nodes are in.
fn common_pool(cluster: &Cluster, nodes: &[NodeId]) -> Option<PoolId> {
    let (first, others) = nodes.split_first()?;
    let pool = cluster.nodes[*first].pool?;
    others
        .iter()
        .all(|node| cluster.nodes[*node].pool == Some(pool))
        .then_some(pool)
}

/// Reports the cost of empty nodes, and whether an autoscaler will remove them.
pub(super) fn empty_nodes(
    cluster: &Cluster,
    commands: &[Command],
    candidates: &Candidates,
) -> Vec<String> {
    // A node that receives pods in this plan is no longer empty.
    let filled: BTreeSet<Place> = commands
        .iter()
        .flat_map(|command| &command.fit.moves)
        .map(|(_, to)| *to)
        .collect();

    // The autoscaler knows nothing of Belay's settings.
    let options = PlanOptions::default();
    let empty = NodePartition::of_empty_nodes(cluster, candidates);
    let blockers = Blockers::new(cluster, &options, Horizon::Now, &empty);

    // Grouped by the kind of their pool, or `None` if they are blocked. Each group has the explanation for its first
    // node.
    let mut groups: BTreeMap<Option<PoolKind>, (String, Vec<NodeId>)> = BTreeMap::new();
    for (node, exclusion) in &candidates.excluded {
        if exclusion.reason != Reason::Empty || filled.contains(&Place::Node(*node)) {
            continue;
        }
        let Some(pool) = cluster.nodes[*node].pool else {
            continue;
        };

        let kind = cluster.pools[pool].kind;
        let (autoscaler, explanation) = match blockers.of(*node, None) {
            Some(Blocker { message, .. }) => {
                let name = cluster.node_name(*node);
                (
                    None,
                    format!("{name} cannot be removed now because {message}"),
                )
            }
            None => (Some(kind), fate_of_empty_nodes(kind).to_owned()),
        };
        let (_, nodes) = groups
            .entry(autoscaler)
            .or_insert((explanation, Vec::new()));
        nodes.push(*node);
    }

    groups
        .values()
        .map(|(explanation, nodes)| describe_empty_nodes(cluster, nodes, explanation))
        .collect()
}

fn fate_of_empty_nodes(kind: PoolKind) -> &'static str {
    match kind {
        PoolKind::NodePool => "Karpenter removes empty nodes automatically",
        PoolKind::NodeGroup => {
            "empty nodes remain unless their node group has an autoscaler and is above its minimum size"
        }
    }
}

fn describe_empty_nodes(cluster: &Cluster, nodes: &[NodeId], explanation: &str) -> String {
    let names: Vec<&str> = nodes.iter().map(|node| cluster.node_name(*node)).collect();
    let noun = plural(names.len(), "Node", "Nodes");
    let verb = plural(names.len(), "is", "are");
    let cost = hourly_price_suffix(price(cluster, nodes));

    format!(
        "{noun} {} {verb} empty{cost}: {explanation}.",
        abbreviated_list(&names)
    )
}
