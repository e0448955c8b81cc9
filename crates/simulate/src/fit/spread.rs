//! Chooses among the nodes that accept a pod of a rollout.
//!
//! A pod prefers the node of the pod that it replaces, so that a forecast changes only because of the manifest. Otherwise
//! the pods of a controller are spread over nodes and zones, like kube-scheduler's default topology spread constraints.

use std::collections::HashMap;

use belay_core::labels::ZONE;

use crate::ids::{IdVec, NodeId, PodId};
use crate::model::Cluster;
use crate::model::expression::value_of;
use crate::names::Name;
use crate::scheduler::Scheduler;

pub(super) struct Spread<'a> {
    cluster: &'a Cluster,
    previous_nodes: HashMap<PodId, Name>,
    zones: IdVec<NodeId, Name>,
    /// For each namespace and controller, the number of pods by the name of a node or zone.
    counts: HashMap<(Name, Name), HashMap<Name, u32>>,
}

impl<'a> Spread<'a> {
    pub(super) fn new(cluster: &'a Cluster, previous_nodes: HashMap<PodId, Name>) -> Self {
        let key = cluster.names.find(ZONE);
        let zones: Vec<Name> = cluster
            .nodes
            .iter()
            .map(|node| key.and_then(|key| value_of(&node.labels, key)).unwrap_or(Name::NONE))
            .collect();
        let mut spread = Self { cluster, previous_nodes, zones: zones.into(), counts: HashMap::new() };
        for (pod, node) in cluster.pods.iter_enumerated().filter_map(|(id, pod)| Some((id, pod.node?))) {
            spread.count(pod, node);
        }
        spread
    }

    pub(super) fn place(&mut self, scheduler: &mut Scheduler<'_>, pod: PodId) -> Option<NodeId> {
        let (counts, previous) = (self.counts.get(&self.controller(pod)), self.previous_nodes.get(&pod));
        let count = |domain: Name| counts.and_then(|counts| counts.get(&domain)).copied();
        let node = scheduler.place_on_best_node(pod, |node| {
            let name = self.cluster.nodes[node].name;
            (previous != Some(&name), count(name), count(self.zones[node]))
        })?;
        self.count(pod, node);
        Some(node)
    }

    fn controller(&self, pod: PodId) -> (Name, Name) {
        (self.cluster.pods[pod].namespace, self.cluster.pods[pod].workload)
    }

    fn count(&mut self, pod: PodId, node: NodeId) {
        let counts = self.counts.entry(self.controller(pod)).or_default();
        for domain in [self.cluster.nodes[node].name, self.zones[node]] {
            *counts.entry(domain).or_default() += 1;
        }
    }
}
