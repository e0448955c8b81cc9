//! Diagnosis of nodes that are not candidates.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use belay_core::wording::{MAX_SHOWN, abbreviated_list, counted, plural};
use belay_plan_types::{PlanOptions, Reason};
use belay_simulate::ids::NodeId;
use belay_simulate::model::{Cluster, PoolKind};
use belay_simulate::scheduler::{Place, Simulator};

use super::price::hourly_price_suffix;
use crate::blockers::blocker::Blocker;
use crate::blockers::candidates::Candidates;
use crate::blockers::node::Blockers;
use crate::blockers::partition::NodePartition;
use crate::blockers::what_if::{SoleBlocker, sole_blockers};
use crate::budget::Horizon;
use crate::command::Command;
use crate::context::PlanContext;

/// Reports the most common exclusion reason if there is at most one candidate.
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
    for (node, exclusion) in excluded
        .iter()
        .filter(|(_, kept)| kept.reason != Reason::Empty)
    {
        reasons
            .entry(exclusion.reason)
            .or_default()
            .push((*node, exclusion));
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

/// Reports single changes that would allow removing a node, most expensive nodes first.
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
    let sentence = |SoleBlocker { nodes, first, .. }| {
        let cost = hourly_price_suffix(price(cluster, &nodes));
        let fix = first
            .fix
            .as_ref()
            .map(|fix| fix.describe(cluster.options.setting_style));
        let advice = fix.map_or(String::new(), |fix| format!(" {fix}."));
        format!(
            "Only one thing blocks removal of {}{cost}: {}.{advice}",
            describe_nodes(cluster, &nodes),
            first.message
        )
    };
    blockers.into_iter().take(MAX_SHOWN).map(sentence).collect()
}

fn price(cluster: &Cluster, nodes: &[NodeId]) -> Option<f64> {
    nodes.iter().map(|node| cluster.nodes[*node].price).sum()
}

/// Names a single node, or counts several nodes and names their pool.
fn describe_nodes(cluster: &Cluster, nodes: &[NodeId]) -> String {
    if let [only_node] = nodes {
        return format!("node {}", cluster.node_name(*only_node));
    }
    let mut pools = nodes.iter().map(|node| cluster.nodes[*node].pool);
    let Some(pool) = pools
        .next()
        .flatten()
        .filter(|pool| pools.all(|other| other == Some(*pool)))
    else {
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

/// Reports the cost of empty nodes, and whether an autoscaler will remove them.
pub(super) fn empty_nodes(
    cluster: &Cluster,
    commands: &[Command],
    candidates: &Candidates,
) -> Vec<String> {
    // A node that receives pods in this plan is no longer empty.
    let filled: BTreeSet<Place> = commands
        .iter()
        .flat_map(|one| &one.fit.moves)
        .map(|(_, to)| *to)
        .collect();
    // The autoscaler knows nothing of Belay's settings.
    let options = PlanOptions::default();
    let empty = NodePartition::of_empty_nodes(cluster, candidates);
    let blockers = Blockers::new(cluster, &options, Horizon::Now, &empty);
    // Grouped by the kind of autoscaler that removes them. Each group has the explanation for its first node.
    let mut groups: BTreeMap<Option<PoolKind>, (String, Vec<NodeId>)> = BTreeMap::new();
    for &(node, _) in candidates
        .excluded
        .iter()
        .filter(|(_, blocker)| blocker.reason == Reason::Empty)
    {
        let Some(pool) = cluster.nodes[node]
            .pool
            .filter(|_| !filled.contains(&Place::Node(node)))
        else {
            continue;
        };
        let kind = cluster.pools[pool].kind;
        let (autoscaler, words) = match (blockers.of(node, None), kind) {
            (Some(Blocker { message, .. }), _) => (
                None,
                format!(
                    "{} cannot be removed now because {message}",
                    cluster.node_name(node)
                ),
            ),
            (None, PoolKind::NodePool) => (
                Some(kind),
                "Karpenter removes empty nodes automatically".to_owned(),
            ),
            (None, PoolKind::NodeGroup) => {
                let words = "empty nodes remain unless their node group has an autoscaler and is above its minimum size";
                (Some(kind), words.to_owned())
            }
        };
        groups
            .entry(autoscaler)
            .or_insert((words, Vec::new()))
            .1
            .push(node);
    }
    let sentence = |(words, nodes): (String, Vec<NodeId>)| {
        let names: Vec<&str> = nodes.iter().map(|node| cluster.node_name(*node)).collect();
        let noun = plural(names.len(), "Node", "Nodes");
        let verb = plural(names.len(), "is", "are");
        let cost = hourly_price_suffix(price(cluster, &nodes));
        format!(
            "{noun} {} {verb} empty{cost}: {words}.",
            abbreviated_list(&names)
        )
    };
    groups.into_values().map(sentence).collect()
}
