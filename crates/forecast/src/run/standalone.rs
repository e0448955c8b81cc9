//! The order and the waits of `belay drain`: handovers first, then the other pods, then their replacements.

mod choice;
mod resumed;

use std::collections::{BTreeMap, BTreeSet};

use belay_simulate::drain::{NodeIndex, PodIndex};

use super::Run;
use super::eviction::Denial;
use super::health::Stage;
use crate::facts::Handover;
use crate::messages;
use crate::report::{PlannedHandover, PodOutcome};

/// The current node of `belay drain`. It is empty for any other client.
#[derive(Default)]
pub(super) struct Standalone {
    /// The pods that leave before the others.
    first: BTreeSet<PodIndex>,
    /// Those that the command detaches.
    own: BTreeMap<PodIndex, Handover>,
    /// The pods whose eviction has not been requested yet.
    deferred: Vec<PodIndex>,
    /// All pods of the node.
    pods: Vec<PodIndex>,
}

impl Run<'_> {
    /// Returns the handover of `belay drain`, or otherwise that of the webhook.
    pub(super) fn handover_of(&self, pod: PodIndex) -> Option<Handover> {
        self.standalone.own.get(&pod).copied().or(self.inventory.pod(pod).handover)
    }

    /// Starts the handovers of a node, and defers the other evictions.
    pub(super) fn start_standalone(&mut self, node: NodeIndex, pods: Vec<PodIndex>) {
        let inventory = self.inventory;
        self.standalone = Standalone { pods: pods.clone(), ..Standalone::default() };
        if pods.iter().any(|pod| inventory.pod(*pod).is_left_detached) {
            self.retry_backlog(true);
        }
        for pod in pods {
            if self.terminating.contains(&(pod, node)) {
                self.await_terminating(pod, node);
                continue;
            }
            if inventory.pod(pod).is_left_detached {
                self.resume_handover(pod);
            } else if self.is_handed_over_by_webhook(pod) {
                self.request_eviction(pod);
            } else if let Some(handover) = self.choose_handover(pod) {
                self.standalone.own.insert(pod, handover);
                self.denied.set(pod, Denial::Handover { deadline: u64::MAX, surge: None });
            } else {
                self.standalone.deferred.push(pod);
                continue;
            }
            self.standalone.first.insert(pod);
        }
    }

    /// Requests the deferred evictions once the handed-over pods are gone. Returns whether the node still waits for those.
    pub(super) fn advance_standalone(&mut self, node: NodeIndex, is_stalled: bool) -> bool {
        self.omit_failed_handovers(node);
        let is_leaving = |pod: &PodIndex| {
            self.terminating.contains(&(*pod, node)) || self.denied.get(*pod).is_some_and(Denial::is_temporary)
        };
        let is_waiting = !is_stalled && self.standalone.first.iter().any(is_leaving);
        if is_waiting {
            return true;
        }
        self.record_handovers(node);
        let deferred = std::mem::take(&mut self.standalone.deferred);
        for pod in &deferred {
            if self.replica(*pod).stage == Stage::Bound(node) {
                self.request_eviction(*pod);
            }
        }
        if !deferred.is_empty() {
            self.place_replacements();
        }
        false
    }

    /// Evicts a pod with the others if its replacement cannot start alongside it.
    fn omit_failed_handovers(&mut self, node: NodeIndex) {
        for pod in self.standalone.own.keys().copied().collect::<Vec<_>>() {
            let Some(why) = self.handover_failure(pod, node) else { continue };
            self.note_obstacle(pod, why);
            let is_certain = self.replica(pod).is_certain;
            self.cancel_handover(pod);
            self.replica_mut(pod).is_certain = is_certain;
            self.denied.remove(pod);
            self.standalone.own.remove(&pod);
            self.standalone.first.remove(&pod);
            self.standalone.deferred.push(pod);
        }
    }

    fn record_handovers(&mut self, node: NodeIndex) {
        let mut planned = Vec::new();
        for pod in std::mem::take(&mut self.standalone.first) {
            let Some(row) = self.replica(pod).row.map(|row| &self.nodes[row.entry].pods[row.index]) else { continue };
            let by_webhook = self.standalone.own.remove(&pod).is_none() && !self.inventory.pod(pod).is_left_detached;
            if by_webhook && row.outcome != PodOutcome::HandedOver {
                self.note_obstacle(pod, "the handover of the installed Belay is not expected to succeed".to_owned());
            } else {
                let (pod, workload) = (row.pod.clone(), row.workload.clone());
                planned.push(PlannedHandover { node: self.node_name(node), pod, workload, by_webhook });
            }
        }
        planned.sort_by(|one, other| one.pod.cmp(&other.pod));
        self.handovers.planned.extend(planned);
    }

    fn note_obstacle(&mut self, pod: PodIndex, why: String) {
        self.handovers.obstacles.entry(messages::workload_name(self.inventory.workload_of(pod))).or_insert(why);
    }

    /// Waits until the replacements from the previous node are available, except those that cannot start.
    pub(super) fn await_replacements(&mut self) {
        let inventory = self.inventory;
        let pods = std::mem::take(&mut self.standalone.pods);
        while pods.iter().any(|pod| self.is_starting(*pod)) && self.step(u64::MAX) {}
        let available = pods.iter().filter_map(|pod| {
            let row = self.replica(*pod).row?;
            let node = &self.nodes[row.entry];
            let ready = node.start_seconds + node.pods[row.index].ready_seconds?;
            Some(ready + u64::from(inventory.workload_of(*pod).min_ready_seconds))
        });
        let end = available.fold(self.now, u64::max);
        self.run_until(end);
        self.now = end;
        // The next drain cannot overlap these startups, however fast the pods terminate.
        self.fast_clock.advance_to(end);
    }

    /// Returns whether the pod, or its latest replacement, has a node and will become ready.
    fn is_starting(&self, pod: PodIndex) -> bool {
        let (inventory, replica) = (self.inventory, self.replica(pod));
        let starts =
            if replica.removal.is_some() { inventory.becomes_ready(pod) } else { inventory.pod(pod).is_starting };
        starts && !replica.is_ready && matches!(replica.stage, Stage::Bound(_))
    }
}
