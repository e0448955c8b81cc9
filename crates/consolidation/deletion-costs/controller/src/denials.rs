//! Backoff for all pod patches while Belay lacks the permission. Only an occasional patch is attempted, because ten
//! denied requests per second would only add load and fill the audit log.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use belay_client::call::ApplyError;

/// The initial delay, which doubles after each attempt.
const INITIAL_BACKOFF: Duration = Duration::from_secs(5);

/// The maximum delay, so that granting the permission takes effect within a minute.
const MAX_BACKOFF: Duration = Duration::from_mins(1);

/// How long an attempt blocks the next one. It equals the timeout of a write.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// Time without a denial after which the permission is treated as granted. If it is granted in only some namespaces,
/// successes and denials alternate.
const RESET_AFTER: Duration = Duration::from_mins(2);

/// The backoff state for a missing permission.
#[derive(Debug, Default)]
pub(super) struct Denials(Mutex<Option<Denial>>);

#[derive(Debug)]
struct Denial {
    /// The first error message. Later ones differ only in the pod's name.
    message: String,
    /// The time of the last denial.
    denied_at: Instant,
    backoff: Duration,
    /// The end of the backoff, or the timeout of the running attempt. `None` after a successful write.
    until: Option<Instant>,
    /// Whether an attempt is in progress.
    is_attempt_running: bool,
}

impl Denial {
    /// Returns a denial whose backoff starts `now`.
    fn new(message: String, backoff: Duration, now: Instant) -> Self {
        Self {
            message,
            denied_at: now,
            backoff,
            until: Some(now + backoff),
            is_attempt_running: false,
        }
    }

    fn is_backing_off(&self, now: Instant) -> bool {
        !self.is_attempt_running && self.until.is_some_and(|until| now < until)
    }

    /// Returns whether a write has succeeded, and no write was denied for [`RESET_AFTER`].
    fn is_resolved(&self, now: Instant) -> bool {
        self.until.is_none() && now >= self.denied_at + RESET_AFTER
    }
}

impl Denials {
    /// Returns how long a write must wait, or `None` if the caller can attempt it now. After a backoff, that attempt
    /// blocks the other writes for up to [`ATTEMPT_TIMEOUT`].
    pub(super) fn pause(&self) -> Option<Duration> {
        let mut denial = self.0.lock();
        let denial = denial.as_mut()?;
        let until = denial.until?;
        let now = Instant::now();
        if now < until {
            return Some(until.duration_since(now));
        }

        denial.is_attempt_running = true;
        denial.until = Some(now + ATTEMPT_TIMEOUT);
        None
    }

    /// Records a failed write. If a missing permission caused it, returns how long all writes must wait.
    pub(super) fn record_error(&self, error: &ApplyError) -> Option<Duration> {
        if !error.is_missing_permission() {
            return None;
        }

        let mut denial = self.0.lock();
        let now = Instant::now();
        let next = match denial.take_if(|denial| !denial.is_resolved(now)) {
            // Concurrent writes count as one attempt.
            Some(previous) if previous.is_backing_off(now) => Denial {
                denied_at: now,
                ..previous
            },
            Some(previous) => {
                let backoff = (previous.backoff * 2).min(MAX_BACKOFF);
                Denial::new(previous.message, backoff, now)
            }
            None => Denial::new(error.to_string(), INITIAL_BACKOFF, now),
        };

        let pause = next.until.map(|until| until.saturating_duration_since(now));
        *denial = Some(next);
        pause
    }

    /// Ends the backoff after a successful write. The denial is still reported until [`RESET_AFTER`] has passed.
    pub(super) fn record_success(&self) {
        if let Some(denial) = self.0.lock().as_mut() {
            denial.until = None;
            denial.is_attempt_running = false;
        }
    }

    /// Returns the first denial's message while the permission is treated as missing.
    pub(super) fn error_message(&self) -> Option<String> {
        let mut denial = self.0.lock();
        denial.take_if(|denial| denial.is_resolved(Instant::now()));
        denial.as_ref().map(|denial| denial.message.clone())
    }

    pub(super) fn clear(&self) {
        *self.0.lock() = None;
    }
}

#[cfg(test)]
mod tests;
