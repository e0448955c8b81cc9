//! Formats estimated durations. A grace period is a limit, and most pods exit long before it ends.

use belay_decide::evictors::format_duration;

/// Formats an outage, of which `grace_seconds` are a grace period.
pub fn outage_length(seconds: u64, grace_seconds: u64) -> String {
    length(seconds, grace_seconds > seconds / 2)
}

pub(crate) fn length(seconds: u64, is_limit: bool) -> String {
    let qualifier = if is_limit { "up to" } else { "about" };
    format!("{qualifier} {}", format_duration(seconds))
}
