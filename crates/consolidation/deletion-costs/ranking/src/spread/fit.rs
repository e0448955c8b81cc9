//! Keeps the existing tiers and fits in the missing ones.
//!
//! Pods are identified by their index in the [`Problem`]. A *cell* is a group of pods that share a domain for every
//! constraint.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use super::{NodePosition, Problem, Turn};

/// How many tiers are tried per pod. If none of the nearest fits, the ReplicaSet is renumbered.
const TRIES: usize = 16;

/// Keeps the existing tiers, except for pods that have none or are out of order in their domain. Either fits those pods
/// in, or redistributes a domain's tiers among its pods, whichever changes fewer. Returns `None` if neither works.
pub(super) fn repair(
    problem: &Problem,
    current_tiers: &[Option<u32>],
    highest: u32,
) -> Option<Vec<u32>> {
    let changes = |tiers: &[u32]| count_changes(tiers, current_tiers);

    let fitted = fit(problem, current_tiers, highest);
    if fitted.as_ref().is_some_and(|tiers| changes(tiers) == 0) {
        return fitted;
    }

    let redistributed = fit(problem, &redistribute(problem, current_tiers), highest);
    // If both change the same number of tiers, `fitted` wins.
    [fitted, redistributed]
        .into_iter()
        .flatten()
        .min_by_key(|tiers| changes(tiers))
}

fn count_changes(tiers: &[u32], current_tiers: &[Option<u32>]) -> usize {
    tiers
        .iter()
        .zip(current_tiers)
        .filter(|(new, current)| Some(**new) != **current)
        .count()
}

/// Returns the pods of each cell that have a tier and are not new.
fn settled_pods_by_cell(problem: &Problem, current_tiers: &[Option<u32>]) -> Vec<Vec<usize>> {
    let mut cells: Vec<Vec<usize>> = vec![Vec::new(); problem.cell_count];
    for (pod, cell) in problem.cells.iter().enumerate() {
        if !problem.young[pod] && current_tiers[pod].is_some() {
            cells[*cell].push(pod);
        }
    }
    cells
}

/// Redistributes each cell's existing tiers, giving the highest to pods on ranked nodes in rank order. The other pods
/// keep their tier if possible, and new pods always do. Each domain keeps the same tiers, but ties within a tier can be
/// broken differently, so the caller must check the balance again.
fn redistribute(problem: &Problem, current_tiers: &[Option<u32>]) -> Vec<Option<u32>> {
    let mut tiers = current_tiers.to_vec();
    for cell in settled_pods_by_cell(problem, current_tiers) {
        let mut slots: Vec<Option<u32>> = cell.iter().map(|&pod| current_tiers[pod]).collect();
        slots.sort_unstable_by_key(|tier| Reverse(*tier));

        let (mut ranked, others): (Vec<usize>, Vec<usize>) = cell
            .into_iter()
            .partition(|&pod| matches!(problem.positions[pod], NodePosition::Ranked(_)));
        ranked.sort_by_key(|&pod| problem.positions[pod]);
        let mut remaining_tiers = slots.split_off(ranked.len());
        for (pod, tier) in ranked.into_iter().zip(slots) {
            tiers[pod] = tier;
        }

        let mut displaced = Vec::new();
        for pod in others {
            let own_tier = remaining_tiers
                .iter()
                .position(|tier| *tier == current_tiers[pod]);
            if let Some(position) = own_tier {
                remaining_tiers.remove(position);
            } else {
                displaced.push(pod);
            }
        }
        for (pod, tier) in displaced.into_iter().zip(remaining_tiers) {
            tiers[pod] = tier;
        }
    }
    tiers
}

/// Fits in the pods that have no tier or are out of order in their cell. New pods can go on top of their domain
/// instead. Returns `None` if that fails, if the kept tiers violate a constraint, or if more than half of the pods
/// (rounded up) need a tier, so that a full renumbering is preferable.
fn fit(problem: &Problem, current_tiers: &[Option<u32>], highest: u32) -> Option<Vec<u32>> {
    let mut tiers = ordered_tiers(problem, current_tiers);
    let mut missing: Vec<usize> = (0..tiers.len())
        .filter(|&pod| tiers[pod].is_none())
        .collect();
    if missing.len() * 2 > tiers.len() + 1 {
        return None;
    }

    let mut turns: Vec<Option<Turn>> = tiers
        .iter()
        .enumerate()
        .map(|(pod, tier)| tier.map(|tier| problem.turn(pod, Some(tier))))
        .collect();
    if !problem.is_sound(&turns) {
        return None;
    }

    missing.sort_by_key(|&pod| problem.positions[pod]);
    for pod in missing {
        let in_order = candidates(problem, &tiers, pod, highest);
        let tier = try_tiers(problem, &mut turns, pod, in_order).or_else(|| {
            let top_tiers = on_top(problem, &tiers, pod, highest);
            try_tiers(problem, &mut turns, pod, top_tiers)
        })?;
        tiers[pod] = Some(tier);
    }

    tiers.into_iter().collect()
}

/// Returns the first of `tiers` with which the pod satisfies every constraint, and leaves that turn in `turns`.
fn try_tiers(
    problem: &Problem,
    turns: &mut [Option<Turn>],
    pod: usize,
    tiers: Vec<u32>,
) -> Option<u32> {
    for tier in tiers {
        turns[pod] = Some(problem.turn(pod, Some(tier)));
        if problem.is_sound(turns) {
            return Some(tier);
        }
    }
    None
}

/// Returns the existing tiers, clearing as few as possible so that the pods in each cell are in order.
fn ordered_tiers(problem: &Problem, current_tiers: &[Option<u32>]) -> Vec<Option<u32>> {
    // New pods do not have to be in order yet.
    let mut tiers = vec![None; current_tiers.len()];
    for (pod, tier) in current_tiers.iter().enumerate() {
        if problem.young[pod] {
            tiers[pod] = *tier;
        }
    }

    for mut cell in settled_pods_by_cell(problem, current_tiers) {
        // Pods with the same turn but different node positions need different tiers. Sort the later position first,
        // so that only one of them is kept.
        cell.sort_by_key(|&pod| {
            (
                problem.turn(pod, current_tiers[pod]),
                Reverse(problem.positions[pod]),
            )
        });
        for pod in longest_non_decreasing(&cell, |&pod| problem.positions[pod]) {
            tiers[pod] = current_tiers[pod];
        }
    }
    tiers
}

/// Returns a longest non-decreasing subsequence.
fn longest_non_decreasing<K: Ord>(items: &[usize], key: impl Fn(&usize) -> K) -> Vec<usize> {
    // `ends[n]` is the end of the subsequence of length `n + 1` that has the smallest last key.
    let mut ends: Vec<usize> = Vec::new();
    let mut predecessors: Vec<Option<usize>> = vec![None; items.len()];
    for (index, item) in items.iter().enumerate() {
        let length = ends.partition_point(|&end| key(&items[end]) <= key(item));
        predecessors[index] = length.checked_sub(1).map(|shorter| ends[shorter]);
        if length == ends.len() {
            ends.push(index);
        } else {
            ends[length] = index;
        }
    }

    let mut chosen = Vec::new();
    let mut next = ends.last().copied();
    while let Some(index) = next {
        chosen.push(items[index]);
        next = predecessors[index];
    }
    chosen
}

/// Returns up to [`TRIES`] tiers that put a pod in order within its cell, nearest to its height first. The height
/// assumes that the pod is deleted before all others with the same node position.
fn candidates(problem: &Problem, tiers: &[Option<u32>], pod: usize, highest: u32) -> Vec<u32> {
    let position = problem.positions[pod];
    let tie_breaker = problem.tie_breakers[pod];

    let mut low = 1;
    let mut high = highest;
    let mut height = 1;
    let mut top = 0;
    for (other, tier) in tiers.iter().enumerate() {
        let Some(tier) = *tier else { continue };
        top = top.max(tier);

        let other_position = problem.positions[other];
        let is_same_domain = problem.domains[other][0] == problem.domains[pod][0];
        height += u32::from(is_same_domain && other_position >= position);

        if problem.cells[other] != problem.cells[pod] || problem.young[other] {
            continue;
        }

        // Pods with different node positions can share a tier only if their encoded ranks order them correctly.
        if other_position < position {
            let can_share = problem.tie_breakers[other] < tie_breaker;
            high = high.min(if can_share {
                tier
            } else {
                tier.saturating_sub(1)
            });
        } else if other_position > position {
            let can_share = tie_breaker < problem.tie_breakers[other];
            low = low.max(if can_share { tier } else { tier + 1 });
        }
    }

    nearest(low..=high.min(top + 1), height)
}

/// Returns the tiers that put a new pod on top of its domain, or none if the pod is not new.
fn on_top(problem: &Problem, tiers: &[Option<u32>], pod: usize, highest: u32) -> Vec<u32> {
    if !problem.young[pod] {
        return Vec::new();
    }

    let own_domain = problem.domains[pod][0];
    let domain_tiers: Vec<u32> = tiers
        .iter()
        .zip(&problem.domains)
        .filter(|(_, domains)| domains[0] == own_domain)
        .filter_map(|(tier, _)| *tier)
        .collect();

    let top = domain_tiers.iter().copied().max().unwrap_or(1);
    let height = domain_tiers.len() as u32 + 1;
    nearest(top..=highest, height)
}

/// Returns the tiers in `range` that are nearest to `height`, nearest first.
pub(super) fn nearest(range: RangeInclusive<u32>, height: u32) -> Vec<u32> {
    let (low, high) = range.into_inner();
    if low > high {
        return Vec::new();
    }

    let middle = height.clamp(low, high);
    let reach = TRIES as u32;
    let first = low.max(middle.saturating_sub(reach));
    let last = high.min(middle + reach);

    let mut tiers: Vec<u32> = (first..=last).collect();
    tiers.sort_by_key(|tier| (tier.abs_diff(height), *tier));
    tiers.truncate(TRIES);
    tiers
}
