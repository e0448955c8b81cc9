//! Rate-limits log messages that any client can trigger at will.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Minimum interval between messages. Frequent repeats would push other messages out of the recent logs.
const MIN_INTERVAL: Duration = Duration::from_mins(1);

/// The time at which a message was last logged.
#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<Option<Instant>>);

impl LogThrottle {
    /// Creates a throttle whose first message is due immediately.
    pub const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Returns whether the message should be logged now. Returns true at most once per minute.
    pub fn is_due(&self) -> bool {
        let now = Instant::now();
        let mut last_logged = self.0.lock();
        let is_due =
            last_logged.is_none_or(|logged_at| now.duration_since(logged_at) >= MIN_INTERVAL);
        if is_due {
            *last_logged = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests;
