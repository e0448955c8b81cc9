//! Belay's only source of wall time. Decisions take the time as a parameter, and all other code reads it here.

use std::time::Instant;

use belay_kube_rules::Moment;
use jiff::Timestamp;

/// A source of wall time and uptime.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    started: Instant,
}

impl Clock {
    /// Creates a clock whose uptime starts now.
    pub fn start() -> Self {
        Self {
            started: Instant::now(),
        }
    }

    /// Returns the wall time and the uptime.
    pub fn now(&self) -> Moment {
        Moment {
            wall: Self::wall(),
            uptime: self.started.elapsed(),
        }
    }

    /// Returns the wall time.
    #[expect(
        clippy::disallowed_methods,
        reason = "the one place where wall time is read"
    )]
    pub fn wall() -> Timestamp {
        Timestamp::now()
    }
}
