//! Simulates the loss of nodes, without evictions.
//!
//! Each scenario starts from the state of the input, and places the replacements by priority.

use std::collections::{BTreeMap, BTreeSet};

use belay_scheduler::drain::{Admission, NodeIndex, Obstacle, PodIndex};

use super::Run;
use super::downtime::FastClock;
use super::health::{Cause, Stage};
use crate::report::{FindingReason, NodeResult};

/// What the current outage scenario has lost, in addition to its nodes. Both fields remain unset during drains.
#[derive(Default)]
pub(super) struct OutageScenario {
    /// Nothing remains that could create a pod.
    pub(super) is_control_plane_lost: bool,
    /// While the scenario removes its pods one at a time, the workloads that lose all of their ready pods.
    pub(super) lost_workloads: BTreeSet<usize>,
}

impl Run<'_> {
    /// Runs one scenario, and then restores the state that the input shows.
    pub(crate) fn lose_nodes(&mut self, name: String, nodes: &[NodeIndex]) {
        let mut pods = self.add_entry(name, NodeResult::Recovers, nodes);
        // A StatefulSet must see that a lower ordinal is lost before it creates a higher one, so `web-9` must precede
        // `web-10`.
        pods.sort_by_key(|pod| self.inventory.pod(*pod).name.len());
        self.outage.is_control_plane_lost = self.report_control_plane(nodes, true);
        let awaiting_deletion = self.blocked_by_failed_nodes(nodes, &pods);

        self.delete_nodes_and_pods(nodes, &pods);
        // The pods that were removed before a budget was violated also contribute to that.
        self.report_pods(&pods, FindingReason::BelowBudget, |run, pod| {
            run.shortages
                .ongoing
                .contains_key(&run.key(pod, FindingReason::BelowBudget))
        });

        self.place_replacements();
        self.run_until(u64::MAX);

        self.report_pods(
            &awaiting_deletion,
            FindingReason::SpreadCountsLostNodes,
            |run, pod| matches!(run.replica(pod).stage, Stage::Bound(_)),
        );
        let is_degraded = self.report_unrecovered(true) || self.outage.is_control_plane_lost;
        if let Some(entry) = self.nodes.last_mut() {
            if is_degraded {
                entry.result = NodeResult::Degraded;
            } else {
                entry.estimated_seconds = Some(self.now);
            }
        }

        self.restore_input(pods);
    }

    /// Removes the nodes and their `pods`, without any grace period.
    fn delete_nodes_and_pods(&mut self, nodes: &[NodeIndex], pods: &[PodIndex]) {
        for node in nodes {
            self.state.delete_node(*node);
        }

        // The nodes fail together, so a webhook's backend that is removed later must not admit an earlier replacement.
        self.outage.lost_workloads = self.without_other_ready_pods(pods);
        for &pod in pods {
            match self.replica(pod).terminating_on {
                Some(node) => {
                    self.record_terminating(pod, node, Cause::NodeDeleted);
                    self.finish_termination(pod, node);
                }
                None => self.remove(pod, Cause::NodeDeleted),
            }
        }
        self.outage.lost_workloads.clear();
    }

    /// Undoes a scenario that has removed these pods.
    fn restore_input(&mut self, pods: Vec<PodIndex>) {
        let inventory = self.inventory;
        self.state.reset();
        self.admission = Admission::new(inventory.model);
        for pod in pods.into_iter().chain(self.replacements.victims.drain(..)) {
            self.health.restore(inventory, pod);
        }
        self.now = 0;
        self.shortages.fast_clock = FastClock::default();
    }

    /// Returns the workloads whose ready pods are all among `pods`.
    fn without_other_ready_pods(&self, pods: &[PodIndex]) -> BTreeSet<usize> {
        let mut ready: BTreeMap<usize, u32> = BTreeMap::new();
        for pod in pods.iter().filter(|pod| self.replica(**pod).is_ready) {
            *ready.entry(self.inventory.pod(*pod).workload).or_default() += 1;
        }
        ready
            .into_iter()
            .filter(|(workload, count)| *count >= self.health.ready_pods(*workload))
            .map(|(workload, _)| workload)
            .collect()
    }

    /// Records an uncertain occurrence for each removed pod to which it `applies`.
    fn report_pods(
        &mut self,
        pods: &[PodIndex],
        reason: FindingReason,
        applies: impl Fn(&Self, PodIndex) -> bool,
    ) {
        for &pod in pods {
            if let Some(removal) = self.replica(pod).removal
                && applies(self, pod)
            {
                self.report(pod, reason, removal.node, false);
            }
        }
    }

    /// Returns the pods whose topology spread leaves them no node while the failed Nodes still exist.
    fn blocked_by_failed_nodes(&mut self, nodes: &[NodeIndex], pods: &[PodIndex]) -> Vec<PodIndex> {
        let inventory = self.inventory;
        let mut spread = pods.to_vec();
        spread.retain(|pod| {
            inventory.is_replaced(*pod) && inventory.model.spread_counts_tainted_nodes(*pod)
        });
        if spread.is_empty() {
            return spread;
        }

        // A cordoned Node accepts no pod, but is still a domain of the spread.
        for node in nodes {
            self.state.cordon(*node);
        }
        for pod in &spread {
            self.state.terminate(*pod);
        }
        spread.retain(|pod| {
            self.state.place(*pod).is_none() && self.state.obstacle(*pod) == Obstacle::Topology
        });
        self.state.reset();
        spread
    }
}
