//! Simulates the loss of nodes, without evictions.
//!
//! Each scenario starts from the current state, and places the replacements by priority. The control plane's members
//! are the static pods `etcd` and `kube-apiserver`, or otherwise the nodes with a control plane label.

use std::collections::{BTreeMap, BTreeSet};

use belay_simulate::drain::{Admission, NodeIndex, Obstacle, PodIndex};

use super::Run;
use super::downtime::FastClock;
use super::health::{Cause, Stage};
use crate::fixes;
use crate::report::{Finding, FindingReason, Fold, Harm, Impact, NodeResult};

impl Run<'_> {
    /// Runs one scenario, and then restores the state that the input shows.
    pub(crate) fn lose_nodes(&mut self, name: String, nodes: &[NodeIndex]) {
        let inventory = self.inventory;
        let mut pods = self.add_entry(name, NodeResult::Recovers, nodes);
        // A StatefulSet must see that a lower ordinal is lost before it creates a higher one.
        pods.sort_by_key(|pod| inventory.pod(*pod).name.len());
        self.is_control_plane_lost = self.report_control_plane(nodes);
        let awaiting_deletion = self.blocked_by_failed_nodes(nodes, &pods);
        for node in nodes {
            self.state.delete_node(*node);
        }
        // The nodes fail together, so a webhook's backend that is removed later must not admit an earlier replacement.
        self.lost_workloads = self.without_other_ready_pods(&pods);
        for pod in pods.iter().copied() {
            match self.replica(pod).terminating_on {
                Some(node) => {
                    self.record_terminating(pod, node, Cause::NodeDeleted);
                    self.finish_termination(pod, node);
                }
                None => self.remove(pod, Cause::NodeDeleted),
            }
        }
        self.lost_workloads.clear();
        // The pods that were removed before a budget was violated also contribute to that.
        self.report_pods(&pods, FindingReason::BelowBudget, |run, pod| {
            run.shortages.contains_key(&run.key(pod, FindingReason::BelowBudget))
        });
        self.place_replacements();
        self.run_until(u64::MAX);
        self.report_pods(&awaiting_deletion, FindingReason::SpreadCountsLostNodes, |run, pod| {
            matches!(run.replica(pod).stage, Stage::Bound(_))
        });
        let is_degraded = self.report_unrecovered(true) || self.is_control_plane_lost;
        if let Some(entry) = self.nodes.last_mut() {
            if is_degraded {
                entry.result = NodeResult::Degraded;
            } else {
                entry.estimated_seconds = Some(self.now);
            }
        }

        self.state.reset();
        self.admission = Admission::new(inventory.model);
        for pod in pods.into_iter().chain(self.victims.drain(..)) {
            self.health.restore(inventory, pod);
        }
        self.now = 0;
        self.fast_clock = FastClock::default();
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
    fn report_pods(&mut self, pods: &[PodIndex], reason: FindingReason, applies: impl Fn(&Self, PodIndex) -> bool) {
        for pod in pods.iter().copied() {
            if let Some(removal) = self.replica(pod).removal.filter(|_| applies(self, pod)) {
                self.report(pod, reason, removal.node, false);
            }
        }
    }

    /// Returns the pods whose topology spread leaves them no node while the failed Nodes still exist.
    fn blocked_by_failed_nodes(&mut self, nodes: &[NodeIndex], pods: &[PodIndex]) -> Vec<PodIndex> {
        let inventory = self.inventory;
        let mut spread = pods.to_vec();
        spread.retain(|pod| inventory.is_replaced(*pod) && inventory.model.spread_counts_tainted_nodes(*pod));
        if !spread.is_empty() {
            for node in nodes {
                self.state.cordon(*node);
            }
            for pod in &spread {
                self.state.terminate(*pod);
            }
            spread.retain(|pod| self.state.place(*pod).is_none() && self.state.obstacle(*pod) == Obstacle::Topology);
            self.state.reset();
        }
        spread
    }

    /// Reports the loss of etcd's quorum or of all API servers. Returns whether the loss of these nodes causes either.
    fn report_control_plane(&mut self, nodes: &[NodeIndex]) -> bool {
        let plane = &self.inventory.control_plane;
        let lost: BTreeSet<String> = nodes.iter().map(|node| self.node_name(*node)).collect();
        let components = [
            ("etcd", &plane.etcd_members, plane.etcd_members.len() / 2 + 1),
            ("kube-apiserver", &plane.api_servers, 1),
        ];
        let failed = components.into_iter().find_map(|(name, members, required)| {
            let gone: Vec<String> = members.iter().filter(|member| lost.contains(*member)).cloned().collect();
            (!gone.is_empty() && members.len() - gone.len() < required).then_some((name, members.len(), gone))
        });
        let Some((name, total, gone)) = failed else { return false };
        let subject = format!("ControlPlane/{name}");
        if let Some(earlier) = self.findings.others.iter_mut().find(|finding| finding.workload == subject) {
            earlier.nodes.extend(gone);
            earlier.nodes.sort_unstable();
            return true;
        }
        let assumption = if plane.is_inferred { " This assumes that each control plane node runs etcd." } else { "" };
        let message = format!(
            "Only {} of {total} members of {name} remain, so the control plane stops. No replacement pod is created until \
             it is restored.{assumption}",
            total - gone.len()
        );
        let finding =
            Finding::new(FindingReason::ControlPlaneLost, subject, gone, message, fixes::CONTROL_PLANE.to_owned());
        let impact = Impact { harm: Harm::ControlPlane, fold: Fold::Never, ..Impact::default() };
        self.findings.others.push(Finding { certain: !plane.is_inferred, impact, ..finding });
        true
    }
}
