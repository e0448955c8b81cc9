//! Places the pending pods that have `status.nominatedNodeName`.
//!
//! kube-scheduler reserves a nominated pod's capacity against pods of equal or lower priority
//! (`pkg/scheduler/framework/runtime/framework.go`, `RunFilterPluginsWithNominatedPods`). To get that effect, a
//! nominated pod is placed before the first such pod, whether or not the query includes it.

use std::cmp::Reverse;
use std::collections::HashMap;

use jiff::Timestamp;

use super::Scheduler;
use crate::ids::{NodeId, PodId};
use crate::model::Cluster;
use crate::names::Name;
use crate::scheduler::preempt::{Candidate, Preemption, ranked};

/// Returns the pending pods whose nominated node exists, with that node, in reverse scheduling order.
pub(super) fn nominations(cluster: &Cluster) -> Vec<(PodId, NodeId)> {
    let nodes: HashMap<Name, NodeId> = cluster
        .nodes
        .iter_enumerated()
        .map(|(id, node)| (node.name, id))
        .collect();

    let mut nominations = Vec::new();
    for (id, pod) in cluster.pods.iter_enumerated() {
        let is_nominated =
            pod.nominated_node.is_some() && pod.node.is_none() && !pod.is_terminating;
        if is_nominated && let Some(&node) = nodes.get(&pod.nominated_node) {
            nominations.push((id, node));
        }
    }

    nominations.sort_by_key(|(pod, _)| {
        let pod = &cluster.pods[*pod];
        let created = pod.created.unwrap_or(Timestamp::MAX);
        (
            pod.priority,
            Reverse((created, cluster.text(pod.namespace), cluster.text(pod.name))),
        )
    });
    nominations
}

impl Scheduler<'_> {
    /// Places the nominated pods that `next` must leave capacity for, including `next` itself if it is nominated. For a
    /// DaemonSet pod, places no other pod. Call this before placing each pod. Returns whether any pod was placed.
    pub(crate) fn reserve_nominated(&mut self, next: PodId) -> bool {
        let reserved_before = self.reserved.len();
        for (pod, node) in self.take_due_nominations(next).into_iter().rev() {
            if let Some(preemption) = self.place_nominated(pod, node) {
                self.reserved.insert(pod, preemption);
            }
        }
        self.reserved.len() > reserved_before
    }

    /// Returns where [`Self::reserve_nominated`] placed a pod. The victims are the pods that it waits for, if any.
    pub(crate) fn nominated(&self, pod: PodId) -> Option<Preemption> {
        self.reserved.get(&pod).cloned()
    }

    /// Removes and returns the nominations that must be placed before `next`, in reverse scheduling order.
    fn take_due_nominations(&mut self, next: PodId) -> Vec<(PodId, NodeId)> {
        let pods = &self.state.cluster.pods;
        if pods[next].is_daemon() {
            // DaemonSet pods are placed first, so pods of higher priority are still to come.
            return self
                .nominations
                .extract_if(.., |(pod, _)| *pod == next)
                .collect();
        }

        let lower_count = self
            .nominations
            .partition_point(|(pod, _)| pods[*pod].priority < pods[next].priority);
        self.nominations.split_off(lower_count)
    }

    fn place_nominated(&mut self, pod: PodId, node: NodeId) -> Option<Preemption> {
        if self.blocker(pod).is_some() {
            return None;
        }

        let levels = self.state.levels();
        let level = levels.required(pod);
        let terminating = self.awaited_pods(pod, node);
        let victims = self.cycle(pod, level).victims_on(node, &terminating);
        if victims.as_ref().is_some_and(Vec::is_empty) {
            return Some(self.replace(&[], pod, node));
        }

        // kube-scheduler tries the nominated node first, but binds the pod to any node that has capacity now
        // (`pkg/scheduler/schedule_one.go`, `findNodesThatFitPod`). Capacity that other victims leave is not free yet.
        let free_node = self.find_node(pod, level);
        let Some(victims) = victims else {
            return match free_node {
                Some(other) => Some(self.replace(&[], pod, other)),
                None => self.preempt(pod),
            };
        };
        match free_node {
            Some(other) if !self.has_preempted_pods(other) => Some(self.replace(&[], pod, other)),
            _ => Some(self.replace(&victims, pod, node)),
        }
    }

    /// Returns the terminating pods of lower priority on a pod's nominated node, which the pod may be waiting for.
    fn awaited_pods(&self, pod: PodId, node: NodeId) -> Vec<Candidate> {
        let cluster = self.state.cluster;
        let is_awaited = |other: &PodId| {
            cluster.pods[*other].is_terminating
                && cluster.pods[*other].priority < cluster.pods[pod].priority
        };

        let awaited = cluster.nodes[node]
            .pods
            .iter()
            .copied()
            .filter(is_awaited)
            .map(|other| {
                let mut candidate = Candidate::new(cluster, other);
                candidate.is_preempted = self.state.is_preempted(other);
                candidate
            });
        ranked(cluster, awaited, i32::MAX)
    }

    fn has_preempted_pods(&self, node: NodeId) -> bool {
        let pods = &self.state.cluster.nodes[node].pods;
        pods.iter().any(|pod| self.state.is_preempted(*pod))
    }
}
