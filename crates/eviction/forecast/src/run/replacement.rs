//! The life cycle of a removed pod and its replacement: termination, creation, placement and startup.
//!
//! A StatefulSet's or Job's pod is replaced only after it has terminated. During an update, a StatefulSet uses its
//! newer template, and the replacement becomes ready only if a pod from that template already is. Startup takes as long
//! as the running pod's did, or otherwise the workload's median, or 10 seconds.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use belay_scheduler::drain::{NodeIndex, Placed, PodIndex, Refusal};

use super::Run;
use super::admission::RejectedPods;
use super::disks::Unattached;
use super::health::{Cause, Removal, Replica, Stage};
use super::queue::EventKind;
use crate::report::PodOutcome;

/// The assumed time until a node from an autoscaler accepts pods.
const LAUNCH_SECONDS: u64 = 90;

/// How long Kubernetes waits before it detaches a volume from a node that has not unmounted it
/// (`pkg/controller/volume/attachdetach`, `ReconcilerMaxWaitForUnmountDuration`).
const DETACH_SECONDS: u64 = 6 * 60;

/// The pods that wait for their creation or for a node, and those that were preempted for others.
#[derive(Default)]
pub(super) struct Replacements<'a> {
    /// The StatefulSet pods that wait for a lower ordinal.
    pub(super) uncreated: BTreeSet<PodIndex>,
    pub(super) rejected: RejectedPods<'a>,
    /// The replacements of the current drains or scenario that have no node.
    pub(super) unplaced: Vec<PodIndex>,
    /// The other pods without a node. They are retried only between drains.
    pub(super) backlog: Vec<PodIndex>,
    /// The oldest pods of a long backlog, if no node returns. They are retried only after the last drain.
    pub(super) parked: Vec<PodIndex>,
    /// The replacements that wait for a pod on another node to release their disk.
    pub(super) unattached: Vec<Unattached>,
    /// The evicted pods that belong to their node, until that node returns.
    node_pods: Vec<PodIndex>,
    /// The pods that were preempted, which an outage scenario must restore.
    pub(super) victims: Vec<PodIndex>,
}

impl Run<'_> {
    /// Removes a pod without starting a replacement first, and reports the downtime that this causes.
    pub(super) fn remove(&mut self, pod: PodIndex, cause: Cause) {
        let inventory = self.inventory;
        let was_ready = self.replica(pod).is_ready;
        self.start_termination(pod, cause);
        self.health.set_ready(inventory, pod, false);
        if was_ready {
            self.check_downtime(pod);
        }

        if inventory.is_replaced(pod) {
            self.replica_mut(pod).stage = Stage::Uncreated;
        } else {
            let outcome = inventory.outcome_without_replacement(pod);
            self.set_outcome_unless_blocked(self.replica(pod).row, outcome);
            self.replica_mut(pod).stage = Stage::Absent;
            if inventory.belongs_to_node(pod) && cause != Cause::NodeDeleted {
                self.replacements.node_pods.push(pod);
            }
        }

        let waits_for_termination =
            cause == Cause::Recreated || inventory.is_created_after_termination(pod);
        if cause == Cause::NodeDeleted {
            // The pod is already gone.
            self.release_quota(pod);
            self.create(pod);
        } else if !waits_for_termination {
            self.create(pod);
        }
    }

    /// Starts the grace period of a bound pod, unless its node was deleted, and reports the side effects of its
    /// removal. The caller sets the next stage.
    pub(super) fn start_termination(&mut self, pod: PodIndex, cause: Cause) {
        let before = self.replica(pod);
        let Stage::Bound(own_node) = before.stage else {
            return;
        };
        let node = match cause {
            Cause::Preempted { origin } => origin,
            _ => own_node,
        };

        // Concurrent drains race for a budget.
        let races = self.drains.is_racing && !self.inventory.budgets.of(pod).is_empty();
        let is_certain = before.is_certain && cause != Cause::Assumed && !races;
        // A failover is a side effect, and takes the role from the pod.
        let stop_seconds = self.stop_seconds(pod);
        self.report_side_effects(pod, node, cause, is_certain);
        self.denied.remove(pod);
        self.cancel_disk_wait(pod);

        // A pod that is only assumed to be deleted shows neither a time nor a replacement.
        let row = if cause == Cause::Assumed {
            None
        } else {
            before.row
        };
        self.update_row(row, |row, seconds| {
            row.evicted_seconds.get_or_insert(seconds);
        });
        if !matches!(cause, Cause::Assumed | Cause::Preempted { .. }) {
            self.shortages.fast_clock.advance_to(self.now);
        }

        self.replica_mut(pod).is_certain = is_certain;
        self.schedule_exit(pod, node, cause, stop_seconds);

        let removal = Removal {
            node,
            second: self.now,
            cause,
            is_certain,
            row,
        };
        self.replica_mut(pod).start_next_generation(removal);
    }

    /// Schedules the event in which a removed pod is gone.
    fn schedule_exit(&mut self, pod: PodIndex, node: NodeIndex, cause: Cause, stop_seconds: u64) {
        match cause {
            Cause::NodeDeleted => {}
            // The victim's capacity is already reserved for the preempting pod.
            Cause::Preempted { origin } => {
                let gone = self.now + self.victim_stop_seconds(pod, origin);
                self.replica_mut(pod).gone_at = gone;
                self.schedule(gone, pod, EventKind::VictimGone);
            }
            _ => {
                self.replica_mut(pod).terminating_on = Some(node);
                self.schedule_termination(pod, node, cause, self.now + stop_seconds);
            }
        }
    }

    /// Fills the row of a pod that is already terminating in the input.
    pub(super) fn record_terminating(&mut self, pod: PodIndex, node: NodeIndex, cause: Cause) {
        let row = self.replica(pod).row;
        self.replica_mut(pod).removal = Some(Removal {
            node,
            second: self.now,
            cause,
            is_certain: true,
            row,
        });

        self.update_row(row, |row, seconds| row.evicted_seconds = Some(seconds));
        if !self.inventory.is_replaced(pod) {
            self.set_outcome(pod, self.inventory.outcome_without_replacement(pod));
        }
    }

    /// Replaces a preempted pod that is gone.
    pub(super) fn finish_preemption(&mut self, pod: PodIndex) {
        self.release_quota(pod);
        self.create(pod);
    }

    /// Marks a pod as ready, and continues everything that waits for that.
    pub(super) fn become_ready(&mut self, pod: PodIndex) {
        let inventory = self.inventory;
        self.health.set_ready(inventory, pod, true);
        self.replica_mut(pod).ready_since = Some(self.now);
        let row = self.replica(pod).removal.and_then(|removal| removal.row);
        self.update_row(row, |row, seconds| row.ready_seconds = Some(seconds));
        self.schedule_availability(pod);
        self.end_shortages(pod);

        self.schedule_retries(pod);
        self.retry_operators();
        let is_webhook_backend = !inventory.workload_of(pod).fail_closed_webhooks.is_empty();
        if is_webhook_backend {
            self.restore_webhook();
        }
        if inventory.is_ordered(pod)
            && let Some(&next) = self
                .siblings(pod)
                .iter()
                .find(|member| self.replacements.uncreated.contains(*member))
        {
            self.create(next);
        }
    }

    /// Places the replacements of the current drain or scenario, including those of handovers.
    pub(super) fn place_replacements(&mut self) {
        loop {
            self.retry_rejected();
            let pods = std::mem::take(&mut self.replacements.unplaced);
            self.replacements.unplaced = self.place_all(pods, true);

            // A handover's replacement can preempt pods, whose replacements need another round.
            let victims_before = self.replacements.victims.len();
            self.place_surge_pods();
            if self.replacements.victims.len() == victims_before {
                break;
            }
        }

        self.count_extra_nodes();
        self.schedule_hold_checks();
    }

    /// Retries the replacements of earlier drains. With `has_new_node`, also retries the input's unscheduled pods.
    /// None of them preempts, because each has already had that chance.
    pub(super) fn retry_backlog(&mut self, has_new_node: bool) {
        let (retried, mut skipped): (Vec<PodIndex>, Vec<PodIndex>) =
            std::mem::take(&mut self.replacements.backlog)
                .into_iter()
                .partition(|pod| has_new_node || self.replica(*pod).removal.is_some());
        skipped.extend(self.place_all(retried, false));
        self.replacements.backlog = skipped;
    }

    /// Restarts the evicted pods that belong to a node that has returned. Their capacity is not reserved again.
    pub(super) fn restart_node_pods(&mut self, node: NodeIndex) {
        let model = self.inventory.model;
        let is_own = |pod: &mut PodIndex| model.initial_node(*pod) == Some(node);
        let own: Vec<PodIndex> = self.replacements.node_pods.extract_if(.., is_own).collect();
        for pod in own {
            self.replica_mut(pod).stage = Stage::Bound(node);
            self.schedule_readiness(pod, self.inventory.startup_seconds(pod));
        }
    }

    /// Returns the time from a pod's placement until it is ready.
    pub(super) fn startup_seconds(&self, pod: PodIndex, placed: Placed) -> u64 {
        let launch = if placed.is_launched {
            LAUNCH_SECONDS
        } else {
            0
        };
        self.inventory.startup_seconds(pod) + launch
    }

    /// Creates a replacement that does not exist yet, unless it waits for a lower ordinal or the control plane is lost.
    pub(super) fn create(&mut self, pod: PodIndex) {
        if self.replica(pod).stage != Stage::Uncreated {
            return;
        }
        if self.outage.is_control_plane_lost {
            self.set_outcome(pod, PodOutcome::Pending);
        } else if self.waits_for_lower_ordinal(pod) {
            self.replacements.uncreated.insert(pod);
        } else {
            self.replacements.uncreated.remove(&pod);
            self.admit(pod);
        }
    }

    fn waits_for_lower_ordinal(&self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        if !inventory.is_ordered(pod) {
            return false;
        }

        let mut lower_ordinals = self
            .siblings(pod)
            .iter()
            .take_while(|member| **member != pod);
        lower_ordinals.any(|member| {
            let replica = self.replica(*member);
            let facts = inventory.pod(*member);
            // A pod that terminates on a node that is not involved is assumed to be replaced in time.
            let is_replaced_in_time =
                replica.removal.is_none() && facts.is_terminating && !facts.termination.is_stuck();
            !replica.is_ready && !is_replaced_in_time
        })
    }

    /// Places pods by priority, and returns those that find no node. It repeats while it makes progress, because one
    /// pod can satisfy the affinity of another.
    fn place_all(&mut self, mut pods: Vec<PodIndex>, preempts: bool) -> Vec<PodIndex> {
        let model = self.inventory.model;
        loop {
            pods.sort_by_key(|pod| Reverse(model.priority(*pod)));
            let before = pods.len();
            pods.retain(|pod| !self.place(*pod, preempts));
            if pods.len() == before {
                return pods;
            }
            // The replacements of preempted pods.
            pods.append(&mut self.replacements.unplaced);
        }
    }

    /// Places a replacement, and returns whether it has found a node.
    fn place(&mut self, pod: PodIndex, preempts: bool) -> bool {
        if self.unfit_template(pod).is_some() {
            return false;
        }

        // An assumed deletion must harm no other pod.
        let placement = match self.replica(pod).removal {
            Some(removal) if preempts && removal.cause != Cause::Assumed => {
                self.state.terminate(pod);
                self.place_or_preempt(pod, removal.node)
            }
            _ => self.state.place(pod).map(|placed| (placed, 0)),
        };
        let Some((placed, victims_gone)) = placement else {
            return false;
        };

        self.check_affinity(pod);
        self.start_replacement(pod, placed, victims_gone);
        true
    }

    /// Binds a replacement to its node, and starts it. Its victims are gone in `victims_gone` seconds.
    fn start_replacement(&mut self, pod: PodIndex, placed: Placed, victims_gone: u64) {
        let delay = victims_gone.max(self.volume_wait(pod, placed.node));
        let startup = delay + self.startup_seconds(pod, placed);
        self.note_startup(pod, startup);

        let before = self.replica(pod);
        *self.replica_mut(pod) = Replica {
            stage: Stage::Bound(placed.node),
            is_certain: before.is_certain && placed.is_only_choice && !self.drains.is_racing,
            fast_ready: self.shortages.fast_clock.now() + startup,
            ..before
        };

        let row = before.removal.and_then(|removal| removal.row);
        let name = self.node_name(placed.node);
        self.update_row(row, |row, _| row.to = Some(name));
        if !self.await_disk(pod, startup - delay, placed.is_only_choice) {
            self.schedule_readiness(pod, startup);
        }
    }

    pub(super) fn schedule_readiness(&mut self, pod: PodIndex, startup: u64) {
        if self.inventory.becomes_ready(pod) {
            self.schedule(self.now + startup, pod, EventKind::Ready);
        }
    }

    /// Returns how long a replacement on `node` waits until its volume is detached from the previous node.
    fn volume_wait(&self, pod: PodIndex, node: NodeIndex) -> u64 {
        if !self.inventory.has_exclusive_volume(pod) {
            return 0;
        }
        match self.replica(pod).removal {
            Some(removal) if removal.cause == Cause::NodeDeleted => DETACH_SECONDS,
            Some(removal) if removal.node != node => {
                self.replica(pod).gone_at.saturating_sub(self.now)
            }
            _ => 0,
        }
    }

    /// Returns the pod that stands for the replacement's newer template, if that fits on no node.
    fn unfit_template(&mut self, pod: PodIndex) -> Option<PodIndex> {
        self.inventory
            .updated(pod)
            .filter(|updated| !self.state.fits_alongside(*updated))
    }

    /// Explains why a replacement has no node.
    pub(super) fn explain(&mut self, pod: PodIndex) -> Refusal {
        let Some(updated) = self.unfit_template(pod) else {
            return self.state.explain(pod);
        };

        let cause = self.state.explain(updated).message;
        let source = if self.inventory.pod(pod).is_resized {
            "the requests from before its in-place resize"
        } else {
            "the StatefulSet's newer template"
        };
        Refusal {
            message: format!("with {source}, {cause}"),
            is_certain: false,
        }
    }
}
