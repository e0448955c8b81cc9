//! Warns about eviction clients that may time out before a job finishes.

use std::time::Duration;

use jiff::SignedDuration;

use belay_holds::evictors::Evictor;

/// Describes the eviction client's per-pod timeout, if it is known and shorter than `hold_duration`.
pub(super) fn evictor_timeout_warning(
    client: Option<&Evictor>,
    hold_duration: SignedDuration,
) -> Option<String> {
    let hold_duration = Duration::try_from(hold_duration).ok()?;
    let known = client.filter(|known| known.gives_up_before(hold_duration))?;
    Some(format!("{} {}", known.name, known.describe_timeout()))
}

#[cfg(test)]
mod tests;
