//! Decides which sets of nodes to simulate removing, and in which order, for one lane (a group of candidate nodes that
//! are searched together). The sequence of sets is finite and deterministic.
//!
//! The search starts with what Karpenter tries (`multinodeconsolidation.go`): it sorts the candidates by savings ratio,
//! finds the longest removable prefix of that list by binary search, and then tries single nodes. If one node early in
//! the list cannot be removed, every prefix that includes it fails, although the nodes after it may be removable. So
//! the search continues with the prefixes of each pool, and then:
//! - In a small lane, it tries every set that could beat the best command so far.
//! - Otherwise it sorts the candidates by savings ratio, by price and by disruption cost. For each order, it shrinks
//!   the largest set that the budgets allow by dropping nodes whose pods do not fit. It also grows sets while all pods
//!   fit, starting from each of the first few candidates (the anchors).

use std::collections::{HashMap, VecDeque};

use super::budget::RemainingBudget;
use super::command::{Command, Score};
use super::{PlanContext, Search, balanced};
use crate::ids::{NodeId, PoolId};

/// Lanes with up to this many candidates are searched exhaustively, which takes about 1,000 sets.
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
    parts: VecDeque<Strategy>,
    /// Whether the first strategy is still running.
    is_first: bool,
    /// The results of simulated sets, keyed by sorted candidate indices.
    known: HashMap<Vec<usize>, SetResult>,
}

/// A way to generate a sequence of sets.
#[derive(Debug)]
enum Strategy {
    /// A binary search for the longest removable prefix of a list.
    Prefixes { of: Vec<usize>, least: usize, most: usize },
    /// Each candidate on its own.
    Singles { of: VecDeque<usize>, until_found: bool },
    /// All subsets of a few candidates, highest possible savings first.
    All { sets: VecDeque<(Score, Vec<usize>)> },
    /// The largest set that the budgets allow, from which blocked nodes are dropped.
    Shrinking { set: Vec<usize> },
    /// A set to which one or more candidates are added at a time.
    Growing(Growing),
}

/// A set that grows while all pods fit.
#[derive(Debug)]
struct Growing {
    set: Vec<usize>,
    /// The budgets that remain after removing the set.
    left: RemainingBudget,
    /// The candidates that have not been tried with the set yet, in order.
    rest: Vec<usize>,
    /// The number of candidates to add in the next attempt.
    step: usize,
    /// The candidates added in the current attempt.
    tried: Vec<usize>,
    /// The number of failures since the set last grew. The set stops growing when this reaches `max_failures`.
    failures: usize,
    patience: usize,
}

impl Growing {
    fn new(context: &PlanContext<'_>, order: &[usize], anchor: usize, patience: usize) -> Self {
        let mut rest = order.to_vec();
        let first = rest.remove(anchor);
        let mut left = context.budgets.remaining();
        left.take(context, first);
        Self { set: vec![first], left, rest, step: 1, tried: Vec::new(), failures: 0, patience }
    }

    fn next(&mut self, context: &PlanContext<'_>) -> Option<Vec<usize>> {
        let (mut left, mut beside) = (self.left.clone(), context.room.after_removing(&self.set));
        // Permanently drop candidates that exceed the remaining budget or capacity.
        self.rest.retain(|candidate| left.allows(context, *candidate) && beside.allows(*candidate));
        let mut goes =
            |candidate: &usize| beside.allows(*candidate) && left.take(context, *candidate) && beside.take(*candidate);
        self.tried = self.rest.iter().copied().filter(|candidate| goes(candidate)).take(self.step).collect();
        (!self.tried.is_empty()).then(|| [&*self.set, &*self.tried].concat())
    }

    fn record(&mut self, context: &PlanContext<'_>, answer: SetResult) {
        if let SetResult::Stuck(stuck) = answer {
            let is_stuck = |candidate: &usize| Some(context.candidates[*candidate].node) == stuck;
            self.failures += 1;
            if self.failures == self.patience || (self.set.len() == 1 && self.set.iter().any(is_stuck)) {
                self.rest.clear();
            } else if let Some(place) = self.rest.iter().position(|one| is_stuck(one) && self.tried.contains(one)) {
                self.rest.remove(place);
            } else if self.tried.len() > 1 {
                self.step = self.tried.len() / 2;
            } else {
                self.rest.retain(|candidate| !self.tried.contains(candidate));
            }
            return;
        }
        self.left.take_all(context, &self.tried);
        self.rest.retain(|candidate| !self.tried.contains(candidate));
        self.set.append(&mut self.tried);
        self.step *= 2;
        self.failures = 0;
    }
}

impl SetSearch {
    pub(crate) fn new(context: &PlanContext<'_>, candidates: &[usize]) -> Self {
        let left = context.budgets.remaining();
        let open = left.clone().select_allowed(context, candidates.iter().copied());
        let mut parts = VecDeque::from([Strategy::prefixes(open)]);
        let only_prefixes = context.options.search == Search::Prefixes;
        // Skip candidates whose budget is exhausted.
        let mut allowed: Vec<usize> =
            candidates.iter().copied().filter(|candidate| left.allows(context, *candidate)).collect();
        if only_prefixes {
            let worth_it = |candidate: &usize| balanced::could_approve(context, *candidate);
            let in_turn = interleave_pools(context, &allowed).into_iter().filter(worth_it).collect();
            parts.push_back(Strategy::Singles { of: in_turn, until_found: true });
        } else {
            parts.push_back(Strategy::Singles { of: allowed.iter().copied().collect(), until_found: false });
            let pools = by_pool(context, &allowed);
            if pools.len() > 1 {
                let own = pools.into_iter().map(|(_, its)| left.clone().select_allowed(context, its));
                parts.extend(own.map(Strategy::prefixes));
            }
            if allowed.len() <= MAX_EXHAUSTIVE_CANDIDATES {
                parts.push_back(Strategy::all(context, &allowed));
            } else {
                parts.extend(heuristic_strategies(context, &mut allowed));
            }
        }
        Self { parts, is_first: true, known: HashMap::new() }
    }

    pub(crate) fn is_first_strategy(&self) -> bool {
        self.is_first
    }

    /// Returns the next set that has not been simulated and could beat `best`.
    pub(crate) fn next(&mut self, context: &PlanContext<'_>, best: Option<&Command>) -> Option<Vec<usize>> {
        loop {
            let part = self.parts.front_mut()?;
            let Some(set) = part.next(context, best) else {
                self.parts.pop_front();
                self.is_first = false;
                continue;
            };
            let mut key = set.clone();
            key.sort_unstable();
            match self.known.get(&key) {
                Some(answer) => part.record(context, *answer),
                None => return Some(set),
            }
        }
    }

    pub(crate) fn record(&mut self, context: &PlanContext<'_>, set: &[usize], answer: SetResult) {
        let mut key = set.to_vec();
        key.sort_unstable();
        self.known.insert(key, answer);
        if let Some(part) = self.parts.front_mut() {
            part.record(context, answer);
        }
        // Karpenter only tries single nodes if it finds no multi-node command.
        if answer == SetResult::Valid && context.options.search == Search::Prefixes {
            self.parts.retain(|part| !matches!(part, Strategy::Singles { .. }));
        }
    }
}

impl Strategy {
    fn prefixes(of: Vec<usize>) -> Self {
        let most = of.len().min(LARGEST_PREFIX);
        Self::Prefixes { of, least: 2, most }
    }

    fn all(context: &PlanContext<'_>, candidates: &[usize]) -> Self {
        let mut sets: Vec<(Score, Vec<usize>)> = (1_u32..1 << candidates.len())
            .map(|bits| {
                let its = candidates.iter().enumerate().filter(|(place, _)| bits & (1 << place) != 0);
                its.map(|(_, candidate)| *candidate).collect::<Vec<_>>()
            })
            .filter(|set| set.len() > 1 && context.budgets.remaining().take_all(context, set))
            .map(|set| (Score::at_best(context, &set), set))
            .collect();
        sets.sort_by_cached_key(|(score, set)| (*score, context.names(set)));
        Self::All { sets: sets.into() }
    }

    fn next(&mut self, context: &PlanContext<'_>, best: Option<&Command>) -> Option<Vec<usize>> {
        match self {
            Self::Prefixes { of, least, most } => {
                // Like Karpenter's binary search, round the midpoint down.
                (*least <= *most).then(|| of[..=usize::midpoint(*least - 1, *most - 1)].to_vec())
            }
            Self::Singles { of, .. } => of.front().map(|candidate| vec![*candidate]),
            Self::All { sets } => {
                let (bound, set) = sets.front()?;
                // The sets are sorted by their best possible score, so if this one cannot win, no later one can.
                let could_beat =
                    |best: &Command| (*bound, context.names(set)) < (best.score(context), context.names(&best.set));
                best.is_none_or(could_beat).then(|| set.clone())
            }
            Self::Shrinking { set } => (set.len() > 1).then(|| set.clone()),
            Self::Growing(growing) => growing.next(context),
        }
    }

    fn record(&mut self, context: &PlanContext<'_>, answer: SetResult) {
        match self {
            Self::Prefixes { least, most, .. } => {
                let tried = usize::midpoint(*least - 1, *most - 1) + 1;
                if answer == SetResult::Valid {
                    *least = tried + 1;
                } else {
                    *most = tried - 1;
                }
            }
            Self::Singles { of, until_found } => {
                of.pop_front();
                if *until_found && answer == SetResult::Valid {
                    of.clear();
                }
            }
            Self::All { sets } => drop(sets.pop_front()),
            Self::Shrinking { set } => match answer {
                SetResult::Valid => set.clear(),
                SetResult::Stuck(Some(node)) if set.iter().any(|one| context.candidates[*one].node == node) => {
                    set.truncate(set.len() - set.len() / SHRINK_DIVISOR);
                    set.retain(|candidate| context.candidates[*candidate].node != node);
                }
                SetResult::Stuck(_) | SetResult::NotWorthIt => set.truncate(set.len() - 1 - set.len() / SHRINK_DIVISOR),
            },
            Self::Growing(growing) => growing.record(context, answer),
        }
    }
}

/// Returns the shrinking and growing strategies for a lane that is too large to search exhaustively.
fn heuristic_strategies(context: &PlanContext<'_>, candidates: &mut [usize]) -> Vec<Strategy> {
    let mut orders = vec![candidates.to_vec()];
    let of = |candidate: &usize| &context.candidates[*candidate];
    let price = |candidate: &usize| of(candidate).price.unwrap_or(0.0);
    // Both sorts are stable, so ties keep Karpenter's order.
    candidates.sort_by(|one, other| price(other).total_cmp(&price(one)));
    orders.push(candidates.to_vec());
    candidates.sort_by(|one, other| of(one).disruption.total_cmp(&of(other).disruption));
    orders.push(candidates.to_vec());
    let shrinking = orders.iter().map(|order| {
        let mut set = context.budgets.remaining().select_allowed(context, order.iter().copied());
        let mut beside = context.room.after_removing(&[]);
        set.retain(|candidate| beside.take(*candidate));
        Strategy::Shrinking { set }
    });
    let share = 1 + candidates.len() / LARGE_LANE_STEP;
    let (anchors, patience) = ((ANCHORS / share).max(1), (MAX_FAILURES_IN_A_ROW / share).max(1));
    let growing = orders.iter().flat_map(|order| {
        (0..anchors.min(order.len()))
            .map(move |anchor| Strategy::Growing(Growing::new(context, order, anchor, patience)))
    });
    shrinking.chain(growing).collect()
}

/// Groups candidates by pool. Pools are ordered by ID, which is also name order.
fn by_pool(context: &PlanContext<'_>, candidates: &[usize]) -> Vec<(PoolId, Vec<usize>)> {
    let mut pools: std::collections::BTreeMap<PoolId, Vec<usize>> = std::collections::BTreeMap::new();
    for candidate in candidates {
        pools.entry(context.candidates[*candidate].pool).or_default().push(*candidate);
    }
    pools.into_iter().collect()
}

/// Interleaves the candidates of all pools (`singlenodeconsolidation.go`, `shuffleCandidates`).
fn interleave_pools(context: &PlanContext<'_>, candidates: &[usize]) -> Vec<usize> {
    let pools = by_pool(context, candidates);
    let longest = pools.iter().map(|(_, its)| its.len()).max().unwrap_or_default();
    (0..longest).flat_map(|turn| pools.iter().filter_map(move |(_, its)| its.get(turn).copied())).collect()
}
