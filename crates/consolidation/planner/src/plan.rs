//! Searches for the nodes that can be removed now.

use belay_plan::{Plan, PlanOptions};
use belay_scheduler::model::Cluster;
use belay_scheduler::scheduler::{PlacementLimits, Simulator};

use crate::blockers::candidates;
use crate::context::PlanContext;
use crate::describe::describe;
use crate::lanes::{self, Lane};

/// Computes a consolidation plan. Calls `has_time` before each set, and stops searching when it returns false.
pub fn plan(cluster: &Cluster, options: &PlanOptions, has_time: &mut dyn FnMut() -> bool) -> Plan {
    let candidates = candidates::find(cluster, options);
    let context = PlanContext::new(cluster, options, &candidates.eligible);
    let mut simulator = Simulator::new(cluster);
    simulator.set_limits(PlacementLimits::from(options));

    // If the previous search timed out, start with the unfinished lane that it searched least.
    let mut lanes = lanes::create(&context);
    if let Some(name) = &options.first_lane
        && let Some(first) = lanes.iter().position(|lane| lane.name == *name)
    {
        lanes.rotate_left(first);
    }

    lanes::search(&context, &mut lanes, &mut simulator, has_time);
    let next_lane = least_searched_lane(&lanes);

    lanes.sort_by_key(|lane| lane.report_position);
    let commands = lanes::choose_commands(&context, &lanes, &mut simulator);

    describe(
        &context,
        lanes,
        &commands,
        &candidates,
        next_lane,
        &mut simulator,
    )
}

/// Returns the name of the unfinished lane that simulated the fewest sets. The next plan starts with it, so that plans
/// reach every lane.
fn least_searched_lane(lanes: &[Lane]) -> Option<String> {
    lanes
        .iter()
        .filter(|lane| !lane.is_finished())
        .min_by_key(|lane| lane.sets)
        .map(|lane| lane.name.clone())
}
