//! The fixed time of tests.

use jiff::{SignedDuration, Timestamp};

/// The time at which every test starts: 2026-11-30 14:00:00Z.
pub const START: Timestamp = Timestamp::constant(1_796_047_200, 0);

/// Returns the time that many seconds after [`START`].
pub fn after(seconds: i64) -> Timestamp {
    START + SignedDuration::from_secs(seconds)
}
