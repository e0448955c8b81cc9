//! Reads values from the Prometheus text format that a process serves at `/metrics`.

use anyhow::Context as _;

/// Sums the series of a metric whose labels contain this text. Returns 0 if there are none.
///
/// # Errors
/// If a value is not a number.
pub fn sum(text: &str, name: &str, labels: &str) -> anyhow::Result<f64> {
    let is_metric_line = |line: &&str| {
        line.strip_prefix(name)
            .is_some_and(|rest| rest.starts_with(['{', ' ']))
    };
    let lines = text
        .lines()
        .filter(is_metric_line)
        .filter(|line| line.contains(labels));
    let values = lines.map(|line| {
        let value = line
            .rsplit(' ')
            .next()
            .and_then(|value| value.parse::<f64>().ok());
        value.with_context(|| format!("invalid metric line: {line}"))
    });
    values.sum()
}

#[cfg(test)]
mod tests;
