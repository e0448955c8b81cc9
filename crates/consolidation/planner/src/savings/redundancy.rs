//! Compares how workloads are spread over nodes and zones before and after the steps.

mod repair;
mod warnings;

use std::collections::BTreeMap;

use belay_kube_rules::eviction::Controller;
use belay_scheduler::ids::{NodeId, PodId};
use belay_scheduler::model::{Cluster, Pod};
use belay_scheduler::names::Name;

pub(super) use repair::repair;
pub(super) use warnings::warnings;

/// Identifies a workload in all models of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Workload {
    namespace: Name,
    name: Name,
    /// The kind of its pods' controller.
    controller_kind: Name,
}

/// The ready pods of each workload in one model, with their nodes.
pub(super) struct Replicas(BTreeMap<Workload, Vec<(PodId, NodeId)>>);

impl Replicas {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let mut all: BTreeMap<Workload, Vec<(PodId, NodeId)>> = BTreeMap::new();
        for (id, pod) in cluster.pods.iter_enumerated() {
            if let Some(workload) = workload(pod)
                && let Some(node) = pod.node
            {
                all.entry(workload).or_default().push((id, node));
            }
        }
        Self(all)
    }

    /// Returns the pods of each workload that runs on several nodes.
    pub(super) fn redundant(&self) -> impl Iterator<Item = &[(PodId, NodeId)]> {
        self.0
            .values()
            .map(Vec::as_slice)
            .filter(|pods| spans_nodes(pods))
    }

    /// Returns the workloads that run on several nodes here, and on one node `after` the steps.
    pub(super) fn collapsed(&self, after: &Self) -> Vec<Workload> {
        let is_on_one_node =
            |workload| after.0.get(workload).is_some_and(|pods| !spans_nodes(pods));
        self.0
            .iter()
            .filter(|(workload, pods)| spans_nodes(pods) && is_on_one_node(*workload))
            .map(|(workload, _)| *workload)
            .collect()
    }
}

/// Returns the workload of a ready replica. The pods of a Job do not stand in for each other.
fn workload(pod: &Pod) -> Option<Workload> {
    let is_replica = matches!(
        pod.eviction.controller,
        Controller::ReplicaSet | Controller::StatefulSet | Controller::Custom
    );
    let is_ready = !pod.drain.is_unready && !pod.drain.is_finished && !pod.is_terminating;
    (is_replica && is_ready && pod.workload.is_some()).then(|| workload_key(pod))
}

fn workload_key(pod: &Pod) -> Workload {
    Workload {
        namespace: pod.namespace,
        name: pod.workload,
        controller_kind: pod.drain.controller_kind,
    }
}

/// Returns whether the pods run on several nodes.
fn spans_nodes(pods: &[(PodId, NodeId)]) -> bool {
    spans(pods, Some)
}

/// Returns whether the pods run in several domains, such as nodes or zones.
fn spans<T: PartialEq>(pods: &[(PodId, NodeId)], domain: impl Fn(NodeId) -> Option<T>) -> bool {
    let mut domains = pods.iter().filter_map(|(_, node)| domain(*node));
    domains
        .next()
        .is_some_and(|first| domains.any(|other| other != first))
}
