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
use crate::model::{Cluster, Pod};
use crate::names::Name;
use crate::scheduler::preempt::{Candidate, Preemption, ranked};

/// Returns the pending pods whose nominated node exists, with that node, in reverse scheduling order.
pub(super) fn nominations(cluster: &Cluster) -> Vec<(PodId, NodeId)> {
    let nodes: HashMap<Name, NodeId> = cluster
        .nodes
        .iter_enumerated()
        .map(|(id, node)| (node.name, id))
        .collect();
    let is_nominated =
        |pod: &Pod| pod.nominated_node.is_some() && pod.node.is_none() && !pod.is_terminating;
    let nominated = cluster
        .pods
        .iter_enumerated()
        .filter(|(_, pod)| is_nominated(pod));
    let mut nominations: Vec<(PodId, NodeId)> = nominated
        .filter_map(|(id, pod)| Some((id, *nodes.get(&pod.nominated_node)?)))
        .collect();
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
    /// Places the nominated pods that `next` must leave capacity for, including `next` itself if it is nominated. Call
    /// this before placing each pod. Returns whether any pod was placed.
    pub(crate) fn reserve_nominated(&mut self, next: PodId) -> bool {
        let pods = &self.state.cluster.pods;
        let due: Vec<(PodId, NodeId)> = if pods[next].is_daemon() {
            // DaemonSet pods are placed first, so pods of higher priority are still to come.
            self.nominations
                .extract_if(.., |(pod, _)| *pod == next)
                .collect()
        } else {
            let nominations = &mut self.nominations;
            let lower_count =
                nominations.partition_point(|(pod, _)| pods[*pod].priority < pods[next].priority);
            nominations.split_off(lower_count)
        };
        let before = self.reserved.len();
        for (pod, node) in due.into_iter().rev() {
            if let Some(preemption) = self.place_nominated(pod, node) {
                self.reserved.insert(pod, preemption);
            }
        }
        self.reserved.len() > before
    }

    /// Returns where [`Self::reserve_nominated`] placed a pod. The victims are the pods that it waits for, if any.
    pub(crate) fn nominated(&self, pod: PodId) -> Option<Preemption> {
        self.reserved.get(&pod).cloned()
    }

    fn place_nominated(&mut self, pod: PodId, node: NodeId) -> Option<Preemption> {
        if self.blocker(pod).is_some() {
            return None;
        }
        let cluster = self.state.cluster;
        let levels = self.state.levels();
        let level = levels.required(pod);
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
        let terminating = ranked(cluster, awaited, i32::MAX);
        let victims = self.cycle(pod, level).victims_on(node, &terminating);
        if victims.as_ref().is_some_and(Vec::is_empty) {
            return Some(self.replace(&[], pod, node));
        }
        // kube-scheduler tries the nominated node first, but binds the pod to any node that has capacity now
        // (`pkg/scheduler/schedule_one.go`, `findNodesThatFitPod`). Capacity that other victims leave is not free yet.
        let free_node = self.find_node(pod, level);
        let has_victims = |other: NodeId| {
            cluster.nodes[other]
                .pods
                .iter()
                .any(|one| self.state.is_preempted(*one))
        };
        match (
            free_node.filter(|other| victims.is_none() || !has_victims(*other)),
            victims,
        ) {
            (Some(other), _) => Some(self.replace(&[], pod, other)),
            (None, Some(victims)) => Some(self.replace(&victims, pod, node)),
            (None, None) => self.preempt(pod),
        }
    }
}
