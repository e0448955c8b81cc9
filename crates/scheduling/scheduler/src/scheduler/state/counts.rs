//! The number of pods that each topology group counts in each domain.

use super::{CountChange, State};
use crate::ids::{GroupId, NodeId, PodId};
use crate::model::topology::{Counts, GroupKind};
use crate::names::Name;
use crate::new_node::NewNode;
use crate::node_set::NodeSet;

/// What [`State::hide`] changed.
#[must_use]
pub(in crate::scheduler) struct HiddenNodes {
    present: NodeSet,
    pods: Vec<(GroupId, Name)>,
}

impl State<'_> {
    pub(in crate::scheduler) fn counts(&self, group: GroupId) -> &Counts {
        &self.counts[group]
    }

    /// Adds `delta` to the counts of all of a pod's topology groups, in a node's domains.
    pub(in crate::scheduler) fn count(&mut self, pod: PodId, node: NodeId, delta: i32) {
        self.count_if(pod, node, delta, |_| true);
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
            let is_eligible_node = value.is_some() && domains.counted.contains(node);
            if is_eligible_node && applies(topology.groups[group].kind) {
                self.add_count(group, value, delta);
            }
        }
    }

    /// Counts a pod in its topology groups, as far as a new node's labels determine the domains, and binds its volumes.
    pub(in crate::scheduler) fn count_on_new_node(&mut self, pod: PodId, node: &NewNode) {
        self.bind_volumes_on_new_node(pod, node);

        let topology = &self.cluster.topology;
        for group in topology.rules_of(&self.cluster.pods[pod]).counting() {
            let key = topology.domains_of(group).key;
            let requirement = node.requirements.get_or_exists(key);
            if !requirement.is_listed() {
                continue;
            }

            // If the node's domain is undecided, anti-affinity counts the pod in every possible domain, and the other
            // rules count it in none.
            let is_decided = requirement.values().len() == 1;
            if is_decided || topology.groups[group].kind.is_anti_affinity() {
                for value in requirement.values() {
                    self.add_count(group, *value, 1);
                }
            }
        }
    }

    /// Counts a new node's DaemonSet and static pods in the hostname topology groups. A pod that runs on only some of
    /// the template's instance types is not counted for affinity, even if the node is narrowed to those types.
    /// [`Self::undo`] does not revert these counts.
    pub(in crate::scheduler) fn count_daemons(&mut self, node: &NewNode, delta: i32) {
        let topology = &self.cluster.topology;
        if topology.groups.is_empty() {
            return;
        }

        // A pod's shape occurs once for each overhead in which the pod uses resources.
        let overheads = &self.cluster.offers.templates[node.template as usize].overheads;
        let mut shapes: Vec<u32> = overheads
            .iter()
            .flat_map(|overhead| &overhead.pods)
            .filter(|(_, outcome)| outcome.uses_resources())
            .map(|(daemon, _)| daemon.shape)
            .collect();
        shapes.sort_unstable();

        for same_shape in shapes.chunk_by(|one, other| one == other) {
            let runs_on_every_type = same_shape.len() >= overheads.len();
            for group in topology.rules[same_shape[0] as usize].counting() {
                let is_affinity = topology.groups[group].kind == GroupKind::Affinity;
                if topology.domains_of(group).is_host && (runs_on_every_type || !is_affinity) {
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
    ) -> HiddenNodes {
        let present = self.present.clone();
        self.present.subtract(nodes);
        for &(group, value) in &pods {
            self.counts[group].add(value, -1);
        }
        HiddenNodes { present, pods }
    }

    pub(in crate::scheduler) fn reveal(&mut self, hidden: HiddenNodes) {
        for (group, value) in hidden.pods {
            self.counts[group].add(value, 1);
        }
        self.present = hidden.present;
    }

    fn add_count(&mut self, group: GroupId, domain: Name, delta: i32) {
        self.counts[group].add(domain, delta);
        self.log.counts.push(CountChange {
            group,
            domain,
            delta,
        });
    }
}
