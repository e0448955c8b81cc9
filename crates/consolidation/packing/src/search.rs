//! Repeats random changes, and keeps those that do not raise the cost by more than a threshold that falls to zero.

use std::array::from_fn;

use crate::amounts::{Amounts, MAX_RESOURCES};
use crate::bound::{Relaxation, Supply};
use crate::problem::{Problem, Step};
use crate::repack::Repacker;
use crate::state::{MAX_UNDO_LOG, State};
use crate::steps;

/// The first threshold, as a share of the cost of a node's pods.
const FIRST_THRESHOLD: f64 = 0.05;

/// The share of their worth with which usable free resources are credited.
const FREE_CREDIT: f32 = 0.15;

/// Each resource has at least this share of the total worth.
const MIN_WEIGHT: f32 = 0.1;

/// `has_time` is called once per this much work, which takes about a millisecond.
const WORK_PER_CHECK: usize = 200_000;

/// Smaller differences in cost are treated as rounding errors.
const TOLERANCE: f64 = 1e-9;

/// Returns the steps to the cheapest cluster that the search finds. `effort` scales the number of iterations, and is
/// normally 1. If `has_time` returns false, the best steps so far are returned. Otherwise the result is deterministic.
pub fn solve(problem: &Problem, effort: f64, has_time: &mut dyn FnMut() -> bool) -> Vec<Step> {
    let removable = problem.nodes.iter().filter(|node| node.is_removable);
    if removable.clone().all(|node| node.pods.is_empty()) {
        return Vec::new();
    }
    let node_count = removable.count() as f64;

    let mut search = Search::new(problem, node_count);
    let total_work = (effort * total_work(node_count)) as usize;
    let best_cost = search.run(total_work, has_time);

    if best_cost < 0.0 {
        steps::finish(search.repacker.state)
    } else {
        Vec::new()
    }
}

struct Search<'a> {
    repacker: Repacker<'a>,
    prices: Prices,
    first_threshold: f64,
    /// The [`Prices::credit`] of each bin after the last accepted change.
    credits: Vec<f64>,
    /// Scratch space for the bins that a change affects.
    changed: Vec<usize>,
}

impl<'a> Search<'a> {
    fn new(problem: &'a Problem, removable_nodes: f64) -> Self {
        let state = State::new(problem);
        let prices = Prices::new(&state);
        let credits = (0..state.bins.len())
            .map(|bin| prices.credit(&state, bin))
            .collect();

        Self {
            repacker: Repacker::new(state, prices.weights, prices.of_new_nodes),
            first_threshold: FIRST_THRESHOLD * prices.bound / removable_nodes,
            prices,
            credits,
            changed: Vec::new(),
        }
    }

    /// Leaves the best solution in the state, except as [`MAX_UNDO_LOG`] describes. Returns its [`State::cost`].
    fn run(&mut self, total_work: usize, has_time: &mut dyn FnMut() -> bool) -> f64 {
        let mut best_cost = 0.0;
        let mut next_check = 0;
        while self.repacker.work < total_work {
            if self.repacker.work >= next_check {
                next_check = self.repacker.work + WORK_PER_CHECK;
                if !has_time() {
                    break;
                }
            }

            let remaining = 1.0 - self.repacker.work as f64 / total_work as f64;
            let share = f64::from(self.repacker.random.fraction());
            let threshold = self.first_threshold * remaining * share + TOLERANCE;

            let checkpoint = self.repacker.state.checkpoint();
            if !self.try_change(checkpoint, threshold) {
                self.repacker.state.undo(checkpoint);
                continue;
            }

            // The final undo returns to the last commit. A full log is also committed, even if its solution is worse.
            let state = &mut self.repacker.state;
            if state.cost < best_cost - TOLERANCE || state.checkpoint() > MAX_UNDO_LOG {
                best_cost = state.cost;
                state.commit();
            }
        }

        self.repacker.state.undo(0);
        best_cost
    }

    /// Makes a random change. Returns false if the caller must undo it, because it is invalid or because the cost minus
    /// the credits rose by more than `threshold`.
    fn try_change(&mut self, checkpoint: usize, threshold: f64) -> bool {
        let max_cost = self.repacker.state.cost + threshold;
        // The credits are not known yet, and can make up for a higher cost.
        if !self.repacker.repack(max_cost + self.first_threshold) {
            return false;
        }

        let state = &mut self.repacker.state;
        state.changed_bins(checkpoint, &mut self.changed);
        self.credits.resize(state.bins.len(), 0.0);
        let gain: f64 = self
            .changed
            .iter()
            .map(|bin| self.prices.credit(state, *bin) - self.credits[*bin])
            .sum();

        let is_accepted = state.cost - gain <= max_cost && state.is_valid_since(checkpoint);
        if is_accepted {
            for &bin in &self.changed {
                self.credits[bin] = self.prices.credit(state, bin);
            }
        }
        is_accepted
    }
}

/// Returns the work for this many removable nodes. A small cluster gets more per node, because each node matters more.
fn total_work(nodes: f64) -> f64 {
    (3.5e6 * nodes.sqrt().max(nodes / 20.0)).min(1e6 * nodes)
}

/// What resources are worth in a problem.
struct Prices {
    /// The lower bound on the cost of the removable nodes' pods.
    bound: f64,
    /// The hourly worth of one unit of each resource.
    weights: Amounts,
    /// Unit prices at which no new node is worth more than it costs.
    of_new_nodes: Amounts,
    /// The requests of all pods, scaled to a worth of 1.
    typical_requests: Amounts,
}

impl Prices {
    fn new(state: &State<'_>) -> Self {
        let demand = state.pods.iter().fold(Amounts::default(), |sum, pod| {
            sum + state.requests[pod.class]
        });
        let (bound, unit_prices) = relax(state, demand).solve();
        let unit_prices = Amounts(from_fn(|resource| unit_prices[resource] as f32));

        // A resource that is not scarce in total can still be scarce on one node.
        let floor = Amounts(demand.0.map(|total| {
            if total > 0.0 {
                MIN_WEIGHT * bound as f32 / total
            } else {
                0.0
            }
        }));
        let weights = unit_prices + floor;
        let typical_requests = demand.scaled(1.0 / demand.dot(weights).max(f32::MIN_POSITIVE));

        Self {
            bound,
            weights,
            of_new_nodes: unit_prices,
            typical_requests,
        }
    }

    /// Returns a bonus for a bin's free resources. It guides the search while the cost does not change, because it is
    /// highest if the free resources are in the proportions that pods request.
    fn credit(&self, state: &State<'_>, index: usize) -> f64 {
        if !state.is_open(index) {
            return 0.0;
        }

        let bin = &state.bins[index];
        let free_worth = bin.free.dot(self.weights);
        let usable_worth = (0..MAX_RESOURCES)
            .filter(|&resource| {
                self.typical_requests.0[resource] > 0.0 && bin.size.0[resource] > 0.0
            })
            .map(|resource| bin.free.0[resource] / self.typical_requests.0[resource])
            .fold(free_worth, f32::min);

        // Removing an unused node must remain a gain.
        f64::from(FREE_CREDIT * usable_worth).min(bin.price / 2.0)
    }
}

/// Returns the problem of supplying `demand` from the removable nodes and from new ones.
fn relax(state: &State<'_>, demand: Amounts) -> Relaxation {
    let supply = |price: f64, size: Amounts| Supply {
        price,
        amounts: size.0.map(f64::from).to_vec(),
    };

    let removable = state
        .bins
        .iter()
        .zip(&state.problem.nodes)
        .filter(|(_, node)| node.is_removable)
        .map(|(bin, _)| supply(bin.price, bin.size));
    let offers = state
        .problem
        .families
        .iter()
        .zip(&state.offer_sizes)
        .flat_map(|(family, sizes)| family.offers.iter().zip(sizes))
        .map(|(offer, size)| supply(offer.price, *size));

    Relaxation {
        demand: demand.0.map(f64::from).to_vec(),
        required: Vec::new(),
        optional: removable.collect(),
        offers: offers.collect(),
    }
}
