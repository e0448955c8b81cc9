//! A point in time.

use std::time::Duration;

use jiff::Timestamp;

/// A point in time on two clocks. Wall time can be compared with times that other replicas wrote. Uptime is monotonic,
/// so setting the wall clock back cannot extend a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    pub wall: Timestamp,
    /// Monotonic time since the process started.
    pub uptime: Duration,
}
