//! Denial messages for holds that wait for a handover.

use jiff::Timestamp;

use super::awaited::Awaited;
use super::situation::Workload;
use crate::answer::Held;
use crate::policy::Unsupported;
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

    /// Reports what blocks the write or rollout that the hold is waiting for. If the workload no longer supports a
    /// handover, the reason becomes `HandoverBlocked`. If the API server rejects the write, the message shows
    /// `refusal`.
    #[must_use]
    pub fn with_blocker(
        self,
        workload: &Workload<'_>,
        victim: &PodView,
        unsupported: Option<Unsupported>,
        refusal: Option<&str>,
        now: Timestamp,
    ) -> Self {
        // Pausing changes the spec. Until that change is observed, it is unknown whether a replacement exists.
        let unsupported = unsupported.filter(|_| workload.deployment.is_observed());
        let awaits_write = matches!(
            self.reason,
            "AwaitingRestart" | "AwaitingSurge" | "AwaitingDetach"
        );
        let is_paused =
            self.reason == "RolloutNotObserved" && unsupported == Some(Unsupported::Paused);
        let (reason, awaited, is_write_rejected) = match (unsupported, refusal) {
            (Some(why), _) if awaits_write || is_paused => ("HandoverBlocked", why.advice(), false),
            (None, Some(refusal)) if awaits_write => (self.reason, refusal.to_owned(), true),
            _ => return self,
        };

        Self {
            is_write_rejected,
            ..Self::with_message(victim, reason, awaited, None, self.deadline, now)
        }
    }
}
