//! Sentences about nodes that are no candidates.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{MAX_SHOWN, an_hour, counted, few};
use crate::cluster::{Cluster, Node, PoolKind};
use crate::fresh::price::replace;
use crate::ids::{NodeId, PoolId};
use crate::plan::budget::{Budgets, EMPTY};
use crate::plan::candidates::{self, ExclusionReason};
use crate::plan::{Command, PlanContext};
use crate::reason::Reason;
use crate::simulation::{Fit, Place, Simulator};

/// Where there is no candidate or a single one, the rule that keeps most of the others.
pub(super) fn few_candidates(context: &PlanContext<'_>, excluded: &[(NodeId, ExclusionReason)]) -> Option<String> {
    let who = match context.candidates {
        [] => "No node".to_owned(),
        [one] => format!("Only {}", context.cluster.node_name(one.node)),
        _ => return None,
    };
    let mut reasons: BTreeMap<Reason, Vec<&ExclusionReason>> = BTreeMap::new();
    for (_, kept) in excluded.iter().filter(|(_, kept)| kept.reason != Reason::Empty) {
        reasons.entry(kept.reason).or_default().push(kept);
    }
    let (reason, kept) = reasons.iter().max_by_key(|(reason, kept)| (kept.len(), Reverse(**reason)))?;
    let (count, all, reason) = (kept.len(), counted(excluded.len(), "node"), reason.as_str());
    Some(format!("{who} is a candidate. The commonest reason, for {count} of {all}, is {reason}: {}.", kept[0].message))
}

/// What somebody could change, so that a node could go; what keeps most money first.
pub(super) fn blockers(simulator: &mut Simulator<'_>, excluded: &[(NodeId, ExclusionReason)]) -> Vec<String> {
    let cluster = simulator.cluster;
    let mut blockers: BTreeMap<(Reason, &str), Vec<&Node>> = BTreeMap::new();
    // Those without which at least one of their nodes could go.
    let mut worth_it = BTreeSet::new();
    for (node, kept) in excluded {
        let Some(key) = kept.by.as_deref().map(|by| (kept.reason, by)) else { continue };
        blockers.entry(key).or_default().push(&cluster.nodes[*node]);
        let saves = |fit: Fit| fit.new_node.is_none_or(|new| replace(cluster, &[*node], &new, false).is_ok());
        if !worth_it.contains(&key) && simulator.remove(&[*node]).is_ok_and(saves) {
            worth_it.insert(key);
        }
    }
    blockers.retain(|key, _| worth_it.contains(key));
    let mut blockers: Vec<_> = blockers.into_iter().collect();
    blockers.sort_by(|(_, one), (_, other)| {
        let by_price = price(other).unwrap_or_default().total_cmp(&price(one).unwrap_or_default());
        by_price.then_with(|| other.len().cmp(&one.len()))
    });
    let sentence = |((reason, by), nodes): ((Reason, &str), Vec<&Node>)| {
        let costs = if nodes.len() > 1 { "together cost" } else { "costs" };
        let cost = price(&nodes).map_or(String::new(), |price| format!(", which {costs} {price:.4} an hour"));
        let advice = match reason {
            Reason::PodDisruptionBudget => "let it allow a disruption, by more replicas or by maxUnavailable: 1",
            Reason::DoNotDisrupt => "take the annotation off if its work can be disturbed",
            Reason::Policy => "consolidationPolicy: WhenEmptyOrUnderutilized lets nodes go that are little used",
            _ => "give consolidateAfter a duration",
        };
        let mut by = by.to_owned();
        by.get_mut(..1).unwrap_or_default().make_ascii_uppercase();
        format!("{by} alone keeps {}{cost}: {advice}.", which(cluster, &nodes))
    };
    blockers.into_iter().take(MAX_SHOWN).map(sentence).collect()
}

fn price(nodes: &[&Node]) -> Option<f64> {
    nodes.iter().map(|node| node.price).sum()
}

/// The node, or how many of which pool.
fn which(cluster: &Cluster, nodes: &[&Node]) -> String {
    if let [one] = nodes {
        return cluster.text(one.name).to_owned();
    }
    let Some(pool) = nodes[0].pool.filter(|pool| nodes.iter().all(|node| node.pool == Some(*pool))) else {
        return format!("{} nodes", nodes.len());
    };
    let size = cluster.nodes.iter().filter(|node| node.is_there && node.pool == Some(pool)).count();
    format!("{}{} nodes of {}", if size == nodes.len() { "all " } else { "" }, nodes.len(), cluster.pool_name(pool))
}

/// What empty nodes cost, and whether anything removes them.
pub(super) fn empty_nodes(
    cluster: &Cluster,
    commands: &[Command],
    excluded: &[(NodeId, ExclusionReason)],
) -> Vec<String> {
    // Those that a plan moves pods to are empty no more.
    let filled: BTreeSet<Place> = commands.iter().flat_map(|one| &one.fit.moves).map(|(_, to)| *to).collect();
    let budgets = Budgets::new(cluster, EMPTY, &crate::plan::PlanOptions::default());
    // By who removes them; each with the words for the first.
    let mut fates: BTreeMap<Option<PoolKind>, (String, Vec<&Node>)> = BTreeMap::new();
    for (number, _) in excluded.iter().filter(|(_, kept)| kept.reason == Reason::Empty) {
        let node = &cluster.nodes[*number];
        let Some(pool) = node.pool.filter(|_| !filled.contains(&Place::Node(*number))) else { continue };
        let kind = cluster.pools[pool].kind;
        let (remover, words) = match (stays_empty(cluster, &budgets, node, pool), kind) {
            (Some(why), _) => (None, format!("nothing removes {} now, since {why}", cluster.text(node.name))),
            (None, PoolKind::NodePool) => (Some(kind), "Karpenter removes such nodes without a plan".to_owned()),
            (None, PoolKind::NodeGroup) => {
                (Some(kind), "such nodes stay unless their group has an autoscaler and is above its minimum".to_owned())
            }
        };
        fates.entry(remover).or_insert((words, Vec::new())).1.push(node);
    }
    let sentence = |(words, nodes): (String, Vec<&Node>)| {
        let names: Vec<&str> = nodes.iter().map(|node| cluster.text(node.name)).collect();
        let is = if names.len() == 1 { "is" } else { "are" };
        format!("{} {is} empty{}: {words}.", few(&names), an_hour(price(&nodes)))
    };
    fates.into_values().map(sentence).collect()
}

/// Why an empty node is not removed (Karpenter, `pkg/controllers/disruption/emptiness.go`).
fn stays_empty(cluster: &Cluster, budgets: &Budgets, node: &Node, pool: PoolId) -> Option<String> {
    let kept = candidates::keeps(cluster, node);
    let kept = kept.or_else(|| candidates::waits(cluster, node, &cluster.pools[pool]));
    kept.map(|kept| kept.message).or_else(|| {
        let closed = budgets.limits().iter().find(|limit| limit.pool == pool && limit.left == 0)?;
        Some(format!("the budgets of {} let no empty node go ({})", cluster.pool_name(pool), closed.because))
    })
}
