//! Orders the optimizer's removals by their savings per moved pod, as far as the disruption budgets allow.
//!
//! Topology rules and the limits of pools can also depend on the order, so the caller must validate the result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use belay_packing::{Destination, Move, Step};
use belay_scheduler::ids::PoolId;
use belay_scheduler::model::Cluster;

use super::translate::Translation;

/// The moves of each step. A new node is launched in the first step that moves a pod to it.
pub(super) type Order = Vec<Vec<Move>>;

/// The maximum number of steps that [`first_steps`] offers in addition to those of [`best_first`].
const MAX_ALTERNATIVES: usize = 5;

/// Nodes that are removed in the same step.
#[derive(Default)]
struct Part {
    nodes: Vec<usize>,
    /// The new nodes that receive their pods.
    new_nodes: BTreeSet<usize>,
    moves: Vec<Move>,
}

/// The state after the steps so far.
#[derive(Clone)]
struct Progress<'a> {
    translation: &'a Translation,
    /// The price and pool of each new node that is not launched yet.
    unlaunched: Vec<Option<(f64, PoolId)>>,
    /// The change in the number of nodes that each budget counts.
    growth: Vec<i32>,
}

/// Returns up to two orders to try: one that regroups the nodes, and one that keeps each step together. A single step
/// needs no order.
pub(super) fn best_first(
    cluster: &Cluster,
    translation: &Translation,
    steps: &[Step],
) -> Vec<Order> {
    if steps.len() < 2 {
        return Vec::new();
    }

    let start = Progress::new(cluster, translation, steps);
    let parts = split_all(steps);
    let whole_steps = steps
        .iter()
        .map(|step| split(step, 0).into_iter().fold(Part::default(), Part::join))
        .collect();

    [parts, whole_steps]
        .iter()
        .filter_map(|parts| start.clone().schedule(parts.iter().collect()))
        .collect()
}

/// Returns alternatives for the first step, each as an order of one step, starting with those of [`best_first`].
/// Returns none if there are fewer than two `steps`. Execute mode plans again after each step, so a topology rule that
/// prevents a later step of an order does not matter.
pub(super) fn first_steps(
    cluster: &Cluster,
    translation: &Translation,
    steps: &[Step],
) -> Vec<Order> {
    if steps.len() < 2 {
        return Vec::new();
    }

    let mut firsts: Vec<Vec<Move>> = best_first(cluster, translation, steps)
        .into_iter()
        .filter_map(|order| order.into_iter().next())
        .collect();

    let start = Progress::new(cluster, translation, steps);
    let mut parts = split_all(steps);
    parts.sort_by_cached_key(|part| start.rank(part));
    for skipped in 0..MAX_ALTERNATIVES {
        let mut rest = parts.iter().skip(skipped).collect();
        firsts.push(start.clone().add_step(&mut rest));
    }

    firsts
        .into_iter()
        .filter(|moves| !moves.is_empty())
        .map(|moves| vec![moves])
        .collect()
}

fn split_all(steps: &[Step]) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut launched = 0;
    for step in steps {
        parts.extend(split(step, launched));
        launched += step.launched.len();
    }
    parts
}

/// Splits a step into parts. Nodes whose pods share a new node remain in one part, unless that node's number is below
/// `first_new`.
fn split(step: &Step, first_new: usize) -> Vec<Part> {
    let mut parts: Vec<Part> = Vec::new();
    for moves in step.moves.chunk_by(|one, other| one.from == other.from) {
        let new_nodes = moves.iter().filter_map(|moved| match moved.to {
            Destination::NewNode(number) => Some(number),
            Destination::Node(_) => None,
        });
        let part = Part {
            nodes: vec![moves[0].from],
            new_nodes: new_nodes.collect(),
            moves: moves.to_vec(),
        };

        let is_linked = |other: &mut Part| {
            part.new_nodes
                .range(first_new..)
                .any(|node| other.new_nodes.contains(node))
        };
        let linked = parts.extract_if(.., is_linked).reduce(Part::join);
        parts.push(linked.unwrap_or_default().join(part));
    }
    parts
}

impl Part {
    fn join(mut self, other: Self) -> Self {
        self.nodes.extend(other.nodes);
        self.new_nodes.extend(other.new_nodes);
        self.moves.extend(other.moves);
        self
    }

    /// Returns each budget once for each of the part's nodes that it limits.
    fn budgets(&self, translation: &Translation) -> impl Iterator<Item = usize> {
        self.nodes
            .iter()
            .flat_map(|node| &translation.problem.nodes[*node].budgets)
            .copied()
    }
}

impl<'a> Progress<'a> {
    fn new(cluster: &Cluster, translation: &'a Translation, steps: &[Step]) -> Self {
        let unlaunched = steps
            .iter()
            .flat_map(|step| &step.launched)
            .map(|(family, offer)| &translation.offers[*family][*offer])
            .map(|offer| Some((offer.price, offer.template(cluster).pool)))
            .collect();

        Self {
            translation,
            unlaunched,
            growth: vec![0; translation.limits.len()],
        }
    }

    /// Returns a sort key that is lowest for the highest savings per moved pod.
    fn rank(&self, part: &Part) -> i64 {
        (-1e9 * self.savings(part) / part.moves.len() as f64) as i64
    }

    /// Orders the parts into steps, and omits those that save nothing. Returns `None` if a part no longer fits into the
    /// budgets, or if the omitted parts would save money together.
    fn schedule(mut self, mut parts: Vec<&Part>) -> Option<Order> {
        let mut order = Vec::new();
        while parts.iter().any(|part| self.savings(part) > 0.0) {
            parts.sort_by_cached_key(|part| self.rank(part));
            let mut next = self.clone();
            let mut rest = parts.clone();
            let mut moves = next.add_step(&mut rest);

            // A percentage shrinks with the pool, so a large part may not be able to wait.
            if !next.clone().has_room_for(&rest) {
                let first_largest =
                    (0..parts.len()).min_by_key(|index| Reverse(parts[*index].nodes.len()))?;
                parts[..=first_largest].rotate_right(1);
                next = self;
                rest = parts;
                moves = next.add_step(&mut rest);
            }
            if moves.is_empty() {
                return None;
            }

            order.push(moves);
            self = next;
            parts = rest;
        }

        // The remaining parts can still save money together, if they share new nodes.
        let mut forgone = 0.0;
        for part in parts {
            forgone += self.apply(part);
        }
        (forgone <= 1e-9).then_some(order)
    }

    /// Takes the first parts that save money and fit into one step, and returns their moves.
    fn add_step(&mut self, parts: &mut Vec<&Part>) -> Vec<Move> {
        let mut left = self.allowances();
        let mut moves = Vec::new();
        let mut rest = Vec::new();
        for part in parts.drain(..) {
            if self.savings(part) > 0.0 && self.charge(&mut left, part) {
                self.apply(part);
                moves.extend(&part.moves);
            } else {
                rest.push(part);
            }
        }

        *parts = rest;
        moves
    }

    /// Returns whether the budgets allow each part with several nodes in a step of its own, if the largest come first.
    fn has_room_for(mut self, parts: &[&Part]) -> bool {
        let mut large: Vec<&Part> = parts
            .iter()
            .copied()
            .filter(|part| part.nodes.len() > 1)
            .collect();
        large.sort_by_key(|part| Reverse(part.nodes.len()));

        for part in large {
            if !self.charge(&mut self.allowances(), part) {
                return false;
            }
            self.apply(part);
        }
        true
    }

    /// Returns how many nodes each budget allows the next step to remove.
    fn allowances(&self) -> Vec<u32> {
        self.translation
            .limits
            .iter()
            .zip(&self.growth)
            .map(|(limit, growth)| limit.after_growth(*growth))
            .collect()
    }

    /// Subtracts a part from the allowances. Returns false and changes nothing if they are too small.
    fn charge(&self, left: &mut [u32], part: &Part) -> bool {
        let mut needed: BTreeMap<usize, u32> = BTreeMap::new();
        for budget in part.budgets(self.translation) {
            *needed.entry(budget).or_default() += 1;
        }
        if needed.iter().any(|(budget, count)| *count > left[*budget]) {
            return false;
        }

        for (budget, count) in needed {
            left[budget] -= count;
        }
        true
    }

    /// Returns the price of the part's nodes, minus that of its new nodes that no earlier step launched.
    fn savings(&self, part: &Part) -> f64 {
        let nodes = &self.translation.problem.nodes;
        let removed: f64 = part.nodes.iter().map(|node| nodes[*node].price).sum();
        let launched: f64 = part
            .new_nodes
            .iter()
            .filter_map(|node| self.unlaunched[*node])
            .map(|(price, _)| price)
            .sum();
        removed - launched
    }

    /// Removes and launches the part's nodes, and returns the savings.
    fn apply(&mut self, part: &Part) -> f64 {
        let savings = self.savings(part);

        for budget in part.budgets(self.translation) {
            self.growth[budget] -= 1;
        }

        for node in &part.new_nodes {
            let Some((_, pool)) = self.unlaunched[*node].take() else {
                continue;
            };
            for (limit, growth) in self.translation.limits.iter().zip(&mut self.growth) {
                if limit.covers(pool) {
                    *growth += 1;
                }
            }
        }

        savings
    }
}
