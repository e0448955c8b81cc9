//! Warns about eviction clients that may time out before a job finishes.

use std::time::Duration;

use jiff::SignedDuration;

use crate::evictors::recognize;

/// Describes the eviction client's per-pod timeout, if it is known and shorter than `hold`.
pub(super) fn evictor_timeout_warning(evictor: &str, hold: SignedDuration) -> Option<String> {
    let hold = Duration::try_from(hold).ok()?;
    let known = recognize(evictor).filter(|known| known.gives_up_before(hold))?;
    Some(format!("{} {}", known.name, known.describe_timeout()))
}

#[cfg(test)]
mod tests;
