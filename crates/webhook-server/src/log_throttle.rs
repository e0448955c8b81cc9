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
        let mut told = self.0.lock();
        let is_due = told.is_none_or(|told| now.duration_since(told) >= MIN_INTERVAL);
        if is_due {
            *told = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests;
