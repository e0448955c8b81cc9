//! Continues a drain that had already started when the input was read.

use belay_simulate::drain::{NodeIndex, PodIndex, State};

use super::Run;
use super::eviction::Denial;
use super::queue::EventKind;
use crate::report::FindingReason;
use crate::{fixes, messages};

impl Run<'_> {
    /// Reports the Pending pods of the input that fit only on a cordoned target.
    pub(super) fn report_stranded_pods(&mut self) {
        let inventory = self.inventory;
        let targets = inventory.model.targets().iter().copied();
        let cordoned: Vec<NodeIndex> = targets
            .filter(|node| self.state.is_cordoned(*node))
            .collect();
        if cordoned.is_empty() || self.backlog.is_empty() {
            return;
        }
        let mut state = State::new(inventory.model, false);
        let stranded: Vec<PodIndex> = self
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
            let key = self.key(pod, FindingReason::NoNodeForReplacement);
            let message = messages::stranded(
                inventory,
                pod,
                &state.node_name(placed.node),
                self.health.ready_pods(key.0),
            );
            self.findings
                .describe(key, || (message, fixes::STRANDED.to_owned()));
            // An autoscaler may already be adding a node.
            self.report(pod, key.1, placed.node, false);
        }
    }

    /// Lets a detached pod wait for its replacement, or for the deadline of its hold. Returns false for any other pod.
    pub(super) fn continue_detached_hold(&mut self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let Some(hold) = inventory
            .pod(pod)
            .active_hold
            .filter(|_| inventory.is_detached(pod))
        else {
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
        let active = self
            .inventory
            .pod(pod)
            .active_hold
            .filter(|_| self.replica(pod).generation == 0);
        active.map_or(limit.into(), |hold| {
            u64::from(hold.remaining_seconds).saturating_sub(self.now)
        })
    }
}
