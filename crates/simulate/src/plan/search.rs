//! Which sets of a lane's candidates are simulated: a finite list, the same for the same input.
//!
//! First what Karpenter tries: the first candidates of its order, as many as go, by halving
//! (`multinodeconsolidation.go`), and single ones. That finds no set where an obstacle stands between. So then:
//! - in a lane of few candidates every set that could beat what is already found;
//! - else, in the orders by savings for each pod, by savings and by pods: as many as the budgets allow, less those whose pods
//!   find no place; and sets that grow as long as all pods have a place, from the beginning of each order and from anchors.

use std::collections::{HashMap, VecDeque};

use super::budget::Left;
use super::command::{Command, Score};
use super::{PlanContext, Search, balanced};
use crate::ids::{NodeId, PoolId};

/// In a lane of so many candidates all sets are tried: there are a thousand of them.
const FEW: usize = 10;

/// Karpenter's largest prefix: it looks at 100 more than the first.
const LARGEST_PREFIX: usize = 101;

/// From so many candidates of each order a set grows.
const ANCHORS: usize = 4;

/// When so many candidates in turn find no place beside it, a set has grown.
const MAX_FAILURES_IN_A_ROW: usize = 32;

/// For each so many candidates of a lane more, both are divided by one more: there a simulation takes longer, and one node more
/// or less matters less.
const MANY: usize = 500;

/// Of a large set each so many nodes give up one more when a pod has no place.
const SHARE: usize = 64;

/// What came of a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SetResult {
    /// It can go.
    Valid,
    /// All pods have a place, but it is not worth it.
    NotWorthIt,
    /// A pod of this node has no place.
    Stuck(Option<NodeId>),
}

/// The sets of one lane.
#[derive(Debug)]
pub(crate) struct Sets {
    parts: VecDeque<Part>,
    /// The first part is not over.
    is_first: bool,
    /// What came of the sets that were simulated, each in ascending order.
    known: HashMap<Vec<usize>, SetResult>,
}

/// Sets that follow from each other.
#[derive(Debug)]
enum Part {
    /// The longest beginning of a list that can go, by halving.
    Prefixes { of: Vec<usize>, least: usize, most: usize },
    /// Each alone.
    Singles { of: VecDeque<usize>, until_found: bool },
    /// All sets of a few candidates, those that could save most first.
    All { sets: VecDeque<(Score, Vec<usize>)> },
    /// As many as the budgets allow, less those that are stuck.
    Shrinking { set: Vec<usize> },
    /// One more at a time, or several.
    Growing(Growing),
}

/// A set that grows as long as all pods have a place.
#[derive(Debug)]
struct Growing {
    set: Vec<usize>,
    /// What the budgets leave beside it.
    left: Left,
    /// Those that were not tried with it yet, in their order.
    rest: Vec<usize>,
    /// How many are tried at once.
    step: usize,
    /// Which.
    tried: Vec<usize>,
    /// How many found no place since it grew, and when it is enough.
    in_vain: usize,
    patience: usize,
}

impl Growing {
    fn new(context: &PlanContext<'_>, order: &[usize], anchor: usize, patience: usize) -> Self {
        let mut rest = order.to_vec();
        let first = rest.remove(anchor);
        let mut left = context.budgets.left();
        left.take(context, first);
        Self { set: vec![first], left, rest, step: 1, tried: Vec::new(), in_vain: 0, patience }
    }

    fn next(&mut self, context: &PlanContext<'_>) -> Option<Vec<usize>> {
        let (mut left, mut beside) = (self.left.clone(), context.room.beside(&self.set));
        // What cannot go any more is not asked about again.
        self.rest.retain(|candidate| left.allows(context, *candidate) && beside.allows(*candidate));
        let mut goes =
            |candidate: &usize| beside.allows(*candidate) && left.take(context, *candidate) && beside.take(*candidate);
        self.tried = self.rest.iter().copied().filter(|candidate| goes(candidate)).take(self.step).collect();
        (!self.tried.is_empty()).then(|| [&*self.set, &*self.tried].concat())
    }

    fn record(&mut self, context: &PlanContext<'_>, answer: SetResult) {
        if let SetResult::Stuck(stuck) = answer {
            let is_stuck = |candidate: &usize| Some(context.candidates[*candidate].node) == stuck;
            self.in_vain += 1;
            if self.in_vain == self.patience || (self.set.len() == 1 && self.set.iter().any(is_stuck)) {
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
        self.in_vain = 0;
    }
}

impl Sets {
    pub(crate) fn new(context: &PlanContext<'_>, candidates: &[usize]) -> Self {
        let left = context.budgets.left();
        let open = left.clone().first_of(context, candidates.iter().copied());
        let mut parts = VecDeque::from([Part::prefixes(open)]);
        let only_prefixes = context.options.search == Search::Prefixes;
        // Of those no budget of which allows any, none is tried.
        let mut allowed: Vec<usize> =
            candidates.iter().copied().filter(|candidate| left.allows(context, *candidate)).collect();
        if only_prefixes {
            let worth_it = |candidate: &usize| balanced::could_approve(context, *candidate);
            let in_turn = in_turn(context, &allowed).into_iter().filter(worth_it).collect();
            parts.push_back(Part::Singles { of: in_turn, until_found: true });
        } else {
            parts.push_back(Part::Singles { of: allowed.iter().copied().collect(), until_found: false });
            let pools = by_pool(context, &allowed);
            if pools.len() > 1 {
                let own = pools.into_iter().map(|(_, its)| left.clone().first_of(context, its));
                parts.extend(own.map(Part::prefixes));
            }
            if allowed.len() <= FEW {
                parts.push_back(Part::all(context, &allowed));
            } else {
                parts.extend(further(context, &mut allowed));
            }
        }
        Self { parts, is_first: true, known: HashMap::new() }
    }

    pub(crate) fn is_first_part(&self) -> bool {
        self.is_first
    }

    /// The next set that was not simulated yet, if it could be better than what is found.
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
        // Karpenter looks at single nodes only where it found no several.
        if answer == SetResult::Valid && context.options.search == Search::Prefixes {
            self.parts.retain(|part| !matches!(part, Part::Singles { .. }));
        }
    }
}

impl Part {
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
            .filter(|set| set.len() > 1 && context.budgets.left().take_all(context, set))
            .map(|set| (Score::at_best(context, &set), set))
            .collect();
        sets.sort_by_cached_key(|(score, set)| (*score, context.names(set)));
        Self::All { sets: sets.into() }
    }

    fn next(&mut self, context: &PlanContext<'_>, best: Option<&Command>) -> Option<Vec<usize>> {
        match self {
            Self::Prefixes { of, least, most } => {
                // As Karpenter halves: of two lengths in the middle the shorter one.
                (*least <= *most).then(|| of[..=usize::midpoint(*least - 1, *most - 1)].to_vec())
            }
            Self::Singles { of, .. } => of.front().map(|candidate| vec![*candidate]),
            Self::All { sets } => {
                let (bound, set) = sets.front()?;
                // Where this one could not win, no later one could.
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
                    set.truncate(set.len() - set.len() / SHARE);
                    set.retain(|candidate| context.candidates[*candidate].node != node);
                }
                SetResult::Stuck(_) | SetResult::NotWorthIt => set.truncate(set.len() - 1 - set.len() / SHARE),
            },
            Self::Growing(growing) => growing.record(context, answer),
        }
    }
}

/// What is tried in a lane of many candidates.
fn further(context: &PlanContext<'_>, candidates: &mut [usize]) -> Vec<Part> {
    let mut orders = vec![candidates.to_vec()];
    let of = |candidate: &usize| &context.candidates[*candidate];
    let price = |candidate: &usize| of(candidate).price.unwrap_or(0.0);
    // Both sorts keep Karpenter's order among equals.
    candidates.sort_by(|one, other| price(other).total_cmp(&price(one)));
    orders.push(candidates.to_vec());
    candidates.sort_by(|one, other| of(one).disruption.total_cmp(&of(other).disruption));
    orders.push(candidates.to_vec());
    let shrinking = orders.iter().map(|order| {
        let mut set = context.budgets.left().first_of(context, order.iter().copied());
        let mut beside = context.room.beside(&[]);
        set.retain(|candidate| beside.take(*candidate));
        Part::Shrinking { set }
    });
    let share = 1 + candidates.len() / MANY;
    let (anchors, patience) = ((ANCHORS / share).max(1), (MAX_FAILURES_IN_A_ROW / share).max(1));
    let growing = orders.iter().flat_map(|order| {
        (0..anchors.min(order.len())).map(move |anchor| Part::Growing(Growing::new(context, order, anchor, patience)))
    });
    shrinking.chain(growing).collect()
}

/// The candidates of each pool, by the pools' numbers, which follow their names.
fn by_pool(context: &PlanContext<'_>, candidates: &[usize]) -> Vec<(PoolId, Vec<usize>)> {
    let mut pools: std::collections::BTreeMap<PoolId, Vec<usize>> = std::collections::BTreeMap::new();
    for candidate in candidates {
        pools.entry(context.candidates[*candidate].pool).or_default().push(*candidate);
    }
    pools.into_iter().collect()
}

/// One of each pool in turn (`singlenodeconsolidation.go`, `shuffleCandidates`).
fn in_turn(context: &PlanContext<'_>, candidates: &[usize]) -> Vec<usize> {
    let pools = by_pool(context, candidates);
    let longest = pools.iter().map(|(_, its)| its.len()).max().unwrap_or_default();
    (0..longest).flat_map(|turn| pools.iter().filter_map(move |(_, its)| its.get(turn).copied())).collect()
}
