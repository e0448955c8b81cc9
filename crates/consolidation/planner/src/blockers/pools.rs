//! Summarizes a plan by pool: which nodes can be removed, what blocks the rest, and whether there is a single blocker.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_messages::Reason;
use belay_plan::{CommandReport, HourlyPrice, KeptBy, NodeOutcome, Plan, PlanOptions, PoolSummary};
use belay_scheduler::ids::{NodeId, PoolId};
use belay_scheduler::model::Cluster;
use belay_scheduler::scheduler::{PlacementLimits, Simulator};

use super::blocker::{Blocker, BlockingObject};
use super::candidates::{self, Candidates};
use super::limits;
use super::what_if::sole_blockers;
use crate::context::PlanContext;

/// Summarizes each pool that has selected nodes, keyed by name. `plan` must come from the same cluster and options.
pub fn summarize_pools(
    cluster: &Cluster,
    options: &PlanOptions,
    plan: &Plan,
) -> BTreeMap<String, PoolSummary> {
    let Candidates {
        eligible, excluded, ..
    } = candidates::find(cluster, options);
    let context = PlanContext::new(cluster, options, &eligible);
    let commands: Vec<&CommandReport> = plan.command.iter().chain(&plan.further).collect();

    let candidate_outcomes = candidate_outcomes(&context, plan, &commands);
    let excluded_outcomes = excluded
        .iter()
        .map(|(node, exclusion)| (*node, NodeOutcome::Blocked(exclusion.reason)));
    let mut pools = tally_by_pool(
        cluster,
        candidate_outcomes.into_iter().chain(excluded_outcomes),
    );

    for command in commands {
        for (pool, savings) in savings_by_pool(&context, command) {
            pools.entry(pool).or_default().savings_per_hour += savings;
        }
    }

    // After a timeout, a pool may have removable nodes that the search did not reach.
    if plan.next_lane.is_none() {
        let mut simulator = Simulator::new(cluster);
        simulator.set_limits(PlacementLimits::from(options));
        for (&pool, summary) in &mut pools {
            if summary.nodes.contains_key(&NodeOutcome::Removed) {
                continue;
            }
            summary.kept_by = closed_budget(&context, pool)
                .or_else(|| single_blocker(&mut simulator, &excluded, pool))
                .or_else(|| single_blocking_pod(&context, plan, pool))
                .and_then(|blocker| kept_by(cluster.pool_name(pool), blocker));
        }
    }

    by_name(cluster, pools)
}

/// Classifies each candidate. For a node that remains, a single-node obstacle takes precedence over a used-up budget.
fn candidate_outcomes(
    context: &PlanContext<'_>,
    plan: &Plan,
    commands: &[&CommandReport],
) -> Vec<(NodeId, NodeOutcome)> {
    let name_of = |candidate: usize| {
        context
            .cluster
            .node_name(context.candidates[candidate].node)
    };
    let removed_nodes: BTreeSet<&str> = commands
        .iter()
        .flat_map(|command| &command.nodes)
        .map(String::as_str)
        .collect();
    let single_node_obstacles: HashMap<&str, Reason> = plan
        .lanes
        .iter()
        .flat_map(|lane| &lane.obstacles)
        .filter(|obstacle| obstacle.nodes.len() == 1)
        .map(|obstacle| (&*obstacle.nodes[0], obstacle.reason))
        .collect();

    let removed: Vec<usize> = (0..context.candidates.len())
        .filter(|candidate| removed_nodes.contains(name_of(*candidate)))
        .collect();
    let mut remaining_budget = context.budgets.remaining();
    remaining_budget.take_all(context, &removed);

    let mut outcomes = Vec::new();
    for (index, candidate) in context.candidates.iter().enumerate() {
        let name = name_of(index);
        let outcome = if removed_nodes.contains(name) {
            NodeOutcome::Removed
        } else if let Some(reason) = single_node_obstacles.get(name) {
            NodeOutcome::Blocked(*reason)
        } else if remaining_budget.allows(context, index) {
            NodeOutcome::Other
        } else {
            NodeOutcome::NoBudget
        };
        outcomes.push((candidate.node, outcome));
    }
    outcomes
}

/// Adds up the number and cost of each pool's nodes, by outcome.
fn tally_by_pool(
    cluster: &Cluster,
    outcomes: impl Iterator<Item = (NodeId, NodeOutcome)>,
) -> BTreeMap<PoolId, PoolSummary> {
    let mut pools: BTreeMap<PoolId, PoolSummary> = BTreeMap::new();
    for (node, outcome) in outcomes {
        let node = &cluster.nodes[node];
        let Some(pool) = node.pool else { continue };

        let summary = pools.entry(pool).or_default();
        let tally = summary.nodes.entry(outcome).or_default();
        tally.count += 1;
        tally.cost_per_hour += node.price.unwrap_or_default();
    }
    pools
}

fn by_name(
    cluster: &Cluster,
    pools: BTreeMap<PoolId, PoolSummary>,
) -> BTreeMap<String, PoolSummary> {
    let mut named: BTreeMap<String, PoolSummary> = BTreeMap::new();
    for (pool, summary) in pools {
        // A NodePool and a node group can have the same name.
        let name = cluster.pool_name(pool);
        let name = if named.contains_key(name) {
            format!("{name} (node group)")
        } else {
            name.to_owned()
        };
        named.insert(name, summary);
    }
    named
}

/// Splits a command's savings among the pools of its nodes, in proportion to node prices.
fn savings_by_pool(context: &PlanContext<'_>, command: &CommandReport) -> Vec<(PoolId, f64)> {
    let Some(savings) = command.savings_per_hour.map(HourlyPrice::as_f64) else {
        return Vec::new();
    };

    let is_removed = |name: &str| {
        command
            .nodes
            .binary_search_by(|node| node.as_str().cmp(name))
            .is_ok()
    };
    let prices: Vec<(PoolId, f64)> = context
        .candidates
        .iter()
        .filter(|candidate| is_removed(context.cluster.node_name(candidate.node)))
        .filter_map(|candidate| Some((candidate.pool, candidate.price?)))
        .collect();
    let total_price: f64 = prices.iter().map(|(_, price)| price).sum();
    if total_price <= 0.0 {
        return Vec::new();
    }

    prices
        .into_iter()
        .map(|(pool, price)| (pool, savings * price / total_price))
        .collect()
}

/// Describes what blocks a pool. Returns `None` if the blocker has no single object.
fn kept_by(pool: &str, blocker: Blocker) -> Option<KeptBy> {
    let object = blocker.object?;
    let is_named_in_message = match object {
        BlockingObject::NodeAnnotation(_) => false,
        BlockingObject::NodePool(_) | BlockingObject::PodDisruptionBudget(_) => true,
        BlockingObject::Pod(_) => blocker.reason == Reason::DoNotDisrupt,
        BlockingObject::PoolBudget(_) => blocker.reason == Reason::DisruptionBudget,
    };

    Some(KeptBy {
        node_pool: pool.to_owned(),
        by: object.to_string(),
        message: blocker.message,
        is_named_in_message,
    })
}

/// Returns the first exhausted limit if limits block all of the pool's candidates.
fn closed_budget(context: &PlanContext<'_>, pool: PoolId) -> Option<Blocker> {
    let pool_candidates = context.candidates_in(pool);
    let limit = limits::first_exhausted(context, &pool_candidates)?;
    let remaining_budget = context.budgets.remaining();
    if pool_candidates
        .iter()
        .any(|candidate| remaining_budget.allows(context, *candidate))
    {
        return None;
    }

    // A minimum size can span several pools.
    let object = BlockingObject::PoolBudget(context.cluster.pool_name(pool).to_owned());
    Some(limits::exhausted(context.cluster, limit).by(object))
}

/// Returns the annotation or PodDisruptionBudget that blocks an otherwise removable node, if the pool has only one.
fn single_blocker(
    simulator: &mut Simulator<'_>,
    excluded: &[(NodeId, Blocker)],
    pool: PoolId,
) -> Option<Blocker> {
    let cluster = simulator.cluster;
    let in_pool = excluded.iter().filter(|(node, blocker)| {
        cluster.nodes[*node].pool == Some(pool)
            && matches!(
                blocker.reason,
                Reason::DoNotDisrupt | Reason::PodDisruptionBudget
            )
    });

    let mut blockers = sole_blockers(simulator, in_pool);
    let first = blockers.next()?;
    let is_only_blocker = blockers.next().is_none();
    is_only_blocker.then(|| first.decisive.clone())
}

/// Returns the pod that causes all of the plan's obstacles for sets of the pool's nodes, if they have the same one.
fn single_blocking_pod(context: &PlanContext<'_>, plan: &Plan, pool: PoolId) -> Option<Blocker> {
    let pool_nodes: BTreeSet<&str> = context
        .candidates
        .iter()
        .filter(|candidate| candidate.pool == pool)
        .map(|candidate| context.cluster.node_name(candidate.node))
        .collect();
    let mut obstacles = plan
        .lanes
        .iter()
        .flat_map(|lane| &lane.obstacles)
        .filter(|obstacle| {
            obstacle
                .nodes
                .iter()
                .all(|node| pool_nodes.contains(&**node))
        });

    let first = obstacles.next()?;
    let pod = first.pod.as_ref()?;
    if obstacles.any(|other| other.pod != first.pod) {
        return None;
    }
    Some(Blocker::new(first.reason, &first.message).by(BlockingObject::Pod(pod.clone())))
}
