//! Which nodes could go now, pool by pool, and why not the others.
//!
//! Candidates are grouped into lanes, each lane is searched for sets of nodes that could go together, and of all that was
//! found the best is the plan. The lanes take turns, so that none uses up another's time; whoever asks says after each set
//! whether there is time for another.

mod balanced;
mod budget;
mod candidates;
mod command;
mod describe;
mod diagnosis;
mod execute;
mod handed_over;
mod lanes;
mod moment;
mod node_claim;
mod options;
mod pools;
mod report;
mod room;
mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use diagnosis::TIME_WAS_UP;
pub use execute::{
    Invalid, Replaced, ValidationFailure, choose_command, disregard_taint, unread_for_commands, validate,
};
pub use handed_over::{RefusedPool, refused_pools};
pub use moment::next_moment;
pub use node_claim::NodeClaimNeeds;
pub use options::{Coverage, PlanOptions, Search, ZoneBudget};
pub use pools::{KeptBy, Outcome, PoolSummary, Tally, by_pool};
pub use report::{
    CommandReport, Excluded, LaneBudget, LaneReport, LaneResult, Move, Obstacle, Plan, ReplacementReport,
};

pub use crate::simulation::{Destinations, Isolation};
pub use crate::unread::Unread;

use crate::cluster::Cluster;
use crate::ids::{NodeId, PoolId};
use crate::simulation::Simulator;
use balanced::Totals;
use budget::{Budgets, UNDERUTILIZED};
use candidates::{Candidate, Candidates};
use command::Command;
use lanes::Lane;
use room::Room;

/// What is known before any set is simulated.
pub(crate) struct PlanContext<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) options: &'a PlanOptions,
    pub(crate) candidates: &'a [Candidate],
    pub(crate) budgets: Budgets,
    /// For each candidate the numbers of the limits that it meets.
    pub(crate) limits: Vec<Box<[usize]>>,
    pub(crate) totals: BTreeMap<PoolId, Totals>,
    pub(crate) room: Room,
}

impl<'a> PlanContext<'a> {
    fn new(cluster: &'a Cluster, options: &'a PlanOptions, candidates: &'a [Candidate]) -> Self {
        let budgets = Budgets::new(cluster, UNDERUTILIZED, options);
        let limits = budgets.met_by(cluster, candidates);
        let (totals, room) = (balanced::totals(cluster), Room::new(cluster, candidates));
        Self { cluster, options, candidates, budgets, limits, totals, room }
    }

    /// The names of these candidates, in ascending order.
    fn names(&self, set: &[usize]) -> Vec<&'a str> {
        let mut names: Vec<&str> = set.iter().map(|one| self.cluster.node_name(self.candidates[*one].node)).collect();
        names.sort_unstable();
        names
    }

    /// What these candidates cost an hour together; absent where that of one is not known.
    fn price(&self, set: &[usize]) -> Option<f64> {
        set.iter().map(|candidate| self.candidates[*candidate].price).sum()
    }
}

/// Plans. `has_time` is asked before each set whether there is time for it.
pub fn plan(cluster: &Cluster, options: &PlanOptions, has_time: &mut dyn FnMut() -> bool) -> Plan {
    let Candidates { eligible, excluded } = candidates::find(cluster, options);
    let context = PlanContext::new(cluster, options, &eligible);
    let mut lanes = lanes::lanes(&context);
    // Where time was up the last time, those come first that had none.
    let first = lanes.iter().position(|lane| Some(&lane.name) == options.begin_with.as_ref()).unwrap_or_default();
    lanes.rotate_left(first);
    let mut simulator = Simulator::new(cluster);
    simulator.limit(options.placement_limits());
    search(&context, &mut lanes, &mut simulator, has_time);
    // Of those that had fewest sets the first in this plan's order, so that plan after plan comes round to all.
    let open = lanes.iter().filter(|lane| !lane.is_over());
    let next_lane = open.min_by_key(|lane| lane.sets).map(|lane| lane.name.clone());
    lanes.sort_by_key(|lane| lane.place);
    let commands = choose(&context, &lanes, &mut simulator);
    describe::describe(&context, lanes, &commands, &excluded, next_lane, &mut simulator)
}

/// Each lane in turn: first what Karpenter tries, then one more set at a time.
fn search(
    context: &PlanContext<'_>,
    lanes: &mut [Lane],
    simulator: &mut Simulator<'_>,
    has_time: &mut dyn FnMut() -> bool,
) {
    for lane in lanes.iter_mut() {
        while lane.is_in_first_round() {
            if !has_time() {
                return;
            }
            lane.step(context, simulator);
        }
    }
    loop {
        let mut is_busy = false;
        for lane in lanes.iter_mut().filter(|lane| !lane.is_over()) {
            if !has_time() {
                return;
            }
            lane.step(context, simulator);
            is_busy = true;
        }
        if !is_busy {
            return;
        }
    }
}

/// The best command, and those that stay valid after it.
fn choose(context: &PlanContext<'_>, lanes: &[Lane], simulator: &mut Simulator<'_>) -> Vec<Command> {
    let mut found: Vec<&Command> = lanes.iter().flat_map(|lane| &lane.found).collect();
    found.sort_by(|one, other| one.compare(other, context));
    let mut chosen: Vec<Command> = Vec::new();
    let (cluster, mut left) = (context.cluster, context.budgets.left());
    for command in found {
        if chosen.is_empty() {
            left.take_all(context, &command.set);
            simulator.carry_out(&command.nodes(context), &command.fit);
            chosen.push(command.clone());
            continue;
        }
        // A node that is gone, or that got pods, stays out of it.
        let is_touched = |node: NodeId| chosen.iter().any(|earlier| earlier.touches(context, node));
        if command.nodes(context).into_iter().any(is_touched) || !left.clone().take_all(context, &command.set) {
            continue;
        }
        if let Ok(mut valid) = Command::find(context, simulator, &command.set)
            && !chosen.iter().any(|earlier| earlier.shares_limits(&valid, cluster))
        {
            valid.lane.clone_from(&command.lane);
            left.take_all(context, &valid.set);
            simulator.carry_out(&valid.nodes(context), &valid.fit);
            chosen.push(valid);
        }
    }
    chosen
}
