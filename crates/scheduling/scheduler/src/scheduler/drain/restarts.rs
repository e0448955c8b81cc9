//! Chooses the nodes that pull the images of pods that must restart.

use belay_objects::Quantity;

use super::Placer;
use crate::ids::{NodeId, PodId};
use crate::model::Resource;
use crate::node_set::NodeSet;
use crate::scheduler::filters::DeviceSearch;

impl Placer<'_> {
    /// See [`crate::drain::DrainState::pre_pull_targets`].
    pub(crate) fn pre_pull_targets(
        &mut self,
        others: &[PodId],
        restarting: &[PodId],
        avoided: &NodeSet,
    ) -> Vec<Vec<NodeId>> {
        let pods = [others, restarting].concat();
        let mut targets: Vec<Vec<NodeId>> = Vec::new();
        let chosen = self.try_among(&pods, |placer, pod, earlier, open| {
            let Some(pre_pulls) = earlier.get(others.len()..) else {
                return;
            };
            let fitting = placer.with_spare_pod(pod, pre_pulls, open);

            let has_better = fitting.iter().any(|node| !avoided.contains(*node));
            open.clear();
            for &node in &fitting {
                if !(has_better && avoided.contains(node)) {
                    open.insert(node);
                }
            }
            targets.push(fitting);
        });

        for (nodes, chosen) in targets.iter_mut().zip(&chosen[others.len()..]) {
            nodes.sort_by_key(|node| (Some(*node) != *chosen, avoided.contains(*node)));
        }
        targets
    }

    /// Returns the `open` nodes that have capacity for the pod, and a free pod slot for its pre-pull pod and for each
    /// of the earlier `pre_pulls` on the same node.
    fn with_spare_pod(
        &self,
        pod: PodId,
        pre_pulls: &[Option<NodeId>],
        open: &NodeSet,
    ) -> Vec<NodeId> {
        let levels = self.scheduler.state.levels();
        let cycle = self.scheduler.cycle(pod, levels.required(pod));
        let mut search = DeviceSearch::default();

        let mut nodes = Vec::new();
        for node in open.iter() {
            let earlier = pre_pulls.iter().filter(|other| **other == Some(node));
            let needed = Quantity::from_units(earlier.count() as i64 + 2);
            let free = self.scheduler.state.free().get(node, Resource::PODS);
            if free >= needed.milli() && cycle.has_capacity(node, &mut search) {
                nodes.push(node);
            }
        }
        nodes
    }
}
