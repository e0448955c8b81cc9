//! The handover of a pod with `do-not-disrupt` on a node that has a deadline.
//!
//! Karpenter requests no eviction, so Belay starts the handover early. The old pod remains until Karpenter removes it.

use belay_holds::policy::Mode;
use belay_scheduler::drain::PodIndex;

use super::Run;
use super::eviction::Denial;
use super::queue::EventKind;

impl Run<'_> {
    /// Schedules the handover of a protected pod, so that it has its whole timeout before the node's deadline.
    pub(super) fn schedule_early_handover(&mut self, pod: PodIndex) {
        let facts = self.inventory.pod(pod);
        let (Some(handover), Some(limit), Some(drain)) = (
            facts.handover,
            self.termination_limit(pod),
            self.drain_of(pod),
        ) else {
            return;
        };
        if handover.mode != Mode::Detach || facts.busy.is_some() {
            return;
        }

        let second = drain.start + limit.saturating_sub(handover.limit_seconds.into());
        self.schedule(second.max(self.now), pod, EventKind::EarlyHandover);
    }

    pub(super) fn start_early_handover(&mut self, pod: PodIndex) {
        if let Some(handover) = self.inventory.pod(pod).handover
            && matches!(self.denied.get(pod), Some(Denial::Protected(_)))
            && !self.is_exempt_by_default(pod)
        {
            self.start_handover(pod, handover.limit_seconds.into());
        }
    }

    /// Handles the first eviction request for a pod whose `do-not-disrupt` has expired.
    pub(super) fn end_protection(&mut self, pod: PodIndex) {
        match self.denied.get(pod) {
            Some(Denial::Handover { .. }) if self.replica(pod).is_replaced => {
                self.complete_handover(pod);
            }
            Some(Denial::Handover { .. }) => self.expire_handover(pod),
            _ => self.request_eviction(pod),
        }
    }
}
