//! Converts search results into a [`Plan`].

use std::collections::BTreeMap;
use std::slice;

use belay_kube_rules::labels::{CAPACITY_TYPE, ZONE};
use belay_messages::Reason;
use belay_plan::{
    CommandReport, Excluded, HourlyPrice, LaneBudget, LaneReport, LaneResult, Obstacle, Plan,
    ReplacementReport,
};
use belay_scheduler::ids::NodeId;
use belay_scheduler::model::Cluster;
use belay_scheduler::model::requirement::Requirement;
use belay_scheduler::new_node::price::Replacement;
use belay_scheduler::scheduler::Simulator;
use belay_scheduler::unread::{QueryKind, unread};

use crate::blockers::candidates::Candidates;
use crate::blockers::obstacles::obstacle;
use crate::blockers::{Blocker, diagnosis, limits};
use crate::command::Command;
use crate::context::PlanContext;
use crate::lanes::Lane;
use crate::removal::named_moves;

/// The maximum number of obstacles that a plan explains. Each needs a simulation and a scan of all nodes, and runs
/// after the deadline.
const MAX_EXPLAINED: usize = 500;

/// The minimum number of obstacles that are explained for each lane. It takes precedence over the maximum.
const MIN_EXPLAINED_PER_LANE: usize = 10;

/// Builds the plan. `commands` has the best command first.
pub(super) fn describe(
    context: &PlanContext<'_>,
    lanes: Vec<Lane>,
    commands: &[Command],
    candidates: &Candidates,
    next_lane: Option<String>,
    simulator: &mut Simulator<'_>,
) -> Plan {
    let is_budget_limited = lanes.iter().any(|lane| lane.is_budget_limited(context));
    let exhausted = lanes.iter().all(Lane::is_finished) && !is_budget_limited;

    // Choosing the commands committed them, but the lanes were searched without them.
    simulator.reset();
    let max_explained = (MAX_EXPLAINED / lanes.len().max(1)).max(MIN_EXPLAINED_PER_LANE);
    let lanes: Vec<LaneReport> = lanes
        .into_iter()
        .map(|lane| lane_report(context, lane, max_explained, simulator))
        .collect();
    let diagnosis = diagnosis::diagnosis(context, &lanes, commands, candidates, simulator);

    let mut commands = commands
        .iter()
        .map(|command| command_report(context, command));
    let command = commands.next();
    let further = commands.collect();

    let excluded = candidates
        .excluded
        .iter()
        .map(|(node, exclusion)| excluded_report(context, *node, exclusion))
        .collect();

    Plan {
        planned_for: context.cluster.now,
        command,
        further,
        lanes,
        excluded,
        exhausted,
        diagnosis,
        unread: unread(context.cluster, QueryKind::Plan),
        next_lane,
    }
}

fn excluded_report(context: &PlanContext<'_>, node: NodeId, exclusion: &Blocker) -> Excluded {
    let cluster = context.cluster;
    Excluded {
        node: cluster.node_name(node).to_owned(),
        node_pool: cluster.nodes[node]
            .pool
            .map(|pool| cluster.pool_name(pool).to_owned()),
        reason: exclusion.reason,
        message: exclusion.message.clone(),
    }
}

fn command_report(context: &PlanContext<'_>, command: &Command) -> CommandReport {
    let cluster = context.cluster;
    let removal = command.to_removal(context, 0);
    let decision = if removal.new_nodes.is_empty() {
        "Delete"
    } else {
        "Replace"
    };
    let new_node_names = removal.new_node_names(cluster);

    CommandReport {
        decision,
        lane: command.lane.clone(),
        nodes: removal.node_names(cluster),
        node_pools: removal.pool_names(cluster),
        savings_per_hour: removal.savings(cluster).map(HourlyPrice::new),
        replacement: removal
            .new_nodes
            .first()
            .map(|node| replacement_report(context, &node.replacement)),
        moves: named_moves(cluster, slice::from_ref(&removal), &new_node_names),
    }
}

pub(super) fn replacement_report(
    context: &PlanContext<'_>,
    replacement: &Replacement,
) -> ReplacementReport {
    let cluster = context.cluster;
    let pool = cluster.offers.templates[replacement.template as usize].pool;
    let instance_types = replacement
        .types
        .iter()
        .map(|id| {
            cluster
                .text(cluster.offers.types[*id as usize].name)
                .to_owned()
        })
        .collect();

    ReplacementReport {
        node_pool: cluster.text(cluster.pools[pool].name).to_owned(),
        instance_types,
        zones: offered_values(cluster, replacement, ZONE),
        capacity_types: offered_values(cluster, replacement, CAPACITY_TYPE),
    }
}

/// Returns the sorted values of a label that the replacement allows, and that one of its offers has.
fn offered_values(cluster: &Cluster, replacement: &Replacement, label: &str) -> Vec<String> {
    let Some(key) = cluster.names.find(label) else {
        return Vec::new();
    };
    let requirement = replacement.requirements.get_or_exists(key);

    let offers = replacement
        .types
        .iter()
        .map(|type_id| &cluster.offers.types[*type_id as usize])
        .flat_map(|instance_type| instance_type.offers_for(cluster, &replacement.requirements));
    let mut values: Vec<String> = offers
        .filter_map(|offer| offer.requirements.get(key))
        .flat_map(Requirement::values)
        .filter(|value| requirement.allows(&cluster.names, **value))
        .map(|value| cluster.text(*value).to_owned())
        .collect();

    values.sort_unstable();
    values.dedup();
    values
}

fn lane_report(
    context: &PlanContext<'_>,
    lane: Lane,
    max_explained: usize,
    simulator: &mut Simulator<'_>,
) -> LaneReport {
    let budget = lane.budget(context);
    let result = if lane.candidates.is_empty() {
        LaneResult::TooFewCandidates
    } else if budget.as_ref().is_some_and(|budget| budget.left == 0) {
        LaneResult::NoBudget
    } else if !lane.found.is_empty() {
        LaneResult::Found
    } else if lane.is_finished() {
        LaneResult::NothingFound
    } else if lane.sets == 0 {
        LaneResult::NotVisited
    } else {
        LaneResult::Unfinished
    };

    LaneReport {
        candidates: lane.candidates.len(),
        budget,
        result,
        sets: lane.sets,
        searched_to_end: lane.is_finished(),
        obstacles: explain_refusals(context, &lane, max_explained, simulator),
        obstacles_left_out: lane.refused.len().saturating_sub(max_explained),
        name: lane.name,
    }
}

/// Explains up to `max_explained` of a lane's failed sets, smallest first. For each reason, it reports one obstacle per
/// pod. Of the obstacles without a pod, it reports one per single node, and one for all larger sets.
fn explain_refusals(
    context: &PlanContext<'_>,
    lane: &Lane,
    max_explained: usize,
    simulator: &mut Simulator<'_>,
) -> Vec<Obstacle> {
    let mut refused: Vec<_> = lane.refused.iter().collect();
    refused.sort_by_key(|(set, _)| set.len());

    let mut by_cause: BTreeMap<(Reason, Option<String>), Obstacle> = BTreeMap::new();
    for (set, refusal) in refused.into_iter().take(max_explained) {
        let obstacle = obstacle(context, set, *refusal, simulator);
        let subject = match &obstacle.pod {
            Some(pod) => Some(pod.clone()),
            None if set.len() == 1 => Some(obstacle.nodes[0].clone()),
            None => None,
        };

        let smallest = by_cause
            .entry((obstacle.reason, subject))
            .or_insert_with(|| obstacle.clone());
        if (obstacle.nodes.len(), &obstacle.nodes) < (smallest.nodes.len(), &smallest.nodes) {
            *smallest = obstacle;
        }
    }

    let mut obstacles: Vec<Obstacle> = by_cause.into_values().collect();
    obstacles.sort_by(|one, other| {
        (one.nodes.len(), &one.nodes, &one.pod).cmp(&(other.nodes.len(), &other.nodes, &other.pod))
    });
    obstacles
}

impl Lane {
    /// Returns how many of the lane's candidates can be removed together, or `None` if no budget applies.
    fn budget(&self, context: &PlanContext<'_>) -> Option<LaneBudget> {
        let limits = context.limits_for(&self.candidates);
        if limits.is_empty() {
            return None;
        }

        let removable = context
            .budgets
            .remaining()
            .select_allowed(context, self.candidates.iter().copied())
            .len();
        let because = match limits[..] {
            [limit] => limit.because(context.cluster),
            _ => limits::explain_by_pool(context.cluster, &limits),
        };

        Some(LaneBudget {
            left: removable,
            because,
        })
    }

    /// Returns whether a budget prevents removing all of the lane's candidates together.
    fn is_budget_limited(&self, context: &PlanContext<'_>) -> bool {
        self.budget(context)
            .is_some_and(|budget| budget.left < self.candidates.len())
    }
}
