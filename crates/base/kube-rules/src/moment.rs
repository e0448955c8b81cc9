//! A point in time.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

/// A point in time on two clocks. Wall time can be compared with times that other replicas wrote. Uptime is monotonic,
/// so setting the wall clock back cannot extend a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    pub wall: Timestamp,
    /// Monotonic time since the process started.
    pub uptime: Duration,
}

impl Moment {
    /// Returns the time that has passed since an earlier uptime.
    pub fn since(self, uptime: Duration) -> SignedDuration {
        let elapsed = self.uptime.saturating_sub(uptime);
        elapsed.try_into().unwrap_or(SignedDuration::MAX)
    }
}
