//! Denial messages for holds that wait for a handover.

use jiff::Timestamp;

use super::awaited::Awaited;
use super::situation::Workload;
use crate::answer::Held;
use crate::view::PodView;

impl Held {
    /// Builds the denial for a handover.
    pub fn awaiting(
        workload: &Workload<'_>,
        victim: &PodView,
        awaited: &Awaited<'_>,
        deadline: Timestamp,
        now: Timestamp,
    ) -> Self {
        Self {
            is_write_rejected: awaited.is_refused(),
            ..Self::with_message(
                victim,
                awaited.reason(),
                awaited.describe(workload),
                awaited.available_at(),
                deadline,
                now,
            )
        }
    }
}
