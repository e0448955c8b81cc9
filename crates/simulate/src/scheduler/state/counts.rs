//! The number of pods that each topology group counts in each domain.

use super::State;
use crate::ids::{GroupId, NodeId, PodId};
use crate::model::topology::{Counts, GroupKind};
use crate::names::Name;
use crate::new_node::NewNode;
use crate::node_set::NodeSet;

/// What [`State::hide`] changed.
#[must_use]
pub(in crate::scheduler) struct Hidden {
    present: NodeSet,
    pods: Vec<(GroupId, Name)>,
}

impl State<'_> {
    pub(in crate::scheduler) fn counts(&self, group: GroupId) -> &Counts {
        &self.counts[group]
    }

    /// Removes a pod from the counts of a node's domains.
    pub(in crate::scheduler) fn uncount(&mut self, pod: PodId, node: NodeId) {
        let is_terminating = self.cluster.pods[pod].is_terminating;
        self.count_if(pod, node, -1, |kind| {
            !is_terminating || kind.counts_terminating()
        });
    }

    /// Adds `delta` to the counts of those of a pod's topology groups for which `applies` returns true.
    pub(in crate::scheduler) fn count_if(
        &mut self,
        pod: PodId,
        node: NodeId,
        delta: i32,
        applies: impl Fn(GroupKind) -> bool,
    ) {
        let topology = &self.cluster.topology;
        for group in topology.rules_of(&self.cluster.pods[pod]).counting() {
            let domains = topology.domains_of(group);
            let value = domains.node_values[node];
            if value.is_some()
                && domains.counted.contains(node)
                && applies(topology.groups[group].kind)
            {
                self.add_count(group, value, delta);
            }
        }
    }

    /// Counts a pod on a new node in all of its topology groups, and binds its volumes.
    pub(in crate::scheduler) fn count_on_new_node(&mut self, pod: PodId, node: &NewNode) {
        self.bind_volumes_on_new_node(pod, node);
        let topology = &self.cluster.topology;
        for group in topology.rules_of(&self.cluster.pods[pod]).counting() {
            let requirement = node
                .requirements
                .get_or_exists(topology.domains_of(group).key);
            let values = if requirement.is_listed() {
                requirement.values()
            } else {
                &[]
            };
            // If the node's domain is undecided, the pod blocks every possible domain but satisfies no other rule.
            if topology.groups[group].kind.is_anti_affinity() || values.len() == 1 {
                for value in values {
                    self.add_count(group, *value, 1);
                }
            }
        }
    }

    /// Counts a new node's DaemonSet and static pods in the hostname topology groups. A pod that runs on only some of the
    /// possible instance types is not counted for affinity. This is not logged.
    pub(in crate::scheduler) fn count_daemons(&mut self, node: &NewNode, delta: i32) {
        let topology = &self.cluster.topology;
        if topology.groups.is_empty() {
            return;
        }
        let overheads = &self.cluster.offers.templates[node.template as usize].overheads;
        let running = overheads
            .iter()
            .flat_map(|overhead| &overhead.pods)
            .filter(|(_, outcome)| outcome.uses_resources());
        let mut shapes: Vec<u32> = running.map(|(daemon, _)| daemon.shape).collect();
        shapes.sort_unstable();
        for same_shape in shapes.chunk_by(|one, other| one == other) {
            for group in topology.rules[same_shape[0] as usize].counting() {
                let should_count = same_shape.len() >= overheads.len()
                    || topology.groups[group].kind != GroupKind::Affinity;
                if topology.domains_of(group).is_host && should_count {
                    self.counts[group].add(node.name, delta);
                }
            }
        }
    }

    /// Removes `nodes`, and one pod for each group and domain in `pods`, until [`Self::reveal`] is called.
    pub(in crate::scheduler) fn hide(
        &mut self,
        nodes: &NodeSet,
        pods: Vec<(GroupId, Name)>,
    ) -> Hidden {
        let present = self.present.clone();
        self.present.subtract(nodes);
        for &(group, value) in &pods {
            self.counts[group].add(value, -1);
        }
        Hidden { present, pods }
    }

    pub(in crate::scheduler) fn reveal(&mut self, hidden: Hidden) {
        for (group, value) in hidden.pods {
            self.counts[group].add(value, 1);
        }
        self.present = hidden.present;
    }

    fn add_count(&mut self, group: GroupId, value: Name, delta: i32) {
        self.counts[group].add(value, delta);
        self.log.counts.push((group, value, delta));
    }
}
