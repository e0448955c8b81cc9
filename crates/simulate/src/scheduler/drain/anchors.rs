//! Finds the pods that satisfy another pod's required affinity where that pod's volumes are available.

use std::collections::HashSet;

use super::Placer;
use crate::ids::{GroupId, PodId};
use crate::node_set::NodeSet;

impl Placer<'_> {
    /// Returns the anchors of each required affinity term whose anchors can all run out of reach of the pod's volumes.
    /// Each has a flag for whether its own affinity follows the pod.
    pub(crate) fn movable_anchors(&mut self, pod: PodId) -> Vec<Vec<(PodId, bool)>> {
        let cluster = self.cluster;
        let terms = &cluster.topology.rules_of(&cluster.pods[pod]).affinity;
        terms
            .iter()
            .filter_map(|group| self.movable_anchors_of_term(pod, *group))
            .collect()
    }

    fn movable_anchors_of_term(
        &mut self,
        pod: PodId,
        group: GroupId,
    ) -> Option<Vec<(PodId, bool)>> {
        let cluster = self.cluster;
        let rules = |pod: PodId| cluster.topology.rules_of(&cluster.pods[pod]);
        let reach = self.domains_in_reach(pod, group)?;
        let levels = self.scheduler.state.levels();

        let mut anchors = Vec::new();
        for node in reach.iter() {
            for &anchor in &cluster.nodes[node].pods {
                if anchor == pod || !rules(anchor).counted_in.contains(&group) {
                    continue;
                }
                // A term that selects the pod does not restrict the anchor while the pod has no node.
                let (following, others): (Vec<GroupId>, Vec<GroupId>) = rules(anchor)
                    .affinity
                    .iter()
                    .partition(|term| rules(pod).counted_in.contains(term));

                let required = levels.required(anchor);
                let mut elsewhere = self.feasible(anchor, required, &others);
                elsewhere.subtract(&self.cordoned);
                elsewhere.subtract(&reach);
                if !self.has_node_with_capacity(anchor, required, &elsewhere) {
                    return None;
                }
                anchors.push((anchor, !following.is_empty()));
            }
        }
        Some(anchors)
    }

    /// Returns the nodes of the group's domains in which the pod's volumes are available. `None` if it has no volume.
    fn domains_in_reach(&self, pod: PodId, group: GroupId) -> Option<NodeSet> {
        let volumes = self.scheduler.state.volumes_of(pod)?;
        let node_values = &self.cluster.topology.domains_of(group).node_values;
        let values: HashSet<_> = volumes
            .reachable_from
            .iter()
            .map(|node| node_values[node])
            .collect();
        Some(NodeSet::from_fn(self.cluster.nodes.len(), |node| {
            values.contains(&node_values[node])
        }))
    }
}
