//! Waiting for a condition, and watching that one stays.

use std::time::Duration;

use anyhow::anyhow;
use tokio::time::Instant;

/// How often a condition is looked at. A test waits this much longer than it must; the API server is asked twenty
/// times a second.
const POLL: Duration = Duration::from_millis(50);

/// A long wait polls less often, down to this interval, so that waiting tests leave the CPU to the others.
const SLOWEST_POLL: Duration = Duration::from_millis(250);

/// Waits until `condition` is Ok; the answer is its value. An error means "not yet, because".
///
/// # Errors
/// When it was not Ok `within` that time: what was awaited, and the last reason.
pub async fn eventually<T>(
    what: &str,
    within: Duration,
    mut condition: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let began = Instant::now();
    let deadline = began + within;
    let mut last = anyhow!("the condition was never answered");
    loop {
        match tokio::time::timeout_at(deadline, condition()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(not_yet)) => last = not_yet,
            // The reason before this last, unanswered try tells more.
            Err(_) => {}
        }
        if Instant::now() + POLL > deadline {
            return Err(last.context(format!("not within {within:?}: {what}")));
        }
        let interval = (began.elapsed() / 20).clamp(POLL, SLOWEST_POLL);
        tokio::time::sleep_until((Instant::now() + interval).min(deadline - POLL / 2)).await;
    }
}

/// Watches that `condition` stays Ok for that long.
///
/// # Errors
/// As soon as it is not: what should have stayed, after how long, and why it does not.
pub async fn throughout(
    what: &str,
    during: Duration,
    mut condition: impl AsyncFnMut() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let began = Instant::now();
    while began.elapsed() < during {
        if let Err(error) = condition().await {
            let after = began.elapsed().as_secs_f64();
            return Err(error.context(format!("no longer after {after:.1} s: {what}")));
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
