//! Delays a replacement while a pod on another node uses its disk, and reports the replacements that never get it.

use belay_scheduler::drain::{NodeIndex, PodIndex};

use super::Run;
use super::health::{Cause, Stage};
use crate::findings::Description;
use crate::report::{FindingReason, PodOutcome};
use crate::{advice, messages};

/// A pod that uses the same disk as another one.
#[derive(Clone, Copy)]
pub(super) struct DiskUser<'a> {
    pub(super) claim: &'a str,
    pod: PodIndex,
}

/// A replacement that has a node, but not its disk.
#[derive(Clone, Copy)]
pub(super) struct Unattached {
    pod: PodIndex,
    /// How long it needs to become ready once it has the disk.
    startup: u64,
}

impl<'a> Run<'a> {
    /// Returns whether a replacement that was just placed must wait for its disk. `is_only_choice` means that
    /// kube-scheduler had no other node.
    pub(super) fn await_disk(&mut self, pod: PodIndex, startup: u64, is_only_choice: bool) -> bool {
        if self.disk_holder(pod).is_some() {
            self.replacements
                .unattached
                .push(Unattached { pod, startup });
        }

        // kube-scheduler does not know that the pods need one node, so only an affinity keeps them together.
        let model = self.inventory.model;
        let stage = self.replica(pod).stage;
        let neighbor = self
            .other_disk_users(pod)
            .find(|user| self.replica(user.pod).stage == stage);
        if let Some(neighbor) = neighbor
            && !is_only_choice
            && !model.keeps_together(pod, neighbor.pod)
        {
            self.report_shared_disk(pod, neighbor.claim, false);
        }

        self.lacks_disk(pod)
    }

    pub(super) fn lacks_disk(&self, pod: PodIndex) -> bool {
        let mut waiting = self.replacements.unattached.iter();
        waiting.any(|waiting| waiting.pod == pod)
    }

    pub(super) fn cancel_disk_wait(&mut self, pod: PodIndex) {
        self.replacements
            .unattached
            .retain(|waiting| waiting.pod != pod);
    }

    /// Starts the replacements whose disk has become free, oldest first.
    pub(super) fn retry_disks(&mut self) {
        for Unattached { pod, startup } in self.replacements.unattached.clone() {
            if self.disk_holder(pod).is_none() {
                // The pod that it replaces can still have the disk.
                let attached_at = self.replica(pod).gone_at.max(self.now);
                self.cancel_disk_wait(pod);
                self.schedule_readiness(pod, attached_at - self.now + startup);
            }
        }
    }

    /// Returns the pod that keeps a disk of this one on another node.
    pub(super) fn disk_holder(&self, pod: PodIndex) -> Option<DiskUser<'a>> {
        let Stage::Bound(node) = self.replica(pod).stage else {
            return None;
        };
        self.other_disk_users(pod)
            .find(|user| self.mounting_nodes(user.pod).any(|other| other != node))
    }

    fn other_disk_users(&self, pod: PodIndex) -> impl Iterator<Item = DiskUser<'a>> + use<'a> {
        let users = self.inventory.model.disk_users(pod);
        users
            .filter(move |(_, other)| *other != pod)
            .map(|(claim, pod)| DiskUser { claim, pod })
    }

    /// Returns the nodes on which a pod, or the pod that it replaces, has mounted its disks.
    fn mounting_nodes(&self, pod: PodIndex) -> impl Iterator<Item = NodeIndex> + use<> {
        let replica = self.replica(pod);
        let has_not_started = replica.is_original() && self.inventory.pod(pod).is_pending;
        let own_node = match replica.stage {
            Stage::Bound(node) if !has_not_started && !self.lacks_disk(pod) => Some(node),
            _ => None,
        };
        own_node.into_iter().chain(replica.terminating_on)
    }

    /// Reports the replacements that still wait after the last event. Returns whether there is one.
    pub(super) fn report_unattached(&mut self) -> bool {
        let mut is_reported = false;
        for Unattached { pod, .. } in self.replacements.unattached.clone() {
            let replica = self.replica(pod);
            if let Some(holder) = self.disk_holder(pod)
                && self.report_shared_disk(pod, holder.claim, replica.is_certain)
            {
                let row = replica.removal.and_then(|removal| removal.row);
                self.set_outcome_unless_blocked(row, PodOutcome::Pending);
                is_reported = true;
            }
        }
        self.replacements.unattached.clear();
        is_reported
    }

    /// Returns false if no real removal has created the pod.
    fn report_shared_disk(&mut self, pod: PodIndex, claim: &str, is_certain: bool) -> bool {
        let removal = self.replica(pod).removal;
        let Some(removal) = removal.filter(|removal| removal.cause != Cause::Assumed) else {
            return false;
        };

        let reason = FindingReason::NoNodeForReplacement;
        self.describe(pod, reason, || Description {
            message: messages::separated_from_disk(claim),
            fix: advice::SHARED_DISK.to_owned(),
        });
        self.report(pod, reason, removal.node, is_certain);
        true
    }
}
