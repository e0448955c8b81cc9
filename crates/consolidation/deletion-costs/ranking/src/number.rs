//! Assigns ranks to an ordered list of nodes. Ranks are negative numbers with gaps, so that adding, removing or moving
//! a node does not change the other ranks.

use std::ops::Range;

use super::encoding::RANKS;

/// The preferred gap between ranks. The rest of the range is left at both ends, where most nodes are added.
const STEP: i32 = 16;

/// Fills in the missing ranks, and returns all ranks and how many existing ones were renumbered.
///
/// Existing ranks must be ascending. They are kept unless a gap is exhausted, in which case the nearest neighbors on
/// both sides are renumbered until there are gaps again. If that reaches an end of the list, all are renumbered.
pub(super) fn assign_ranks(ranks: &[Option<i32>]) -> (Vec<i32>, usize) {
    let mut ranks = ranks.to_vec();
    // Half of the range is reserved for the ends.
    let step = STEP.min(RANKS / 2 / (ranks.len() as i32 + 1)).max(1);

    let mut renumbered = 0;
    while let Some(start) = ranks.iter().position(Option::is_none) {
        let missing = ranks[start..]
            .iter()
            .take_while(|rank| rank.is_none())
            .count();
        renumbered += fill_window(&mut ranks, start..start + missing, step);
    }

    (ranks.into_iter().flatten().collect(), renumbered)
}

/// Assigns the ranks in `window`, and first widens it until they fit between its neighbors. Returns how many existing
/// ranks were renumbered.
fn fill_window(ranks: &mut [Option<i32>], mut window: Range<usize>, step: i32) -> usize {
    let mut renumbered = 0;
    let mut min_gap = 1;
    loop {
        let before = ranks[..window.start].last().copied().flatten();
        let after = ranks.get(window.end).copied().flatten();
        let low = before.unwrap_or(-RANKS);
        let high = after.unwrap_or(0);

        let covers_all = window.len() == ranks.len();
        if covers_all || high - low > window.len() as i32 * min_gap {
            assign_between(&mut ranks[window], low, high, step);
            return renumbered;
        }

        // Require room for about half a step per rank, or the next added node could force another renumbering.
        min_gap = (step / 2).max(2);
        let is_at_an_end = window.start == 0 || window.end >= ranks.len();
        let wider = if is_at_an_end {
            0..ranks.len()
        } else {
            window.start - 1..window.end + 1
        };
        renumbered += ranks[wider.start..window.start]
            .iter()
            .chain(&ranks[window.end..wider.end])
            .flatten()
            .count();
        window = wider;
    }
}

/// Assigns ranks between `low` and `high`: evenly, or `step` apart if either is an end of the range.
fn assign_between(window: &mut [Option<i32>], low: i32, high: i32, step: i32) {
    let count = window.len() as i32;
    let step = step.min((high - low) / (count + 1));

    let is_lowest = low == -RANKS;
    let is_highest = high == 0;
    let first = match (is_lowest, is_highest) {
        (true, true) => low + (high - low - step * (count - 1)) / 2,
        (true, false) => high - step * count,
        (false, true) => low + step,
        (false, false) => {
            for (rank, index) in window.iter_mut().zip(1..) {
                *rank = Some(low + (high - low) * index / (count + 1));
            }
            return;
        }
    };

    for (rank, index) in window.iter_mut().zip(0..) {
        *rank = Some(first + step * index);
    }
}

#[cfg(test)]
mod tests;
