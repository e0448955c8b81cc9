//! Looks up the pods that occupy a node or a topology domain in the current state of a simulation.

use std::collections::HashMap;

use super::State;
use crate::ids::{GroupId, NodeId, PodId};
use crate::model::Cluster;

/// The bound pods that each anti-affinity group counts, with their nodes.
pub(super) type GroupMembers = HashMap<GroupId, Vec<(PodId, NodeId)>>;

impl State<'_> {
    /// Returns the pods that are bound to a node in the input, except those that were preempted or removed by a drain.
    pub(in crate::scheduler) fn bound_pods(&self, node: NodeId) -> impl Iterator<Item = PodId> {
        self.cluster.nodes[node]
            .pods
            .iter()
            .copied()
            .filter(|pod| !self.unbound.contains(pod))
    }

    pub(in crate::scheduler) fn is_preempted(&self, pod: PodId) -> bool {
        self.unbound.contains(&pod)
    }

    /// Returns the pods on a node with which a pod could conflict: the bound pods, and the placed pods that can conflict.
    pub(in crate::scheduler) fn neighbors(&self, node: NodeId) -> impl Iterator<Item = PodId> {
        let placed = self.neighbors.get(&node).into_iter().flatten().copied();
        self.bound_pods(node).chain(placed)
    }

    /// Returns whether a topology group counts a pod.
    pub(in crate::scheduler) fn is_counted_in(
        &self,
        pod: PodId,
        group: GroupId,
        is_terminating: bool,
    ) -> bool {
        let topology = &self.cluster.topology;
        let rules = topology.rules_of(&self.cluster.pods[pod]);
        let is_member = rules.counting().any(|other| other == group);
        is_member && (!is_terminating || topology.groups[group].kind.counts_terminating())
    }

    /// Returns a pod other than `pod` that an anti-affinity group counts in a node's domain, and that pod's node.
    ///
    /// Pods on new nodes, the replacements of a drain and pods that committed commands moved are counted, but they are
    /// not found here. A pod on a node that is being deleted can be found even if it is not counted.
    pub(in crate::scheduler) fn conflicting_pod(
        &self,
        pod: PodId,
        group: GroupId,
        node: NodeId,
    ) -> Option<(PodId, NodeId)> {
        let cluster = self.cluster;
        let values = &cluster.topology.domains_of(group).node_values;
        let is_rival = |other: PodId, host: NodeId| other != pod && values[host] == values[node];

        let has_not_moved = |other: PodId, host: NodeId| {
            self.present.contains(host)
                || cluster.nodes[host].is_deleting
                || !cluster.pods[other].is_movable
        };
        let members = self.group_members.get_or_init(|| group_members(cluster));
        let bound = members
            .get(&group)
            .into_iter()
            .flatten()
            .copied()
            .filter(|&(other, host)| {
                is_rival(other, host)
                    && has_not_moved(other, host)
                    && !self.unbound.contains(&other)
            });

        let placed = self.placed_on_nodes().filter(|&(other, host)| {
            is_rival(other, host)
                && self.is_counted_in(other, group, cluster.pods[other].is_terminating)
        });

        // Prefer a pod whose node is not being deleted, and then a pod on `node` itself. A bound pod wins a tie.
        bound
            .chain(placed)
            .min_by_key(|&(_, host)| (cluster.nodes[host].is_deleting, host != node))
    }
}

fn group_members(cluster: &Cluster) -> GroupMembers {
    let mut members = GroupMembers::new();
    for (pod_id, pod) in cluster.pods.iter_enumerated() {
        let Some(node) = pod.node else { continue };
        for group in cluster.topology.rules_of(pod).counting() {
            let kind = cluster.topology.groups[group].kind;
            if kind.is_anti_affinity() && (!pod.is_terminating || kind.counts_terminating()) {
                members.entry(group).or_default().push((pod_id, node));
            }
        }
    }
    members
}
