//! Keeps the existing tiers and fits in the missing ones.
//!
//! Pods are identified by their index in the [`Problem`]. A *cell* is a group of pods that share a domain for every
//! constraint.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use super::{NodePosition, Problem};

/// How many tiers are tried per pod. If none of the nearest fits, the ReplicaSet is renumbered.
const TRIES: usize = 16;

/// Keeps the existing tiers, except for pods that have none or are out of order in their domain. Either fits those pods
/// in, or redistributes a domain's tiers among its pods, whichever changes fewer. Returns `None` if neither works.
pub(super) fn repair(problem: &Problem, standing: &[Option<u32>], highest: u32) -> Option<Vec<u32>> {
    let changes = |tiers: &[u32]| tiers.iter().zip(standing).filter(|(now, before)| Some(**now) != **before).count();
    let fitted = fit(problem, standing, highest);
    if fitted.as_ref().is_some_and(|tiers| changes(tiers) == 0) {
        return fitted;
    }
    let reordered = fit(problem, &reordered(problem, standing), highest);
    // If both change the same number of tiers, `fitted` wins.
    fitted.into_iter().chain(reordered).min_by_key(|tiers| changes(tiers))
}

/// Redistributes each cell's existing tiers, giving the highest to pods on ranked nodes in rank order. The other pods
/// keep their tier if possible. Balance is preserved, because each domain keeps the same tiers.
fn reordered(problem: &Problem, standing: &[Option<u32>]) -> Vec<Option<u32>> {
    let mut cells: Vec<Vec<usize>> = vec![Vec::new(); problem.cell_count];
    for (at, cell) in problem.cells.iter().enumerate() {
        if !problem.young[at] && standing[at].is_some() {
            cells[*cell].push(at);
        }
    }
    let mut tiers = standing.to_vec();
    for cell in cells {
        let mut slots: Vec<Option<u32>> = cell.iter().map(|&at| standing[at]).collect();
        slots.sort_unstable_by_key(|tier| Reverse(*tier));
        let (mut ranked, others): (Vec<usize>, Vec<usize>) =
            cell.into_iter().partition(|&at| matches!(problem.places[at], NodePosition::Ranked(_)));
        ranked.sort_by_key(|&at| problem.places[at]);
        let mut rest = slots.split_off(ranked.len());
        for (at, tier) in ranked.into_iter().zip(slots) {
            tiers[at] = tier;
        }
        let mut displaced = Vec::new();
        for at in others {
            match rest.iter().position(|tier| *tier == standing[at]) {
                Some(own) => drop(rest.remove(own)),
                None => displaced.push(at),
            }
        }
        for (at, tier) in displaced.into_iter().zip(rest) {
            tiers[at] = tier;
        }
    }
    tiers
}

/// Fits in the pods that have no tier or are out of order in their domain. New pods can take the top tier instead.
/// Returns `None` if that is impossible, or needs more than half the work of a full renumbering.
fn fit(problem: &Problem, standing: &[Option<u32>], highest: u32) -> Option<Vec<u32>> {
    let mut tiers = ordered_tiers(problem, standing);
    let mut missing: Vec<usize> = (0..tiers.len()).filter(|&at| tiers[at].is_none()).collect();
    if missing.len() * 2 > tiers.len() + 1 {
        return None;
    }
    let turn = |at: usize, tier: u32| Some(problem.turn(at, Some(tier)));
    let mut turns: Vec<_> = tiers.iter().enumerate().map(|(at, tier)| turn(at, (*tier)?)).collect();
    if !problem.is_sound(&turns) {
        return None;
    }
    missing.sort_by_key(|&at| problem.places[at]);
    for at in missing {
        let mut fits = |candidates: Vec<u32>| {
            candidates.into_iter().find(|tier| {
                turns[at] = turn(at, *tier);
                problem.is_sound(&turns)
            })
        };
        let fitting = fits(candidates(problem, &tiers, at, highest));
        let fits = fitting.or_else(|| fits(on_top(problem, &tiers, at, highest)));
        tiers[at] = Some(fits?);
    }
    tiers.into_iter().collect()
}

/// Returns the existing tiers, clearing as few as possible so that the pods in each cell are in order.
fn ordered_tiers(problem: &Problem, standing: &[Option<u32>]) -> Vec<Option<u32>> {
    let mut cells: Vec<Vec<usize>> = vec![Vec::new(); problem.cell_count];
    let mut tiers = vec![None; standing.len()];
    for (at, cell) in problem.cells.iter().enumerate() {
        if problem.young[at] {
            tiers[at] = standing[at];
        } else if standing[at].is_some() {
            cells[*cell].push(at);
        }
    }
    for mut cell in cells {
        // Pods with the same turn but different node positions need different tiers. Sort the later position first,
        // so that only one of them is kept.
        cell.sort_by_key(|&at| (problem.turn(at, standing[at]), Reverse(problem.places[at])));
        for at in longest_non_decreasing(&cell, |&at| problem.places[at]) {
            tiers[at] = standing[at];
        }
    }
    tiers
}

/// Returns a longest non-decreasing subsequence.
fn longest_non_decreasing<K: Ord>(row: &[usize], key: impl Fn(&usize) -> K) -> Vec<usize> {
    // `ends[n]` is the end of the subsequence of length `n + 1` that has the smallest last key.
    let mut ends: Vec<usize> = Vec::new();
    let mut before: Vec<Option<usize>> = vec![None; row.len()];
    for (at, item) in row.iter().enumerate() {
        let length = ends.partition_point(|&end| key(&row[end]) <= key(item));
        before[at] = length.checked_sub(1).map(|shorter| ends[shorter]);
        if length == ends.len() {
            ends.push(at);
        } else {
            ends[length] = at;
        }
    }
    let mut chosen = Vec::new();
    let mut next = ends.last().copied();
    while let Some(at) = next {
        chosen.push(row[at]);
        next = before[at];
    }
    chosen
}

/// Returns the tiers that put a pod in order within its cell, nearest to its height first. The height assumes that the
/// pod is deleted before all others with the same node position.
fn candidates(problem: &Problem, tiers: &[Option<u32>], at: usize, highest: u32) -> Vec<u32> {
    let (place, own) = (problem.places[at], problem.lows[at]);
    let (mut low, mut high) = (1, highest);
    let (mut height, mut top) = (1, 0);
    for (other, tier) in tiers.iter().enumerate() {
        let Some(tier) = *tier else { continue };
        top = top.max(tier);
        let others = problem.places[other];
        height += u32::from(problem.domains[other][0] == problem.domains[at][0] && others >= place);
        if problem.cells[other] != problem.cells[at] || problem.young[other] {
            continue;
        }
        // Two pods can share a tier only if their encoded ranks order them correctly.
        if others < place {
            high = high.min(if problem.lows[other] < own { tier } else { tier.saturating_sub(1) });
        } else if others > place {
            low = low.max(if own < problem.lows[other] { tier } else { tier + 1 });
        }
    }
    nearest(low..=high.min(top + 1), height)
}

/// Returns the tiers that put a new pod on top of its domain, or none if the pod is not new.
fn on_top(problem: &Problem, tiers: &[Option<u32>], at: usize, highest: u32) -> Vec<u32> {
    if !problem.young[at] {
        return Vec::new();
    }
    let own = problem.domains[at][0];
    let domain = tiers.iter().zip(&problem.domains).filter(|(_, domains)| domains[0] == own);
    let tiers: Vec<u32> = domain.filter_map(|(tier, _)| *tier).collect();
    nearest(tiers.iter().copied().max().unwrap_or(1)..=highest, tiers.len() as u32 + 1)
}

/// Returns the tiers in `range` that are nearest to `height`, nearest first.
pub(super) fn nearest(range: RangeInclusive<u32>, height: u32) -> Vec<u32> {
    let (low, high) = range.into_inner();
    if low > high {
        return Vec::new();
    }
    let (middle, reach) = (height.clamp(low, high), TRIES as u32);
    let mut tiers: Vec<u32> = (low.max(middle.saturating_sub(reach))..=high.min(middle + reach)).collect();
    tiers.sort_by_key(|tier| (tier.abs_diff(height), *tier));
    tiers.truncate(TRIES);
    tiers
}
