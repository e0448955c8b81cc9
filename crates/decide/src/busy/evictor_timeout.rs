//! Whether a drainer waits for as long as a job may last.

use std::time::Duration;

use jiff::SignedDuration;

use crate::evictors::recognise;

/// One clause about the drainer, where its known limit for one pod is shorter than the hold may last.
pub(super) fn evictor_timeout_warning(evictor: &str, hold: SignedDuration) -> Option<String> {
    let hold = Duration::try_from(hold).ok()?;
    let known = recognise(evictor).filter(|known| known.gives_up_before(hold))?;
    Some(format!("{} {}", known.name, known.patience()))
}

#[cfg(test)]
mod tests;
