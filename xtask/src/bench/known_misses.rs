//! The missed targets that fail a run only if they worsen. contributing/benchmarks.md states their causes.

/// A text that only that row contains, and its published result. A smaller result is better.
const KNOWN: [(&str, f64); 1] = [(
    "| peak memory while listing and planning 50000 pods",
    168.86,
)];

/// Results vary between runs, so a result is worse only if it differs from the published one by this factor.
const NOISE: f64 = 1.15;

/// Changes a row's verdict to `known miss` if its result has not worsened.
pub(super) fn mark(row: &str) -> String {
    let measured = row
        .split('|')
        .nth(2)
        .and_then(|cell| cell.split_whitespace().next()?.parse::<f64>().ok());
    let published = KNOWN
        .iter()
        .find(|(text, _)| row.contains(text))
        .map(|(_, published)| *published);
    if measured
        .zip(published)
        .is_some_and(|(measured, published)| measured / published <= NOISE)
    {
        row.replace("| missed |", "| known miss |")
    } else {
        row.to_owned()
    }
}
