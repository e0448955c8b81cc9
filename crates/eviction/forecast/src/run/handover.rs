//! Handovers, in which the replacement pod starts before the old pod is removed (`docs/concepts/handovers.md`).

use belay_holds::handover::wait::{self, Evidence};
use belay_holds::policy::Mode;
use belay_scheduler::drain::{NodeIndex, PodIndex};

use super::Run;
use super::eviction::Denial;
use super::health::{Cause, Stage};
use super::holds::REJECTED_SECONDS;
use super::queue::EventKind;
use crate::report::PodOutcome;

/// Added to the restarted timeout of a pod that waits for its turn.
const TURN_SECONDS: u64 = 5;

impl Run<'_> {
    /// Holds a pod for at most `limit` seconds. [`Self::place_surge_pods`] creates its replacement.
    pub(super) fn start_handover(&mut self, pod: PodIndex, limit: u64) {
        let deadline = self.hold_deadline(pod, limit);
        self.denied.set(pod, Denial::handover_until(deadline));
        self.replica_mut(pod).held_since = Some(self.now);
        self.note_hold(pod);

        self.schedule(deadline, pod, EventKind::HandoverExpires);
        self.schedule(self.now + REJECTED_SECONDS, pod, EventKind::RejectionLasts);
        self.check_hold_limit(pod, None, limit);
    }

    /// Returns when a hold with this limit expires, which is before the pod's node terminates.
    fn hold_deadline(&self, pod: PodIndex, limit: u64) -> u64 {
        let deadline = self.now + limit;
        if let Some(drain) = self.drain_of(pod)
            && let Some(seconds) = self.termination_limit(pod)
        {
            return drain
                .start
                .saturating_add(seconds)
                .clamp(self.now, deadline);
        }
        deadline
    }

    /// Releases a held pod whose replacement the API server still rejects, unless the hold has a reason to continue.
    pub(super) fn release_if_rejected(&mut self, pod: PodIndex) {
        let lacks_replacement = self.denied.get(pod).is_some_and(Denial::awaits_surge_pod);
        if !lacks_replacement || !self.has_surge_slot(pod) {
            return;
        }
        let evidence = Evidence {
            is_rejected: true,
            ..self.evidence(pod)
        };
        if wait::reason(&evidence).is_some() {
            return;
        }

        if self.create_pod(pod).is_ok() {
            self.admission.cancel(pod);
            return;
        }

        // Belay waits for the quota that the workload's terminating pods use.
        let has_terminating_pod = self
            .siblings(pod)
            .iter()
            .any(|member| self.replica(*member).terminating_on.is_some());
        if has_terminating_pod {
            self.note_progress(pod, REJECTED_SECONDS + 1);
            self.schedule(self.now + REJECTED_SECONDS, pod, EventKind::RejectionLasts);
        } else {
            self.release_handover(pod);
        }
    }

    /// Places the replacements of held pods, as far as `surgeReplicas`, admission and capacity allow.
    pub(super) fn place_surge_pods(&mut self) {
        let waiting: Vec<PodIndex> = self
            .denied
            .iter()
            .filter(|(_, denial)| denial.awaits_surge_pod())
            .map(|(pod, _)| pod)
            .collect();
        for pod in waiting {
            self.place_surge_pod(pod);
        }
    }

    /// Tries to create and place the replacement of one held pod. Schedules the end of the handover if that replacement
    /// can complete it.
    pub(super) fn place_surge_pod(&mut self, pod: PodIndex) {
        let inventory = self.inventory;
        let handover = inventory.pod(pod).handover;

        // An earlier replacement can have preempted the pod.
        let Some(Denial::Handover { deadline, .. }) = self.denied.get(pod) else {
            return;
        };
        let Stage::Bound(origin) = self.replica(pod).stage else {
            return;
        };
        if self.is_exempt_by_default(pod) && self.protection(pod).is_none() {
            self.set_outcome(pod, PodOutcome::Waits);
            self.check_budgets(pod);
            return;
        }
        if !self.has_surge_slot(pod) || self.create_pod(pod).is_err() {
            return;
        }

        // Topology spread ignores a marked pod, so it is modeled as terminating. That would also hide it from pod
        // affinity, which must still see a held pod.
        let is_marked = handover.is_some_and(|handover| handover.can_mark_pod);
        if is_marked && !inventory.model.has_required_affinity(pod) {
            self.state.terminate(pod);
        }
        let placement = self.place_or_preempt(pod, origin);
        self.replica_mut(pod).is_surge_unschedulable = placement.is_none();
        let Some((placed, victims_gone)) = placement else {
            // The next attempt creates the pod again.
            self.admission.cancel(pod);
            return;
        };

        let surge = Some(placed.node);
        self.denied.set(pod, Denial::Handover { deadline, surge });
        if !placed.is_only_choice {
            self.replica_mut(pod).is_certain = false;
        }

        let seconds =
            victims_gone + self.startup_seconds(pod, placed) + inventory.availability_delay(pod);
        self.note_startup(pod, seconds);
        // Only Detach counts a replacement on the node that is being drained.
        let is_detached = handover.is_some_and(|handover| handover.mode == Mode::Detach);
        if inventory.becomes_ready(pod) && (is_detached || placed.node != origin) {
            self.schedule(self.now + seconds, pod, EventKind::SurgeAvailable);
        }
    }

    /// Removes a held pod whose replacement is available. If its budgets prevent that, it is released instead.
    pub(super) fn complete_handover(&mut self, pod: PodIndex) {
        if !self.denied.get(pod).is_some_and(Denial::has_surge_pod) {
            return;
        }

        if self.protection(pod).is_some() {
            self.replica_mut(pod).is_replaced = true;
        } else if self.is_handover_denied(pod) {
            self.release_handover(pod);
        } else {
            self.remove_replaced(pod);
        }
    }

    /// Removes a held pod, and lets its available replacement take its place.
    pub(super) fn remove_replaced(&mut self, pod: PodIndex) {
        let Some(Denial::Handover {
            surge: Some(node), ..
        }) = self.denied.get(pod)
        else {
            return;
        };

        let inventory = self.inventory;
        self.start_termination(pod, Cause::HandedOver);
        let replica = self.replica_mut(pod);
        replica.stage = Stage::Bound(node);
        replica.fast_ready = 0;
        self.health.set_ready(inventory, pod, true);

        let row = self.replica(pod).row;
        let name = self.node_name(node);
        let delay = inventory.availability_delay(pod);
        self.set_outcome_unless_blocked(row, PodOutcome::HandedOver);
        self.update_row(row, |row, seconds| {
            row.to = Some(name);
            row.ready_seconds = Some(seconds.saturating_sub(delay));
        });

        self.restart_timeouts(pod);
    }

    /// Returns whether the budgets keep a held pod although its replacement is available. A rollout or scale-down does
    /// not check the budgets, but an eviction does.
    fn is_handover_denied(&self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let has_broken_pod = || {
            self.siblings(pod)
                .iter()
                .any(|other| !inventory.becomes_ready(*other))
        };

        match inventory.pod(pod).handover.map(|handover| handover.mode) {
            Some(Mode::Detach) => self.is_denied_by_budgets_with(pod, 1),
            // A scale-down would remove the unready pod instead. The surge also raises the count that a budget expects.
            Some(Mode::Scale) if has_broken_pod() => {
                let is_relative = inventory
                    .budgets
                    .of(pod)
                    .iter()
                    .any(|budget| inventory.uses_scale(*budget));
                let added = u32::from(!is_relative);
                self.is_denied_by_budgets_with(pod, added)
            }
            _ => false,
        }
    }

    /// Releases a held pod at its deadline, so that the eviction continues with the budgets.
    pub(super) fn expire_handover(&mut self, pod: PodIndex) {
        let Some(Denial::Handover { deadline, .. }) = self.denied.get(pod) else {
            return;
        };
        // The timeout can have restarted since the event was scheduled.
        if deadline > self.now {
            self.schedule(deadline, pod, EventKind::HandoverExpires);
            return;
        }
        self.release_handover(pod);
    }

    /// Ends a hold without a handover, and continues the eviction with the budgets.
    pub(super) fn release_handover(&mut self, pod: PodIndex) {
        // No client requests the eviction of a protected pod.
        if self.protection(pod).is_some() {
            return;
        }

        self.cancel_handover(pod);
        self.set_outcome(pod, PodOutcome::Waits);
        self.check_budgets(pod);
    }

    /// Removes the replacement of a held pod, if it has one. The pod is replaced as usual after its removal.
    pub(super) fn cancel_handover(&mut self, pod: PodIndex) {
        if let Some(Denial::Handover { surge, .. }) = self.denied.get(pod) {
            self.replica_mut(pod).is_certain = false;
            if let Some(node) = surge {
                self.state.remove(pod, node);
                self.release_surge_quota(pod);
            }
        }
    }

    /// Lets a held pod wait for another replacement if its current one is on `node`. Returns whether it is.
    pub(super) fn lose_surge_pod(&mut self, pod: PodIndex, node: NodeIndex) -> bool {
        let Some(Denial::Handover { deadline, surge }) = self.denied.get(pod) else {
            return false;
        };
        if surge != Some(node) {
            return false;
        }

        self.denied.set(pod, Denial::handover_until(deadline));
        let replica = self.replica_mut(pod);
        replica.is_certain = false;
        replica.is_replaced = false;
        self.release_surge_quota(pod);
        true
    }

    /// Returns the denials of the pods of a workload.
    fn denials_of(&self, workload: usize) -> Vec<(PodIndex, Denial)> {
        self.denied
            .among(self.inventory.members(workload).iter().copied(), |pod| {
                self.inventory.pod(pod).workload == workload
            })
    }

    /// Returns whether `surgeReplicas` allows another replacement for the pod's workload.
    fn has_surge_slot(&self, pod: PodIndex) -> bool {
        let Some(handover) = self.handover_of(pod) else {
            return true;
        };
        if handover.mode == Mode::Restart {
            return true;
        }

        let surge_pods = self
            .denials_of(self.inventory.pod(pod).workload)
            .into_iter()
            .filter(|(_, denial)| denial.has_surge_pod())
            .count();
        surge_pods < handover.surge_replicas.max(1) as usize
    }

    /// Restarts the timeouts of the pods that waited behind a pod that was handed over.
    fn restart_timeouts(&mut self, handed_over: PodIndex) {
        let facts = self.inventory.pod(handed_over);
        let Some(handover) = facts.handover else {
            return;
        };

        let limit = u64::from(handover.limit_seconds) + TURN_SECONDS;
        for (pod, denial) in self.denials_of(facts.workload) {
            if denial.awaits_surge_pod() {
                let deadline = self.hold_deadline(pod, limit);
                self.denied.set(pod, Denial::handover_until(deadline));
                self.schedule(self.now + REJECTED_SECONDS, pod, EventKind::RejectionLasts);
                self.check_hold_limit(pod, None, limit);
            }
        }
    }
}
