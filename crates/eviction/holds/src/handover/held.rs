//! Denial messages for holds that wait for a handover.

use jiff::Timestamp;

use super::awaited::Awaited;
use super::situation::Workload;
use crate::answer::Held;
use crate::policy::Unsupported;
use crate::view::PodView;

/// What can keep a handover from starting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Blockers<'a> {
    /// Why the workload no longer supports a handover.
    pub(crate) unsupported: Option<Unsupported>,
    /// Why the API server rejects the write that starts a replacement.
    pub(crate) refusal: Option<&'a str>,
}

impl Held {
    /// Builds the denial for a handover. If a blocker prevents the write or rollout that the hold is waiting for, the
    /// denial reports that blocker.
    pub(crate) fn awaiting(
        workload: &Workload<'_>,
        victim: &PodView,
        awaited: &Awaited<'_>,
        blockers: Blockers<'_>,
        deadline: Timestamp,
        now: Timestamp,
    ) -> Self {
        // Pausing changes the spec. Until that change is observed, it is unknown whether a replacement exists.
        let unsupported = blockers
            .unsupported
            .filter(|_| workload.deployment.is_observed());
        let awaits_write = matches!(awaited, Awaited::Restart | Awaited::Surge | Awaited::Detach);
        let is_paused = *awaited == Awaited::Unobserved && unsupported == Some(Unsupported::Paused);

        let (reason, message, is_write_rejected) = match (unsupported, blockers.refusal) {
            (Some(why), _) if awaits_write || is_paused => ("HandoverBlocked", why.advice(), false),
            (None, Some(refusal)) if awaits_write => (awaited.reason(), refusal.to_owned(), true),
            _ => (
                awaited.reason(),
                awaited.describe(workload),
                awaited.is_refused(),
            ),
        };
        Self {
            is_write_rejected,
            ..Self::with_message(
                victim,
                reason,
                message,
                awaited.available_at(),
                deadline,
                now,
            )
        }
    }
}
