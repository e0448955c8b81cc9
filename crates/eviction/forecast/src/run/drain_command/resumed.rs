//! Continues the handovers of a `belay drain` that crashed.
//!
//! They are assumed to succeed. Otherwise the command could refuse to start, and the pod would remain detached. A run
//! that does start reattaches the pod if the handover stalls.

use belay_scheduler::drain::PodIndex;

use crate::report::PodOutcome;
use crate::run::Run;
use crate::run::eviction::Denial;
use crate::run::health::{Cause, Stage};
use crate::run::queue::EventKind;

impl Run<'_> {
    /// Lets a pod that the earlier run has detached wait until its workload's new pods are available.
    pub(super) fn resume_handover(&mut self, pod: PodIndex) {
        let inventory = self.inventory;
        let available_after =
            |new: PodIndex| inventory.startup_seconds(new) + inventory.availability_delay(pod);

        let mut seconds = self
            .siblings(pod)
            .iter()
            .copied()
            .filter(|other| self.is_starting(*other))
            .map(available_after)
            .max()
            .unwrap_or(0);
        if !self.has_placed_replacement(pod) {
            seconds = seconds.max(available_after(pod));
        }

        self.wait(pod, Denial::Detached);
        self.schedule(self.now + seconds, pod, EventKind::ResumedHandoverEnds);
    }

    /// Removes the detached pod. If the input has no replacement with a node, the pod's index stands for one.
    pub(in crate::run) fn complete_resumed_handover(&mut self, pod: PodIndex) {
        let is_replaced = self.has_placed_replacement(pod);
        let placed = if is_replaced {
            None
        } else {
            self.state.place_alongside(pod)
        };

        self.start_termination(pod, Cause::HandedOver);
        self.replica_mut(pod).stage =
            placed.map_or(Stage::Absent, |placed| Stage::Bound(placed.node));
        self.health.set_ready(self.inventory, pod, !is_replaced);
        self.set_outcome(pod, PodOutcome::HandedOver);
    }

    /// Returns whether the pod is detached, and its workload has enough pods on nodes without it.
    pub(super) fn has_placed_replacement(&self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let is_detached = |pod| inventory.is_detached(pod) && self.replica(pod).is_original();
        if !is_detached(pod) {
            return false;
        }

        let remains = |other: &&PodIndex| {
            let replica = self.replica(**other);
            let has_node = replica.is_ready || matches!(replica.stage, Stage::Bound(_));
            // The detached pods get the replacements in the order of their indexes.
            has_node && (!is_detached(**other) || **other > pod)
        };
        let desired = inventory.desired_pods(inventory.pod(pod).workload) as usize;
        self.siblings(pod).iter().filter(remains).count() >= desired
    }
}
