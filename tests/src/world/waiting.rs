//! Helpers that wait for a condition or check that it keeps holding.

use std::time::Duration;

use anyhow::anyhow;
use tokio::time::Instant;

/// Initial polling interval. It bounds the extra waiting time, at the cost of twenty requests per second.
const POLL: Duration = Duration::from_millis(50);

/// A long wait polls less often, down to this interval, so that waiting tests leave the CPU to the others.
const SLOWEST_POLL: Duration = Duration::from_millis(250);

/// Polls until `condition` returns `Ok`, and returns its value. An error from it explains why it does not hold yet.
///
/// # Errors
/// If the condition does not hold `within` the timeout. The error includes `what` and the last reason.
pub async fn eventually<T>(
    what: &str,
    within: Duration,
    mut condition: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let started = Instant::now();
    let deadline = started + within;
    let mut last_reason = anyhow!("the first check did not complete");
    loop {
        match tokio::time::timeout_at(deadline, condition()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(reason)) => last_reason = reason,
            // Keep the previous reason, which is more informative than the timeout.
            Err(_) => {}
        }
        if Instant::now() + POLL > deadline {
            return Err(
                last_reason.context(format!("timed out after {within:?} waiting for: {what}"))
            );
        }
        let interval = (started.elapsed() / 20).clamp(POLL, SLOWEST_POLL);
        tokio::time::sleep_until((Instant::now() + interval).min(deadline - POLL / 2)).await;
    }
}

/// Checks that `condition` keeps returning `Ok` for the whole duration. The last check starts after the duration.
///
/// # Errors
/// As soon as the condition fails. The error includes `what`, the elapsed time and the reason.
pub async fn throughout(
    what: &str,
    during: Duration,
    mut condition: impl AsyncFnMut() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        let is_last = started.elapsed() >= during;
        if let Err(error) = condition().await {
            let elapsed = started.elapsed().as_secs_f64();
            return Err(error.context(format!("no longer true after {elapsed:.1} s: {what}")));
        }
        if is_last {
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests;
