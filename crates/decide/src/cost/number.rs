//! Ranks for a row of nodes: negative numbers with gaps, so that a node that comes, goes or moves leaves all others'
//! alone.

use super::code::RANKS;

/// How far apart ranks are where there is room. The rest is left at both ends, where most nodes come.
const STEP: i32 = 16;

/// Numbers a row. What stands is given in ascending order and stays, unless a gap is used up: then as few neighbours as
/// make room are numbered anew, or all where an end is used up. How many that are is returned as well.
pub(super) fn number(row: &[Option<i32>]) -> (Vec<i32>, usize) {
    let mut row = row.to_vec();
    let mut anew = 0;
    // Half of the range is for the ends.
    let step = STEP.min(RANKS / 2 / (row.len() as i32 + 1)).max(1);
    while let Some(start) = row.iter().position(Option::is_none) {
        let mut window = start..start + row[start..].iter().take_while(|rank| rank.is_none()).count();
        // What is numbered anew gets half a step at least, or the next node that comes would need it again.
        let mut least = 1;
        loop {
            let low = row[..window.start].last().copied().flatten().unwrap_or(-RANKS);
            let high = row.get(window.end).copied().flatten().unwrap_or(0);
            let whole = window.len() == row.len();
            if whole || high - low > window.len() as i32 * least {
                place(&mut row[window], low, high, step);
                break;
            }
            least = (step / 2).max(2);
            let wider = match (window.start.checked_sub(1), window.end) {
                (Some(start), end) if end < row.len() => start..end + 1,
                _ => 0..row.len(),
            };
            anew += row[wider.start..window.start].iter().chain(&row[window.end..wider.end]).flatten().count();
            window = wider;
        }
    }
    (row.into_iter().flatten().collect(), anew)
}

/// Puts ranks between two: evenly, or in steps where one of them is an end of the range.
fn place(window: &mut [Option<i32>], low: i32, high: i32, step: i32) {
    let count = window.len() as i32;
    let step = step.min((high - low) / (count + 1));
    let first = match (low == -RANKS, high == 0) {
        (true, true) => low + (high - low - step * (count - 1)) / 2,
        (true, false) => high - step * count,
        (false, true) => low + step,
        (false, false) => {
            for (rank, at) in window.iter_mut().zip(1..) {
                *rank = Some(low + (high - low) * at / (count + 1));
            }
            return;
        }
    };
    for (rank, at) in window.iter_mut().zip(0..) {
        *rank = Some(first + step * at);
    }
}

#[cfg(test)]
mod tests;
