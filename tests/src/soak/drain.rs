//! Runs one drain until it succeeds, retrying failed attempts as a user or tool would.

use std::time::Duration;

use anyhow::bail;
use tokio::time::Instant;

use crate::world::Namespace;

/// kubectl's timeout per attempt. It matches common tools, such as the AWS Node Termination Handler.
const TIMEOUT: &str = "--timeout=120s";

/// Time limit for one attempt, including kubectl's timeout and its exit.
const TRY_WITHIN: Duration = Duration::from_mins(4);

/// Time limit for all attempts. A ten-minute hold deadline would exceed it, but no soak handover takes that long.
const DRAINED_WITHIN: Duration = Duration::from_mins(8);

/// Delay between attempts, because real tools do not retry immediately after an error.
const PAUSE: Duration = Duration::from_secs(2);

/// The reason a drain attempt failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RetryReason {
    /// The API server was unavailable or had just started.
    ApiServer,
    /// No webhook replica responded.
    Replica,
    /// The attempt timed out.
    TimedOut,
    /// Any other error.
    Other,
}

impl RetryReason {
    /// Returns the label for the results table.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::ApiServer => "because the API server was unavailable",
            Self::Replica => "because no webhook replica responded",
            Self::TimedOut => "because of the two-minute timeout",
            Self::Other => "for other reasons",
        }
    }

    /// Classifies kubectl's output.
    fn from_output(text: &str) -> Self {
        let contains_any =
            |fragments: &[&str]| fragments.iter().any(|fragment| text.contains(fragment));
        if contains_any(&["failed calling webhook"]) {
            Self::Replica
        } else if contains_any(&API_UNAVAILABLE) {
            Self::ApiServer
        } else if contains_any(&["global timeout reached", "timed out waiting"]) {
            Self::TimedOut
        } else {
            Self::Other
        }
    }
}

/// Fragments of kubectl's errors when the API server is down, shutting down or still starting.
const API_UNAVAILABLE: [&str; 11] = [
    "connection refused",
    "was refused",
    "EOF",
    "reset by peer",
    "broken pipe",
    "TLS handshake timeout",
    "not yet ready",
    "ServiceUnavailable",
    "unable to handle the request",
    "nable to connect",
    "is forbidden",
];

/// The result of a successful drain.
pub(super) struct Drained {
    pub(super) took: Duration,
    pub(super) retries: Vec<RetryReason>,
}

/// Drains the pods that match a selector from a node.
///
/// # Errors
/// If the drain has not succeeded after eight minutes. The error includes kubectl's last output.
pub(super) async fn drain(
    ns: &Namespace,
    node: &str,
    selector: &str,
    print: &dyn Fn(&str),
) -> anyhow::Result<Drained> {
    let started = Instant::now();
    let mut retries = Vec::new();
    loop {
        // `--force` is needed because the soak's busy pods have no owner.
        let exit = ns
            .drain(
                node,
                &[TIMEOUT, "--force", &format!("--pod-selector={selector}")],
            )
            .await?
            .exit(TRY_WITHIN)
            .await?;
        if exit.success() {
            return Ok(Drained {
                took: started.elapsed(),
                retries,
            });
        }
        let reason = RetryReason::from_output(&exit.text());
        if reason == RetryReason::Other {
            print(&format!(
                "a drain attempt failed for an unexpected reason: {exit}"
            ));
        }
        retries.push(reason);
        if started.elapsed() > DRAINED_WITHIN {
            bail!(
                "the node {node} is not drained after {} tries: {exit}",
                retries.len()
            );
        }
        tokio::time::sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests;
