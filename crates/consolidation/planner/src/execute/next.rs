//! Chooses the next step: the optimizer's first step, or otherwise the best command.
//!
//! The optimizer runs on the nodes that the budgets and `consolidateAfter` allow to be removed now, and its first valid
//! step becomes the command. If it finds none, if steering is disabled, or with [`Search::Prefixes`], the search for
//! commands is used. The nodes of concurrent commands count against the budgets, and their destinations and
//! replacements are reserved.

use std::collections::BTreeMap;
use std::slice;

use belay_objects::Options;
use belay_plan::{Move, PlanOptions};
use belay_scheduler::builder::{Builder, Projection};
use belay_scheduler::model::Cluster;
use belay_scheduler::scheduler::Search;
use jiff::Timestamp;

use super::pacing::move_cost;
use super::{ExpectedReplacement, StartedStep, choose_command, exceeds_limits, place, validate};
use crate::NodeClaimNeeds;
use crate::removal::{Removal, named_moves};
use crate::savings::first_step;

/// The input of [`next_step`].
#[derive(Clone, Copy, Debug)]
pub struct StepQuery<'a> {
    pub builder: &'a Builder,
    /// The result of `builder.clone().finish(now, options)`.
    pub cluster: &'a Cluster,
    pub now: Timestamp,
    pub options: &'a Options,
    pub plan_options: &'a PlanOptions,
    /// The pools from which nodes can be removed.
    pub pools: &'a [String],
    /// The pools in which no node can be launched.
    pub paused_pools: &'a [String],
    /// The number of pods that Belay evicted recently and before the last change of the load, by pool.
    pub recent_evictions: &'a BTreeMap<String, usize>,
    /// Whether pods can be steered to their planned nodes. The optimizer's steps are packed too tightly to work otherwise.
    pub can_steer: bool,
}

/// Nodes to remove together, and the new nodes to launch first.
#[derive(Clone, Debug, PartialEq)]
pub struct NextStep {
    /// The sorted names of the nodes to remove.
    pub nodes: Vec<String>,
    /// The sorted pools of the nodes to remove.
    pub node_pools: Vec<String>,
    pub new_nodes: Vec<PlannedNode>,
    /// All moved pods. A destination is the name of an existing node or of a [`PlannedNode`].
    pub moves: Vec<Move>,
}

impl NextStep {
    /// Names the nodes and pods of a removal. `needs` is empty, or has an entry for each new node.
    fn new(cluster: &Cluster, removal: &Removal, needs: Vec<NodeClaimNeeds>) -> Self {
        let names = removal.new_node_names(cluster);
        let moves = named_moves(cluster, slice::from_ref(removal), &names);

        let mut needs = needs.into_iter();
        let mut new_nodes = Vec::new();
        for (node, name) in removal.new_nodes.iter().zip(names) {
            new_nodes.push(PlannedNode {
                name,
                node_pool: node.pool_name(cluster).to_owned(),
                needs: needs.next(),
            });
        }

        Self {
            nodes: removal.node_names(cluster),
            node_pools: removal.pool_names(cluster),
            new_nodes,
            moves,
        }
    }
}

/// A node that a step launches.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedNode {
    /// A placeholder, such as `general (new 1)`.
    pub name: String,
    pub node_pool: String,
    /// `None` for the replacement of a command, whose needs [`validate`] computes.
    pub needs: Option<NodeClaimNeeds>,
}

/// Returns a step that can start now and that passes [`validate`] or [`place`].
///
/// `has_time` receives `true` if a search may use the time that the caller reserves for the last search.
pub fn next_step(
    query: &StepQuery<'_>,
    has_time: &mut dyn FnMut(bool) -> bool,
) -> Option<NextStep> {
    // In `PlanOptions`, an empty list would mean all pools.
    if query.pools.is_empty() {
        return None;
    }

    let uses_optimizer = query.can_steer && query.plan_options.search == Search::Full;
    if !uses_optimizer {
        return command_step(query, 0.0, has_time);
    }

    let move_cost = move_cost(query.cluster, query.pools, query.recent_evictions);
    if let Some(step) = optimized_step(query, move_cost, &mut || has_time(false)) {
        return Some(step);
    }

    // If the optimizer timed out, the commands get the time that is reserved for the last search.
    let has_timed_out = !has_time(false);
    command_step(query, move_cost, &mut |is_last| {
        has_time(is_last || has_timed_out)
    })
}

/// Returns the optimizer's first step, if it is valid. The search charges `move_cost` per hour for each moved pod.
fn optimized_step(
    query: &StepQuery<'_>,
    move_cost: f64,
    has_time: &mut dyn FnMut() -> bool,
) -> Option<NextStep> {
    let cluster = query.cluster;
    let options = PlanOptions {
        node_pools: query.pools.to_vec(),
        is_executed: true,
        ..query.plan_options.clone()
    };

    // The projection copies all objects, so it is only built if there is a solution to validate.
    let project = || Projection::new(query.builder.clone(), query.now, query.options.clone()).0;
    let closed_pools = closed_pools(query);
    let (removal, needs) = first_step(
        cluster,
        &options,
        &closed_pools,
        move_cost,
        &project,
        has_time,
    )?;

    let step = NextStep::new(cluster, &removal, needs);
    is_valid(cluster, &options, &step).then_some(step)
}

/// Returns the pools in which no node can be launched, because they exceed their limits or are paused.
fn closed_pools<'a>(query: &StepQuery<'a>) -> Vec<&'a str> {
    let cluster = query.cluster;
    let full_pools = cluster
        .offers
        .templates
        .iter()
        .filter(|template| exceeds_limits(template))
        .map(|template| cluster.pool_name(template.pool));
    let paused_pools = query.paused_pools.iter().map(String::as_str);

    full_pools.chain(paused_pools).collect()
}

/// Returns whether a step of the optimizer passes [`validate`], or [`place`] if it launches no node.
fn is_valid(cluster: &Cluster, options: &PlanOptions, step: &NextStep) -> bool {
    if !step.new_nodes.is_empty() {
        let pools = step
            .new_nodes
            .iter()
            .map(|node| node.node_pool.clone())
            .collect();
        let expected = ExpectedReplacement::PlannedNodesIn(pools);
        return validate(cluster, options, &step.nodes, &expected).is_ok();
    }

    // A tight packing is only found with the planned moves.
    let moves: Vec<_> = step
        .moves
        .iter()
        .map(|planned| (planned.pod.clone(), planned.to.clone()))
        .collect();
    let started = StartedStep {
        nodes: &step.nodes,
        node_claims: &[],
        moves: &moves,
    };
    place(cluster, options, &started).is_ok()
}

/// Returns the best command that saves enough, and that launches no node in a paused pool.
fn command_step(
    query: &StepQuery<'_>,
    move_cost: f64,
    has_time: &mut dyn FnMut(bool) -> bool,
) -> Option<NextStep> {
    let is_wanted = |removal: &Removal| {
        saves_enough(query, move_cost, removal) && !launches_in_paused_pool(query, removal)
    };
    let removal = choose_command(
        query.cluster,
        query.plan_options,
        query.pools,
        &is_wanted,
        has_time,
    )?;

    Some(NextStep::new(query.cluster, &removal, Vec::new()))
}

/// Returns whether a command meets the minimum savings. With a replacement, it must also save `move_cost` per moved
/// pod. A command without a replacement needs no prices.
fn saves_enough(query: &StepQuery<'_>, move_cost: f64, removal: &Removal) -> bool {
    let cluster = query.cluster;
    let only_deletes = removal.new_nodes.is_empty();
    let (Some(savings), Some(price)) = (removal.savings(cluster), removal.price(cluster)) else {
        return only_deletes;
    };

    let is_worth_moves = only_deletes || savings >= move_cost * removal.moves.len() as f64;
    let min_savings = query.plan_options.effective_min_savings();
    is_worth_moves && min_savings.is_met(savings, price)
}

fn launches_in_paused_pool(query: &StepQuery<'_>, removal: &Removal) -> bool {
    removal
        .new_nodes
        .iter()
        .map(|node| node.pool_name(query.cluster))
        .any(|pool| query.paused_pools.iter().any(|paused| paused == pool))
}
