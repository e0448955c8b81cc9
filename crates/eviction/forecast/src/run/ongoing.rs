//! Continues a drain that had already started when the input was read.

use belay_scheduler::drain::{DrainState, NodeIndex, PodIndex};

use super::Run;
use super::eviction::Denial;
use super::queue::EventKind;
use crate::findings::Description;
use crate::report::FindingReason;
use crate::{advice, messages};

impl Run<'_> {
    /// Reports the Pending pods of the input that fit only on a cordoned target.
    pub(super) fn report_stranded_pods(&mut self) {
        let inventory = self.inventory;
        let cordoned: Vec<NodeIndex> = inventory
            .model
            .targets()
            .iter()
            .copied()
            .filter(|node| self.state.is_cordoned(*node))
            .collect();
        if cordoned.is_empty() || self.replacements.backlog.is_empty() {
            return;
        }

        // A separate state shows which pods fit only without the cordons.
        let mut state = DrainState::new(inventory.model, false);
        let stranded: Vec<PodIndex> = self
            .replacements
            .backlog
            .iter()
            .copied()
            .filter(|pod| !state.fits_alongside(*pod))
            .collect();
        for node in cordoned {
            state.uncordon(node);
        }

        for pod in stranded {
            let Some(placed) = state.place(pod) else {
                continue;
            };
            let reason = FindingReason::NoNodeForReplacement;
            let ready = self.health.ready_pods(inventory.pod(pod).workload);
            self.describe(pod, reason, || Description {
                message: messages::stranded(inventory, pod, &state.node_name(placed.node), ready),
                fix: advice::STRANDED.to_owned(),
            });
            // An autoscaler may already be adding a node.
            self.report(pod, reason, placed.node, false);
        }
    }

    /// Lets a detached pod wait for its replacement, or for the deadline of its hold. Returns false if the pod has no
    /// such hold, or if the wait is already over.
    pub(super) fn continue_detached_hold(&mut self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let Some(hold) = inventory.detached_hold(pod) else {
            return false;
        };
        let end = inventory
            .wait_for_replacement(pod)
            .unwrap_or(u64::MAX)
            .min(hold.remaining_seconds.into());
        if end <= self.now {
            return false;
        }

        self.replica_mut(pod).is_certain = false;
        self.wait(pod, Denial::Detached);
        self.schedule(end, pod, EventKind::Retry);
        true
    }

    /// Returns for how long a handover can hold the pod from now. A hold in the input keeps its deadline.
    pub(super) fn remaining_hold_seconds(&self, pod: PodIndex, limit: u32) -> u64 {
        match self.inventory.pod(pod).active_hold {
            Some(hold) if self.replica(pod).is_original() => {
                u64::from(hold.remaining_seconds).saturating_sub(self.now)
            }
            _ => limit.into(),
        }
    }
}
