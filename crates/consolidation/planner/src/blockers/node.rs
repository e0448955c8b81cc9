//! Decides what blocks the removal of one node.

use std::collections::HashMap;

use belay_messages::Reason;
use belay_plan::PlanOptions;
use belay_scheduler::ids::NodeId;
use belay_scheduler::model::Cluster;
use belay_scheduler::scheduler::Simulator;

use super::blocker::{Blocker, Fix};
use super::partition::NodePartition;
use super::what_if::{Assumption, would_help};
use super::{limits, obstacles};
use crate::budget::{BudgetQuery, EMPTY, Horizon, UNDERUTILIZED};
use crate::context::PlanContext;

/// The blockers of some nodes at one horizon. Messages are only built on request.
pub(crate) struct Blockers<'a> {
    horizon: Horizon,
    empty: PlanContext<'a>,
    in_use: PlanContext<'a>,
    nodes: HashMap<NodeId, Eligibility<'a>>,
}

/// A node's exclusion, or its index among the candidates of its kind.
#[derive(Clone, Copy)]
enum Eligibility<'a> {
    Excluded(&'a Blocker),
    Empty(usize),
    InUse(usize),
}

impl<'a> Blockers<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        options: &'a PlanOptions,
        horizon: Horizon,
        nodes: &'a NodePartition,
    ) -> Self {
        let mut eligibility = HashMap::new();
        for (node, blocker) in &nodes.excluded {
            eligibility.insert(*node, Eligibility::Excluded(blocker));
        }
        for (index, candidate) in nodes.empty.iter().enumerate() {
            eligibility.insert(candidate.node, Eligibility::Empty(index));
        }
        for (index, candidate) in nodes.in_use.iter().enumerate() {
            eligibility.insert(candidate.node, Eligibility::InUse(index));
        }

        let query = |reason| BudgetQuery {
            cluster,
            options,
            reason,
            horizon,
        };
        Self {
            horizon,
            empty: PlanContext::for_budgets(query(EMPTY), &nodes.empty),
            in_use: PlanContext::for_budgets(query(UNDERUTILIZED), &nodes.in_use),
            nodes: eligibility,
        }
    }

    /// Returns what blocks removal of the node on its own. Without a simulator, it finds no obstacles, and omits the
    /// [`Fix::Change`] of an excluded node, because only a simulation shows whether that change is enough.
    pub(crate) fn of(
        &self,
        node: NodeId,
        simulator: Option<&mut Simulator<'_>>,
    ) -> Option<Blocker> {
        if let Eligibility::Excluded(blocker) = *self.nodes.get(&node)? {
            let is_worth_advising = match blocker.fix {
                Some(Fix::Change(_)) => simulator.is_some_and(|simulator| {
                    would_help(simulator, node, Assumption::NodeIsCandidate)
                }),
                Some(Fix::Repair(_) | Fix::LowerMinSavings) | None => true,
            };
            return Some(if is_worth_advising {
                blocker.clone()
            } else {
                blocker.clone().without_fix()
            });
        }

        let obstacle = simulator.and_then(|simulator| self.obstacle(node, simulator));
        match (obstacle, self.limit(node)) {
            // Lowering the minimum size would not be enough.
            (Some(_), Some(limit)) if limit.reason == Reason::MinSize => Some(limit.without_fix()),
            (obstacle, limit) => obstacle.or(limit),
        }
    }

    /// Returns the budget or minimum size that does not allow removing the candidate.
    pub(crate) fn limit(&self, node: NodeId) -> Option<Blocker> {
        let (context, index, is_empty) = match *self.nodes.get(&node)? {
            Eligibility::Excluded(_) => return None,
            Eligibility::Empty(index) => (&self.empty, index, true),
            Eligibility::InUse(index) => (&self.in_use, index, false),
        };
        let limit = limits::first_exhausted(context, &[index])?;

        Some(if is_empty && self.horizon == Horizon::Now {
            limits::exhausted_for_empty_nodes(context.cluster, limit)
        } else {
            limits::exhausted(context.cluster, limit)
        })
    }

    /// Returns the budget that can prevent every merge with the candidate.
    pub(super) fn merge_limit(&self, node: NodeId) -> Option<Blocker> {
        let Eligibility::InUse(index) = *self.nodes.get(&node)? else {
            return None;
        };
        limits::prevents_merge(&self.in_use, index)
    }

    /// Returns why the candidate's pods have no cheaper place.
    pub(crate) fn obstacle(&self, node: NodeId, simulator: &mut Simulator<'_>) -> Option<Blocker> {
        let Eligibility::InUse(index) = *self.nodes.get(&node)? else {
            return None;
        };
        obstacles::of_candidate(&self.in_use, simulator, index)
    }
}
