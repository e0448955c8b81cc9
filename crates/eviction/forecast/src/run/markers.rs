//! The annotations, labels and tolerations that make an eviction client wait for a pod, or skip it.
//!
//! `do-not-disrupt` also counts on DaemonSet and static pods. With a duration, it only delays the drain. If a busy rule
//! holds the pod and owns the annotation, the hold applies instead.

use belay_kube_rules::do_not_disrupt::DoNotDisrupt;
use belay_kube_rules::drainability::Drainability;
use belay_kube_rules::eviction::{Marker, Protection, Treatment};
use belay_scheduler::drain::{NodeIndex, PodIndex};
use jiff::{SignedDuration, Timestamp};

use super::Run;
use super::eviction::Denial;
use super::health::Cause;
use super::queue::EventKind;
use crate::findings::Description;
use crate::report::FindingReason;
use crate::{advice, messages};

impl Run<'_> {
    /// Applies the pod's markers. Returns whether the client waits for the pod, or removes it without an eviction.
    pub(super) fn apply_markers(&mut self, pod: PodIndex) -> bool {
        match self.treatment(pod) {
            Treatment::Protected(protection) => {
                self.wait(pod, Denial::Protected(protection));
                if let Some(until) = protection.until {
                    let seconds = until.duration_since(self.time()).as_secs().unsigned_abs();
                    self.schedule(self.now + seconds.max(1), pod, EventKind::ProtectionEnds);
                }
                self.schedule_early_handover(pod);
            }
            Treatment::RemovedWithNode(_) => self.remove(pod, Cause::Forced),
            Treatment::Evicted | Treatment::Skipped => return false,
        }
        true
    }

    /// Reports a pod that the client does not evict because of a marker, or because of a rule of Cluster Autoscaler.
    pub(super) fn report_protection(
        &mut self,
        pod: PodIndex,
        node: NodeIndex,
        protection: Protection,
    ) {
        let reason = FindingReason::DoNotDisrupt;
        let model = self.inventory.model;
        self.describe(pod, reason, || {
            match (protection.marker, model.drainability(pod)) {
                (Marker::SafeToEvict, Drainability::Blocked(blocker)) => Description {
                    message: messages::blocks_scale_down(blocker),
                    fix: advice::BLOCKS_SCALE_DOWN.to_owned(),
                },
                (marker, _) => Description {
                    message: messages::protected(marker),
                    fix: advice::protected(marker),
                },
            }
        });

        // The protection ends if the pod finishes, or if `do-not-disrupt` is a duration. `until` does not show such a
        // duration while the pod's start time is unknown.
        let has_duration =
            self.eviction_state(pod).do_not_disrupt == Some(DoNotDisrupt::NotStarted);
        let can_end =
            protection.until.is_some() || has_duration || !self.inventory.runs_indefinitely(pod);
        self.report(pod, reason, node, !can_end && self.replica(pod).is_certain);
    }

    /// Returns the marker that keeps the client from requesting the pod's eviction at this time.
    pub(super) fn protection(&self, pod: PodIndex) -> Option<Protection> {
        match self.treatment(pod) {
            Treatment::Protected(protection) => Some(protection),
            Treatment::Evicted | Treatment::Skipped | Treatment::RemovedWithNode(_) => None,
        }
    }

    /// Returns what the client does with the pod, or with its latest replacement, at this time.
    pub(super) fn treatment(&self, pod: PodIndex) -> Treatment {
        self.inventory
            .treatment(pod, self.eviction_state(pod), self.rules(pod), self.time())
    }

    /// Returns the simulated wall-clock time.
    fn time(&self) -> Timestamp {
        let elapsed = SignedDuration::from_secs(i64::try_from(self.now).unwrap_or(i64::MAX));
        self.inventory
            .model
            .start_time()
            .saturating_add(elapsed)
            .unwrap_or(Timestamp::MAX)
    }
}
