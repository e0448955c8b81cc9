//! Decides which sets of nodes to simulate removing, and in which order, for one lane (a group of candidate nodes that
//! are searched together). The sequence of sets is finite and deterministic.
//!
//! The search starts with what Karpenter tries (`multinodeconsolidation.go`): it sorts the candidates by savings ratio,
//! finds the longest removable prefix of that list by binary search, and then tries single nodes. If one node early in
//! the list cannot be removed, every prefix that includes it fails, although the nodes after it may be removable. So
//! unless the search is limited to Karpenter's, it continues with the prefixes of each pool, and then:
//! - In a small lane, it tries every set that could beat the best command so far.
//! - Otherwise it sorts the candidates by savings ratio, by price and by disruption cost. For each order, it shrinks
//!   the largest set that the budgets allow by dropping nodes whose pods do not fit. It also grows sets while all pods
//!   fit, starting from each of the first few candidates (the anchors).

use std::collections::{BTreeMap, HashMap, VecDeque};

use belay_scheduler::ids::{NodeId, PoolId};
use belay_scheduler::scheduler::Search;

use super::balanced;
use super::command::{Command, Score};
use super::context::PlanContext;
use super::remaining_budget::RemainingBudget;

/// Lanes with up to this many candidates are searched exhaustively, which takes up to about 1,000 sets.
const MAX_EXHAUSTIVE_CANDIDATES: usize = 10;

/// The number of nodes in the longest prefix that Karpenter tries. Its binary search caps the index of the last node
/// at 100, and indices start at 0.
const LARGEST_PREFIX: usize = 101;

/// The number of candidates in each order from which a set is grown.
const ANCHORS: usize = 4;

/// A set stops growing after this many consecutive failures.
const MAX_FAILURES_IN_A_ROW: usize = 32;

/// [`ANCHORS`] and [`MAX_FAILURES_IN_A_ROW`] are divided by `1 + candidates / LARGE_LANE_STEP`. In a large lane, each
/// simulation is slower and a single node matters less.
const LARGE_LANE_STEP: usize = 500;

/// After a failure, a shrinking set drops the node whose pod did not fit, or otherwise its last node. It also drops its
/// last `len / SHRINK_DIVISOR` nodes, so that a large set needs fewer simulations.
const SHRINK_DIVISOR: usize = 64;

/// The result of simulating a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SetResult {
    /// The nodes can be removed.
    Valid,
    /// All pods fit, but the removal is not worthwhile.
    NotWorthIt,
    /// A pod cannot be rescheduled. The value is the node that the pod runs on, or `None` if the pod is not bound.
    Stuck(Option<NodeId>),
}

/// The generator of one lane's sets.
#[derive(Debug)]
pub(crate) struct SetSearch {
    strategies: VecDeque<Strategy>,
    /// Whether the first strategy is still running.
    is_first: bool,
    /// The results of simulated sets, keyed by sorted candidate indices.
    results: HashMap<Vec<usize>, SetResult>,
}

/// A way to generate a sequence of sets.
#[derive(Debug)]
enum Strategy {
    /// A binary search for the longest removable prefix of a list.
    Prefixes {
        order: Vec<usize>,
        min_len: usize,
        max_len: usize,
    },
    /// Each candidate on its own.
    Singles {
        queue: VecDeque<usize>,
        until_found: bool,
    },
    /// All subsets of two or more candidates that the budgets allow, highest possible savings first.
    All { sets: VecDeque<(Score, Vec<usize>)> },
    /// The largest set that the budgets and the spare capacity allow, from which nodes are dropped until it is valid.
    Shrinking { set: Vec<usize> },
    /// A set to which one or more candidates are added at a time.
    Growing(Growing),
}

/// A set that grows while all pods fit.
#[derive(Debug)]
struct Growing {
    set: Vec<usize>,
    /// The budgets that remain after removing the set.
    remaining_budget: RemainingBudget,
    /// The candidates that have not been tried with the set yet, in order.
    untried: Vec<usize>,
    /// The number of candidates to add in the next attempt.
    step: usize,
    /// The candidates added in the current attempt.
    attempt: Vec<usize>,
    /// The number of failures since the set last grew. The set stops growing when this reaches `max_failures`.
    failures: usize,
    max_failures: usize,
}

impl Growing {
    fn new(context: &PlanContext<'_>, order: &[usize], anchor: usize, max_failures: usize) -> Self {
        let mut untried = order.to_vec();
        let first = untried.remove(anchor);

        let mut remaining_budget = context.budgets.remaining();
        remaining_budget.take(context, first);

        Self {
            set: vec![first],
            remaining_budget,
            untried,
            step: 1,
            attempt: Vec::new(),
            failures: 0,
            max_failures,
        }
    }

    /// Returns the set with up to `step` more candidates, or `None` if no candidate can be added.
    fn next(&mut self, context: &PlanContext<'_>) -> Option<Vec<usize>> {
        let mut budget = self.remaining_budget.clone();
        let mut capacity = context.spare_capacity.after_removing(&self.set);

        // Permanently drop candidates that exceed the remaining budget or capacity.
        self.untried
            .retain(|candidate| budget.allows(context, *candidate) && capacity.allows(*candidate));

        self.attempt.clear();
        for &candidate in &self.untried {
            if self.attempt.len() == self.step {
                break;
            }
            if capacity.allows(candidate)
                && budget.take(context, candidate)
                && capacity.take(candidate)
            {
                self.attempt.push(candidate);
            }
        }

        (!self.attempt.is_empty()).then(|| [&*self.set, &*self.attempt].concat())
    }

    fn record(&mut self, context: &PlanContext<'_>, result: SetResult) {
        match result {
            SetResult::Valid | SetResult::NotWorthIt => self.accept_attempt(context),
            SetResult::Stuck(stuck_node) => self.reject_attempt(context, stuck_node),
        }
    }

    /// Adds the attempt to the set, and doubles the size of the next attempt.
    fn accept_attempt(&mut self, context: &PlanContext<'_>) {
        self.remaining_budget.take_all(context, &self.attempt);
        self.untried
            .retain(|candidate| !self.attempt.contains(candidate));
        self.set.append(&mut self.attempt);

        self.step *= 2;
        self.failures = 0;
    }

    /// Handles an attempt in which a pod of `stuck_node` did not fit: drops a candidate, halves the step, or stops the
    /// growth.
    fn reject_attempt(&mut self, context: &PlanContext<'_>, stuck_node: Option<NodeId>) {
        let is_stuck = |candidate: usize| Some(context.candidates[candidate].node) == stuck_node;

        self.failures += 1;
        let is_anchor_stuck = self.set.len() == 1 && is_stuck(self.set[0]);
        if self.failures == self.max_failures || is_anchor_stuck {
            self.untried.clear();
            return;
        }

        let stuck_in_attempt = self
            .untried
            .iter()
            .position(|candidate| is_stuck(*candidate) && self.attempt.contains(candidate));
        if let Some(index) = stuck_in_attempt {
            self.untried.remove(index);
        } else if self.attempt.len() > 1 {
            self.step = self.attempt.len() / 2;
        } else {
            self.untried
                .retain(|candidate| !self.attempt.contains(candidate));
        }
    }
}

impl SetSearch {
    pub(crate) fn new(context: &PlanContext<'_>, candidates: &[usize]) -> Self {
        let budget = context.budgets.remaining();
        let within_budget = budget
            .clone()
            .select_allowed(context, candidates.iter().copied());
        let mut strategies = VecDeque::from([Strategy::prefixes(within_budget)]);

        // Unlike the prefixes above, the other strategies choose among all candidates that the budgets allow
        // individually.
        let mut allowed: Vec<usize> = candidates
            .iter()
            .copied()
            .filter(|candidate| budget.allows(context, *candidate))
            .collect();
        if context.options.search == Search::Prefixes {
            strategies.push_back(Strategy::karpenter_singles(context, &allowed));
        } else {
            strategies.push_back(Strategy::Singles {
                queue: allowed.iter().copied().collect(),
                until_found: false,
            });

            let pools = by_pool(context, &allowed);
            if pools.len() > 1 {
                for pool_candidates in pools.into_values() {
                    let order = budget.clone().select_allowed(context, pool_candidates);
                    strategies.push_back(Strategy::prefixes(order));
                }
            }

            if allowed.len() <= MAX_EXHAUSTIVE_CANDIDATES {
                strategies.push_back(Strategy::all(context, &allowed));
            } else {
                strategies.extend(heuristic_strategies(context, &mut allowed));
            }
        }

        Self {
            strategies,
            is_first: true,
            results: HashMap::new(),
        }
    }

    pub(crate) fn is_first_strategy(&self) -> bool {
        self.is_first
    }

    /// Returns the next set that has not been simulated. The exhaustive strategy also skips the sets that cannot beat
    /// `best`.
    pub(crate) fn next(
        &mut self,
        context: &PlanContext<'_>,
        best: Option<&Command>,
    ) -> Option<Vec<usize>> {
        loop {
            let strategy = self.strategies.front_mut()?;
            let Some(set) = strategy.next(context, best) else {
                self.strategies.pop_front();
                self.is_first = false;
                continue;
            };

            match self.results.get(&sorted(&set)) {
                Some(result) => strategy.record(context, *result),
                None => return Some(set),
            }
        }
    }

    /// Records the result of the set that [`Self::next`] returned.
    pub(crate) fn record(&mut self, context: &PlanContext<'_>, set: &[usize], result: SetResult) {
        self.results.insert(sorted(set), result);
        if let Some(strategy) = self.strategies.front_mut() {
            strategy.record(context, result);
        }

        // Karpenter only tries single nodes if it finds no multi-node command.
        if result == SetResult::Valid && context.options.search == Search::Prefixes {
            self.strategies
                .retain(|queued| !matches!(queued, Strategy::Singles { .. }));
        }
    }
}

impl Strategy {
    fn prefixes(order: Vec<usize>) -> Self {
        let max_len = order.len().min(LARGEST_PREFIX);
        Self::Prefixes {
            order,
            min_len: 2,
            max_len,
        }
    }

    /// Returns Karpenter's search for a single node, which ends at the first one that can be removed.
    fn karpenter_singles(context: &PlanContext<'_>, candidates: &[usize]) -> Self {
        let queue = interleave_pools(context, candidates)
            .into_iter()
            .filter(|candidate| {
                balanced::could_approve(&context.balanced_totals, &context.candidates[*candidate])
            })
            .collect();
        Self::Singles {
            queue,
            until_found: true,
        }
    }

    fn all(context: &PlanContext<'_>, candidates: &[usize]) -> Self {
        let mut sets: Vec<(Score, Vec<usize>)> = (1_u32..1 << candidates.len())
            .map(|bits| subset(candidates, bits))
            .filter(|set| set.len() > 1 && context.budgets.remaining().take_all(context, set))
            .map(|set| (Score::at_best(context, &set), set))
            .collect();
        sets.sort_by_cached_key(|(score, set)| (*score, context.names(set)));
        Self::All { sets: sets.into() }
    }

    /// Returns the set to simulate, or `None` if the strategy is finished.
    fn next(&mut self, context: &PlanContext<'_>, best: Option<&Command>) -> Option<Vec<usize>> {
        match self {
            Self::Prefixes {
                order,
                min_len,
                max_len,
            } => {
                if min_len > max_len {
                    return None;
                }
                Some(order[..middle_len(*min_len, *max_len)].to_vec())
            }
            Self::Singles { queue, .. } => queue.front().map(|candidate| vec![*candidate]),
            Self::All { sets } => {
                let (best_possible, set) = sets.front()?;
                // The sets are sorted by their best possible score, so if this one cannot win, no later one can.
                let could_beat = |best: &Command| {
                    (*best_possible, context.names(set))
                        < (best.score(context), context.names(&best.set))
                };
                best.is_none_or(could_beat).then(|| set.clone())
            }
            Self::Shrinking { set } => (set.len() > 1).then(|| set.clone()),
            Self::Growing(growing) => growing.next(context),
        }
    }

    fn record(&mut self, context: &PlanContext<'_>, result: SetResult) {
        match self {
            Self::Prefixes {
                min_len, max_len, ..
            } => {
                let tried_len = middle_len(*min_len, *max_len);
                if result == SetResult::Valid {
                    *min_len = tried_len + 1;
                } else {
                    *max_len = tried_len - 1;
                }
            }
            Self::Singles { queue, until_found } => {
                queue.pop_front();
                if *until_found && result == SetResult::Valid {
                    queue.clear();
                }
            }
            Self::All { sets } => {
                sets.pop_front();
            }
            Self::Shrinking { set } => shrink(context, set, result),
            Self::Growing(growing) => growing.record(context, result),
        }
    }
}

/// Returns the length of the prefix that the binary search tries next. Like Karpenter, it rounds the index of the last
/// node down.
fn middle_len(min_len: usize, max_len: usize) -> usize {
    usize::midpoint(min_len - 1, max_len - 1) + 1
}

/// Returns the candidates at the positions whose bit is set.
fn subset(candidates: &[usize], bits: u32) -> Vec<usize> {
    candidates
        .iter()
        .enumerate()
        .filter(|(index, _)| bits & (1 << index) != 0)
        .map(|(_, candidate)| *candidate)
        .collect()
}

fn sorted(set: &[usize]) -> Vec<usize> {
    let mut sorted = set.to_vec();
    sorted.sort_unstable();
    sorted
}

/// Drops nodes from a set that failed. A valid set is emptied, which ends its strategy.
fn shrink(context: &PlanContext<'_>, set: &mut Vec<usize>, result: SetResult) {
    let node_of = |candidate: &usize| context.candidates[*candidate].node;
    let also_dropped = set.len() / SHRINK_DIVISOR;

    match result {
        SetResult::Valid => set.clear(),
        SetResult::Stuck(Some(node)) if set.iter().any(|candidate| node_of(candidate) == node) => {
            set.truncate(set.len() - also_dropped);
            set.retain(|candidate| node_of(candidate) != node);
        }
        SetResult::Stuck(_) | SetResult::NotWorthIt => set.truncate(set.len() - 1 - also_dropped),
    }
}

/// Returns the shrinking and growing strategies for a lane that is too large to search exhaustively.
fn heuristic_strategies(context: &PlanContext<'_>, candidates: &mut [usize]) -> Vec<Strategy> {
    let price = |candidate: &usize| context.candidates[*candidate].price.unwrap_or(0.0);
    let disruption = |candidate: &usize| context.candidates[*candidate].disruption;

    // Both sorts are stable, so ties keep the previous order.
    let by_savings_ratio = candidates.to_vec();
    candidates.sort_by(|one, other| price(other).total_cmp(&price(one)));
    let by_price = candidates.to_vec();
    candidates.sort_by(|one, other| disruption(one).total_cmp(&disruption(other)));
    let by_disruption = candidates.to_vec();
    let orders = [by_savings_ratio, by_price, by_disruption];

    let mut strategies = Vec::new();
    for order in &orders {
        let mut set = context
            .budgets
            .remaining()
            .select_allowed(context, order.iter().copied());
        let mut capacity = context.spare_capacity.after_removing(&[]);
        set.retain(|candidate| capacity.take(*candidate));
        strategies.push(Strategy::Shrinking { set });
    }

    let divisor = 1 + candidates.len() / LARGE_LANE_STEP;
    let anchors = (ANCHORS / divisor).max(1);
    let max_failures = (MAX_FAILURES_IN_A_ROW / divisor).max(1);
    for order in &orders {
        for anchor in 0..anchors.min(order.len()) {
            let growing = Growing::new(context, order, anchor, max_failures);
            strategies.push(Strategy::Growing(growing));
        }
    }

    strategies
}

/// Groups candidates by pool. Pools are ordered by ID, which is also name order.
fn by_pool(context: &PlanContext<'_>, candidates: &[usize]) -> BTreeMap<PoolId, Vec<usize>> {
    let mut pools: BTreeMap<PoolId, Vec<usize>> = BTreeMap::new();
    for candidate in candidates {
        pools
            .entry(context.candidates[*candidate].pool)
            .or_default()
            .push(*candidate);
    }
    pools
}

/// Interleaves the candidates of all pools (`singlenodeconsolidation.go`, `shuffleCandidates`).
fn interleave_pools(context: &PlanContext<'_>, candidates: &[usize]) -> Vec<usize> {
    let pools = by_pool(context, candidates);
    let longest = pools.values().map(Vec::len).max().unwrap_or_default();

    let mut interleaved = Vec::new();
    for turn in 0..longest {
        interleaved.extend(pools.values().filter_map(|members| members.get(turn)));
    }
    interleaved
}
