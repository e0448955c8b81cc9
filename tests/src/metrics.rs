//! Numbers from what a program serves at `/metrics`, in Prometheus' text format.

use anyhow::Context as _;

/// The sum of all series of a metric whose labels contain this text, 0 where there is none.
///
/// # Errors
/// When a value is no number.
pub fn sum(text: &str, name: &str, labels: &str) -> anyhow::Result<f64> {
    let of_metric = |line: &&str| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(['{', ' ']));
    let lines = text.lines().filter(of_metric).filter(|line| line.contains(labels));
    let values = lines.map(|line| {
        let value = line.rsplit(' ').next().and_then(|value| value.parse::<f64>().ok());
        value.with_context(|| format!("no metric: {line}"))
    });
    values.sum()
}

#[cfg(test)]
mod tests;
