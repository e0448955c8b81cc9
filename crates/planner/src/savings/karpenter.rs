//! Predicts whether Karpenter will remove each of its nodes without help.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_plan_types::{AutoscalerVerdict, PlanOptions, Reason, Search};
use belay_simulate::ids::NodeId;
use belay_simulate::model::{Cluster, PoolKind};
use belay_simulate::scheduler::{PlacementLimits, Simulator};

use crate::blockers::{Blocker, Blockers, Fix, NodePartition};
use crate::budget::{BudgetQuery, Horizon, UNDERUTILIZED};
use crate::candidate::is_worker;
use crate::context::PlanContext;
use crate::lanes::{self, search};

/// Returns the options of Karpenter's search, which knows nothing of Belay's settings.
pub(super) fn own_options() -> PlanOptions {
    PlanOptions {
        search: Search::Prefixes,
        ..PlanOptions::default()
    }
}

/// Returns the verdicts. A node that the target keeps is kept by Karpenter for the same reason. A node that the target
/// removes is removed by Karpenter if it is empty, in Karpenter's best prefix, or removable on its own.
///
/// Nodes that are each removable can compete for the same free capacity. `remaining` has the nodes that remain when
/// Karpenter's search is repeated to its end, if that is known.
pub(super) fn verdicts(
    cluster: &Cluster,
    options: &PlanOptions,
    removed: &[NodeId],
    kept: &HashMap<String, Blocker>,
    remaining: Option<&HashMap<String, Blocker>>,
    waits: &BTreeMap<NodeId, Blocker>,
    has_time: &mut dyn FnMut() -> bool,
) -> BTreeMap<NodeId, AutoscalerVerdict> {
    let is_karpenter_node = |id: &NodeId| {
        let node = &cluster.nodes[*id];
        node.is_managed
            && is_worker(node)
            && node
                .pool
                .is_some_and(|pool| cluster.pools[pool].kind == PoolKind::NodePool)
    };
    let mut verdicts: BTreeMap<NodeId, AutoscalerVerdict> = BTreeMap::new();
    let mut removed = removed.to_vec();
    for id in cluster.nodes.ids().filter(is_karpenter_node) {
        let Some(why) = kept
            .get(cluster.node_name(id))
            .filter(|why| why.reason != Reason::NotSearched)
        else {
            continue;
        };
        // Karpenter can replace the node together with nodes of a pool that the plan omits.
        let is_kept_by_filter = !options.node_pools.is_empty()
            && remaining.is_some_and(|nodes| !nodes.contains_key(cluster.node_name(id)));
        // Karpenter knows none of these rules.
        if is_kept_by_filter
            || why.fix == Some(Fix::LowerMinSavings)
            || why.is_unknown_to_karpenter()
        {
            removed.push(id);
            continue;
        }
        let is_leaving =
            cluster.nodes[id].is_deleting && !cluster.nodes[id].is_stuck_deleting(cluster.now);
        verdicts.insert(
            id,
            if is_leaving {
                removes(why.message.clone())
            } else {
                keeps(cluster, why.clone())
            },
        );
    }
    let nodes =
        NodePartition::without_exclusions(cluster, removed.into_iter().filter(is_karpenter_node));
    let own = own_options();
    let blockers = Blockers::new(cluster, &own, Horizon::Eventually, &nodes);
    let mut simulator = Simulator::new(cluster);
    simulator.set_limits(PlacementLimits::from(&own));
    let best_prefix = if nodes.in_use.is_empty() {
        BTreeSet::new()
    } else {
        best_prefix(&own, &mut simulator)
    };
    for (how, candidates) in [
        ("the node is empty", &nodes.empty),
        ("the node's pods have a cheaper place", &nodes.in_use),
    ] {
        for candidate in candidates {
            let node = candidate.node;
            let is_executed = options
                .execute_node_pools
                .iter()
                .any(|name| name == cluster.pool_name(candidate.pool));
            let limit = blockers.limit(node).map(|limit| {
                if is_executed {
                    limit.without_fix()
                } else {
                    limit
                }
            });
            // While nodes are within `consolidateAfter`, they accept no pods, so a simulation would not show the outcome.
            let needs_simulation = !cluster.nodes[node].is_settling && !best_prefix.contains(&node);
            let at_the_end = remaining.map(|nodes| nodes.get(cluster.node_name(node)));
            let at_the_end =
                at_the_end.filter(|kept| kept.is_none_or(|why| !why.is_unknown_to_karpenter()));
            let is_uncertain = needs_simulation && at_the_end.is_none_or(|kept| kept.is_some());
            if is_uncertain && limit.is_none() && !has_time() {
                verdicts.insert(node, AutoscalerVerdict::timed_out("Karpenter"));
                continue;
            }
            let blocker = limit
                .or_else(|| is_uncertain.then(|| blockers.obstacle(node, &mut simulator))?)
                .or_else(|| {
                    Some(
                        at_the_end??
                            .clone()
                            .after("Karpenter has removed other nodes"),
                    )
                });
            let verdict = match (blocker, waits.get(&node)) {
                (Some(blocker), _) => keeps(cluster, blocker),
                (None, Some(wait)) => removes(format!("{how}, but {}", wait.message)),
                (None, None) => removes(how.to_owned()),
            };
            verdicts.insert(node, verdict);
        }
    }
    verdicts
}

/// Returns the nodes of the multi-node command that Karpenter would choose now.
fn best_prefix(options: &PlanOptions, simulator: &mut Simulator<'_>) -> BTreeSet<NodeId> {
    let cluster = simulator.cluster;
    let candidates = NodePartition::of(cluster, options).in_use;
    let query = BudgetQuery {
        cluster,
        options,
        reason: UNDERUTILIZED,
        horizon: Horizon::Eventually,
    };
    let context = PlanContext::for_budgets(query, &candidates);
    let mut lanes = lanes::lanes(&context);
    lanes.truncate(1);
    // The binary search over at most 101 nodes takes 7 simulations.
    let mut simulations = 0..7;
    search(&context, &mut lanes, simulator, &mut || {
        simulations.next().is_some()
    });
    lanes
        .iter()
        .flat_map(|lane| &lane.found)
        .flat_map(|command| command.nodes(&context))
        .collect()
}

fn removes(message: String) -> AutoscalerVerdict {
    AutoscalerVerdict {
        name: "Karpenter",
        removes: true,
        reason: None,
        message,
        fix: None,
    }
}

fn keeps(
    cluster: &Cluster,
    Blocker {
        reason,
        message,
        fix,
        ..
    }: Blocker,
) -> AutoscalerVerdict {
    let fix = fix.map(|fix| fix.describe(cluster.options.setting_style));
    AutoscalerVerdict {
        name: "Karpenter",
        removes: false,
        reason: Some(reason.as_str()),
        message,
        fix,
    }
}
