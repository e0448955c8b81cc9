//! Summarizes a plan by pool: which nodes can be removed, what blocks the rest, and whether there is a single blocker.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_plan_types::{
    CommandReport, HourlyPrice, KeptBy, NodeOutcome, Plan, PlanOptions, PoolSummary, Reason,
};
use belay_simulate::ids::{NodeId, PoolId};
use belay_simulate::model::Cluster;
use belay_simulate::scheduler::{PlacementLimits, Simulator};

use super::blocker::{Blocker, BlockingObject};
use super::candidates::{self, Candidates};
use super::limits;
use super::what_if::sole_blockers;
use crate::context::PlanContext;

/// Summarizes each pool that has nodes, keyed by name. `plan` must come from the same cluster and options.
pub fn by_pool(
    cluster: &Cluster,
    options: &PlanOptions,
    plan: &Plan,
) -> BTreeMap<String, PoolSummary> {
    let Candidates {
        eligible, excluded, ..
    } = candidates::find(cluster, options);
    let context = PlanContext::new(cluster, options, &eligible);
    let commands: Vec<&CommandReport> = plan.command.iter().chain(&plan.further).collect();
    let removed_nodes: BTreeSet<&str> = commands
        .iter()
        .flat_map(|command| &command.nodes)
        .map(String::as_str)
        .collect();
    let obstacles = plan
        .lanes
        .iter()
        .flat_map(|lane| &lane.obstacles)
        .filter(|one| one.nodes.len() == 1);
    let obstacles: HashMap<&str, Reason> =
        obstacles.map(|one| (&*one.nodes[0], one.reason)).collect();
    let is_removed =
        |candidate: &usize| removed_nodes.contains(cluster.node_name(eligible[*candidate].node));
    let mut remaining_budget = context.budgets.remaining();
    remaining_budget.take_all(
        &context,
        &(0..eligible.len()).filter(is_removed).collect::<Vec<_>>(),
    );
    let outcomes = eligible.iter().enumerate().map(|(index, candidate)| {
        let outcome = match obstacles.get(cluster.node_name(candidate.node)) {
            _ if is_removed(&index) => NodeOutcome::Removed,
            Some(reason) => NodeOutcome::Blocked(*reason),
            None if remaining_budget.allows(&context, index) => NodeOutcome::Other,
            None => NodeOutcome::NoBudget,
        };
        (candidate.node, outcome)
    });
    let mut pools: BTreeMap<PoolId, PoolSummary> = BTreeMap::new();
    for (node, outcome) in outcomes.chain(
        excluded
            .iter()
            .map(|(node, exclusion)| (*node, NodeOutcome::Blocked(exclusion.reason))),
    ) {
        let node = &cluster.nodes[node];
        let Some(pool) = node.pool else { continue };
        let tally = pools
            .entry(pool)
            .or_default()
            .nodes
            .entry(outcome)
            .or_default();
        tally.count += 1;
        tally.cost_per_hour += node.price.unwrap_or_default();
    }
    for (pool, savings) in commands
        .iter()
        .flat_map(|command| savings_by_pool(&context, command))
    {
        pools.entry(pool).or_default().savings_per_hour += savings;
    }
    // After a timeout, it is unknown whether a pool has removable nodes.
    if plan.next_lane.is_none() {
        let mut simulator = Simulator::new(cluster);
        simulator.set_limits(PlacementLimits::from(options));
        for (&pool, summary) in pools
            .iter_mut()
            .filter(|(_, summary)| !summary.nodes.contains_key(&NodeOutcome::Removed))
        {
            let blocker = closed_budget(&context, pool)
                .or_else(|| single_blocker(&mut simulator, &excluded, pool));
            let blocker = blocker.or_else(|| single_blocking_pod(&context, plan, pool));
            summary.kept_by = blocker.and_then(|blocker| kept_by(cluster.pool_name(pool), blocker));
        }
    }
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
    let is_removed = |name: &str| {
        command
            .nodes
            .binary_search_by(|node| node.as_str().cmp(name))
            .is_ok()
    };
    let removed = context
        .candidates
        .iter()
        .filter(|candidate| is_removed(context.cluster.node_name(candidate.node)));
    let prices: Vec<(PoolId, f64)> = removed
        .filter_map(|candidate| Some((candidate.pool, candidate.price?)))
        .collect();
    let total_price: f64 = prices.iter().map(|(_, price)| price).sum();
    let savings = command.savings_per_hour.map(HourlyPrice::as_f64);
    let Some(savings) = savings.filter(|_| total_price > 0.0) else {
        return Vec::new();
    };
    prices
        .into_iter()
        .map(|(pool, price)| (pool, savings * price / total_price))
        .collect()
}

fn kept_by(
    pool: &str,
    Blocker {
        reason,
        object,
        message,
        ..
    }: Blocker,
) -> Option<KeptBy> {
    let object = object?;
    let is_named_in_message = match object {
        BlockingObject::NodeAnnotation(_) => false,
        BlockingObject::NodePool(_) | BlockingObject::PodDisruptionBudget(_) => true,
        BlockingObject::Pod(_) => reason == Reason::DoNotDisrupt,
        BlockingObject::PoolBudget(_) => reason == Reason::DisruptionBudget,
    };
    Some(KeptBy {
        node_pool: pool.to_owned(),
        by: object.to_string(),
        message,
        is_named_in_message,
    })
}

/// Returns the first exhausted limit if limits block all of the pool's candidates.
fn closed_budget(context: &PlanContext<'_>, pool: PoolId) -> Option<Blocker> {
    let pool_candidates: Vec<usize> = (0..context.candidates.len())
        .filter(|one| context.candidates[*one].pool == pool)
        .collect();
    let remaining_budget = context.budgets.remaining();
    let limit = limits::first_exhausted(context, &pool_candidates)?;
    // A minimum size can span several pools.
    let object = BlockingObject::PoolBudget(context.cluster.pool_name(pool).to_owned());
    let is_closed = pool_candidates
        .iter()
        .all(|one| !remaining_budget.allows(context, *one));
    is_closed.then(|| limits::exhausted(context.cluster, limit).by(object))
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
    blockers.next().is_none().then(|| first.decisive.clone())
}

/// Returns the pod that caused every set of the pool's nodes to fail, if there is one.
fn single_blocking_pod(context: &PlanContext<'_>, plan: &Plan, pool: PoolId) -> Option<Blocker> {
    let pool_candidates = context
        .candidates
        .iter()
        .filter(|candidate| candidate.pool == pool);
    let pool_nodes: BTreeSet<&str> = pool_candidates
        .map(|candidate| context.cluster.node_name(candidate.node))
        .collect();
    let obstacles = plan.lanes.iter().flat_map(|lane| &lane.obstacles);
    let mut obstacles =
        obstacles.filter(|one| one.nodes.iter().all(|node| pool_nodes.contains(&**node)));
    let first = obstacles.next()?;
    let pod = first
        .pod
        .as_ref()
        .filter(|_| obstacles.all(|other| other.pod == first.pod))?;
    Some(Blocker::new(first.reason, &first.message).by(BlockingObject::Pod(pod.clone())))
}
