//! Searches for the nodes that can be removed now.

use belay_plan_types::{Plan, PlanOptions};
use belay_simulate::model::Cluster;
use belay_simulate::scheduler::{PlacementLimits, Simulator};

use crate::blockers::candidates;
use crate::context::PlanContext;
use crate::describe;
use crate::lanes::{self, choose, search};

/// Computes a consolidation plan. Calls `has_time` before each set, and stops searching when it returns false.
pub fn plan(cluster: &Cluster, options: &PlanOptions, has_time: &mut dyn FnMut() -> bool) -> Plan {
    let candidates = candidates::find(cluster, options);
    let context = PlanContext::new(cluster, options, &candidates.eligible);
    let mut lanes = lanes::lanes(&context);
    // If the previous search timed out, start with the lanes that it did not reach.
    let first = lanes
        .iter()
        .position(|lane| Some(&lane.name) == options.begin_with.as_ref())
        .unwrap_or_default();
    lanes.rotate_left(first);
    let mut simulator = Simulator::new(cluster);
    simulator.set_limits(PlacementLimits::from(options));
    search(&context, &mut lanes, &mut simulator, has_time);
    // The next plan starts with the unfinished lane that simulated the fewest sets, so that plans reach every lane.
    let unfinished = lanes.iter().filter(|lane| !lane.is_finished());
    let next_lane = unfinished
        .min_by_key(|lane| lane.sets)
        .map(|lane| lane.name.clone());
    lanes.sort_by_key(|lane| lane.place);
    let commands = choose(&context, &lanes, &mut simulator);
    describe::describe(
        &context,
        lanes,
        &commands,
        &candidates,
        next_lane,
        &mut simulator,
    )
}
