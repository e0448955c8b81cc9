//! Finds a step that Execute mode can start now. Unlike the target, it skips no wait and estimates no price.

use belay_plan_types::PlanOptions;
use belay_simulate::builder::Projection;
use belay_simulate::ids::{Id as _, PodId};
use belay_simulate::model::Cluster;
use belay_simulate::scheduler::{PlacementLimits, Simulator};

use super::translate::Translation;
use super::{is_optimizable, needs, order, validate};
use crate::NodeClaimNeeds;
use crate::blockers::candidates;
use crate::budget::{BudgetQuery, Horizon, UNDERUTILIZED};
use crate::candidate::Candidate;
use crate::context::PlanContext;
use crate::removal::{NewNode, Removal, To};
use crate::savings::launch::Steps;

/// The maximum number of nodes that a step removes.
///
/// The limit applies to all steps of the search together. Otherwise the search would scatter its savings over many
/// steps, and the first step might only prepare later ones.
const MAX_NODES: usize = 20;

/// The share of its savings that a step can lose if its new nodes get alternative instance types.
const ALTERNATIVES_SHARE: f64 = 0.5;

/// Returns the optimizer's best valid step, and the needs of each of its new nodes.
///
/// No node is launched in `closed_pools`. Each moved pod must save `move_cost` per hour.
/// `project` returns the projection of the objects that `cluster` was built from.
pub(crate) fn first_step(
    cluster: &Cluster,
    options: &PlanOptions,
    closed_pools: &[&str],
    move_cost: f64,
    project: &dyn Fn() -> Projection,
    has_time: &mut dyn FnMut() -> bool,
) -> Option<(Removal, Vec<NodeClaimNeeds>)> {
    let mut candidates = candidates::find(cluster, options).eligible;
    candidates.retain(|candidate| is_optimizable(cluster, candidate));
    if candidates.is_empty() {
        return None;
    }
    let mut translation = translate(cluster, options, &candidates, closed_pools);
    translation.problem.move_cost = move_cost;
    let solution = belay_packing::solve(&translation.problem, 1.0, has_time);
    if solution.is_empty() {
        return None;
    }
    let orders = order::first_steps(cluster, &translation, &solution);
    let valid = validate::validate(
        cluster,
        &project(),
        &Steps::default(),
        options.min_savings,
        &translation,
        &solution,
        &orders,
    );
    let removal = valid.steps.into_iter().flatten().next()?;
    let claims = node_claims(&PlanContext::new(cluster, options, &candidates), &removal)?;
    Some((removal, claims))
}

fn translate(
    cluster: &Cluster,
    options: &PlanOptions,
    candidates: &[Candidate],
    closed_pools: &[&str],
) -> Translation {
    let mut translation = Translation::new(cluster, options, candidates);
    let query = BudgetQuery {
        cluster,
        options,
        reason: UNDERUTILIZED,
        horizon: Horizon::Now,
    };
    translation.add_budgets(query, candidates, MAX_NODES);
    let problem = &mut translation.problem;
    let quota = problem.quotas.len();
    problem.quotas.push(MAX_NODES as i64);
    for candidate in candidates {
        problem.nodes[candidate.node.index()]
            .quota_changes
            .push((quota, -1));
    }
    let mut simulator = Simulator::new(cluster);
    simulator.set_limits(PlacementLimits::from(options));
    let destinations = simulator.destinations();
    for node in cluster
        .nodes
        .ids()
        .filter(|node| !destinations.contains(*node))
    {
        problem.nodes[node.index()].free.fill(0);
    }
    // The families remain, so that pods do not fall back to a pool with a lower weight.
    for (family, offers) in problem.families.iter_mut().zip(&translation.offers) {
        if offers.first().is_some_and(|offer| {
            closed_pools.contains(&cluster.pool_name(offer.template(cluster).pool))
        }) {
            family.offers.clear();
        }
    }
    translation
}

/// Returns the needs of each new node of the first step.
fn node_claims(context: &PlanContext<'_>, removal: &Removal) -> Option<Vec<NodeClaimNeeds>> {
    let surcharge = ALTERNATIVES_SHARE * removal.savings(context.cluster)?
        / removal.new_nodes.len().max(1) as f64;
    let claim = |(number, node): (usize, &NewNode)| {
        let arrivals = removal
            .moves
            .iter()
            .filter(|(_, to)| matches!(to, To::NewNode(other) if *other == number));
        let pods: Vec<PodId> = arrivals.map(|(pod, _)| *pod).collect();
        needs::for_node(context, node, &pods, node.replacement.price + surcharge)
    };
    removal.new_nodes.iter().enumerate().map(claim).collect()
}
