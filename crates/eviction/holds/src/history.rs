//! Decides when a completed hold leaves the caches, and when it is deleted.
//!
//! Decisions read a completed hold for at most an hour, but users read it for days. After that hour, the hold gets a
//! label that the watches exclude, so the history costs Belay no memory.

#[cfg(test)]
mod tests;

use jiff::{SignedDuration, Timestamp};

use crate::action::Action;
use crate::time::later;
use crate::view::hold::HoldView;

/// The label of a hold that is not cached. Its value is the hold's completion in Unix seconds.
pub const ARCHIVED_LABEL: &str = "belay.dev/archived";

/// How long a completed hold is cached.
pub const CACHED_FOR: SignedDuration = SignedDuration::from_hours(1);

/// Returns the next write for a completed hold, and when it is due. The hold of an existing pod is not archived, because
/// the pod's next hold has the same name and must replace it.
pub fn next_write(hold: &HoldView, pod_exists: bool, ttl: SignedDuration) -> (Timestamp, Action) {
    let completed_at = hold.status.completed_at.unwrap_or(hold.spec.deadline);
    let hold = hold.object();

    if pod_exists || ttl <= CACHED_FOR {
        (later(completed_at, ttl), Action::DeleteHold { hold })
    } else {
        (
            later(completed_at, CACHED_FOR),
            Action::ArchiveHold { hold, completed_at },
        )
    }
}

/// Returns the label selector of the archived holds that are due for deletion.
pub fn expired_selector(ttl: SignedDuration, now: Timestamp) -> String {
    let cutoff = now.as_second().saturating_sub(ttl.as_secs()).max(0);
    format!("{ARCHIVED_LABEL}<{cutoff}")
}
