//! Chooses the node for a replacement pod.
//!
//! The choice approximates kube-scheduler's scoring. Taking the first node that fits would put all replicas of a workload
//! on one node, and the drain of that node would then look like an outage.

use super::Placer;
use super::occupancy::Origin;
use crate::ids::{NodeId, PodId};
use crate::node_set::NodeSet;
use crate::scheduler::filters::DeviceSearch;
use crate::scheduler::level::Level;
use crate::scheduler::pending::Assignment;

/// The number of least requested nodes that are checked for a pod.
const MAX_CHECKED: usize = 64;

/// The number of nodes with capacity among which the node with the fewest replicas is chosen.
const MAX_COMPARED: usize = 8;

/// Where a replacement was placed.
pub(crate) struct Placement {
    pub(crate) assignment: Assignment,
    /// kube-scheduler would have no other choice.
    pub(crate) is_only_choice: bool,
}

impl Placer<'_> {
    /// Places a replacement, or returns `None` if it finds no node.
    pub(crate) fn place(&mut self, pod: PodId) -> Option<Placement> {
        let info = &self.cluster.pods[pod];
        let key = (info.placement_key(), info.priority);
        if self.failed.contains(&key) || self.scheduler.blocker(pod).is_some() {
            return None;
        }

        let Some(placement) = self.place_anywhere(pod) else {
            self.failed.insert(key);
            return None;
        };
        self.record_placement(pod, &placement);
        Some(placement)
    }

    /// Returns whether an uncordoned node accepts a replacement. Places nothing.
    pub(crate) fn fits_alongside(&mut self, pod: PodId) -> bool {
        let levels = self.scheduler.state.levels();
        let required = levels.required(pod);
        let open = self.feasible_uncordoned(pod, required, &required.groups);
        self.has_node_with_capacity(pod, required, &open)
    }

    /// Places a pod on an existing node, or otherwise on a new node.
    fn place_anywhere(&mut self, pod: PodId) -> Option<Placement> {
        let levels = self.scheduler.state.levels();
        let required = levels.required(pod);
        let open = self.feasible(pod, required, &required.groups);
        if self.scheduler.cycle(pod, required).selector_fails_on(&open) {
            return None;
        }

        self.place_on_node(pod, open)
            .or_else(|| self.place_on_new_node(pod))
    }

    /// Places a pod on one of the `open` nodes, which are [feasible](Self::feasible).
    fn place_on_node(&mut self, pod: PodId, mut open: NodeSet) -> Option<Placement> {
        let levels = self.scheduler.state.levels();
        let required = levels.required(pod);

        // A pod that tolerates the cordon gets a cordoned node only if no other node has capacity.
        let mut uncordoned = open.clone();
        uncordoned.subtract(&self.cordoned);
        let node = match self.choose_node(pod, &uncordoned) {
            Some(node) => node,
            None if open == uncordoned => return None,
            None => self.best_node(pod, required, &open)?,
        };

        open.remove(node);
        let is_only_choice = !self.has_node_with_capacity(pod, required, &open)
            && self.scheduler.new_nodes.is_empty()
            && !self.depends_on_choices(pod, required, Some(node));
        let origin = if is_only_choice {
            Origin::OnlyChoice
        } else {
            Origin::Choice
        };

        self.bind(pod, node, origin);
        Some(Placement {
            assignment: Assignment::Node(node),
            is_only_choice,
        })
    }

    fn place_on_new_node(&mut self, pod: PodId) -> Option<Placement> {
        if !self.scale_up {
            return None;
        }

        let groups = self.groups_that_honor_cordons(pod);
        let assignment =
            self.excluding_cordoned(&groups, |scheduler| scheduler.place_on_new_node(pod))?;

        // The pod can satisfy the affinity or topology spread constraints of other pods.
        self.failed.clear();
        Some(Placement {
            assignment,
            is_only_choice: false,
        })
    }

    /// Records what [`Self::depends_on_choices`] needs to know about a placement.
    fn record_placement(&mut self, pod: PodId, placement: &Placement) {
        let cluster = self.cluster;
        if !placement.is_only_choice {
            self.chosen_pods.insert(pod);
        }

        let family = placement.is_only_choice.then_some(self.families[pod]);
        for group in cluster.topology.rules_of(&cluster.pods[pod]).counting() {
            let known = self.moved_groups.entry(group).or_insert(family);
            if *known != family {
                *known = None;
            }
        }
    }

    /// Returns the best of the `open` nodes that has capacity, preferring nodes that satisfy the pod's preferences.
    pub(super) fn choose_node(&mut self, pod: PodId, open: &NodeSet) -> Option<NodeId> {
        let levels = self.scheduler.state.levels();
        let fallback = self.best_node(pod, levels.required(pod), open)?;
        let preferred = self.preferred_node(pod, levels.with_preferences(pod), open);
        Some(preferred.unwrap_or(fallback))
    }

    /// Returns the best node of the strictest level that any node in `among` satisfies.
    fn preferred_node(&mut self, pod: PodId, levels: &[Level], among: &NodeSet) -> Option<NodeId> {
        levels.iter().find_map(|level| {
            let mut open = self.feasible(pod, level, &level.groups);
            open.intersect_with(among);
            self.best_node(pod, level, &open)
        })
    }

    /// Returns the node with the fewest replicas of the pod's workload, among the least requested nodes that fit.
    fn best_node(&self, pod: PodId, level: &Level, open: &NodeSet) -> Option<NodeId> {
        let cycle = self.scheduler.cycle(pod, level);
        let mut search = DeviceSearch::default();
        // The first node that fits is the result if none of the checked nodes has capacity.
        let mut best = cycle.first_fit(open, &mut search)?;
        let mut fewest_replicas = usize::MAX;

        let compared = self
            .ranking
            .nodes()
            .filter(|node| open.contains(*node))
            .take(MAX_CHECKED)
            .filter(|node| cycle.has_capacity(*node, &mut search))
            .take(MAX_COMPARED);
        for node in compared {
            let replicas = self.count_replicas(pod, node);
            if replicas == 0 {
                return Some(node);
            }
            if replicas < fewest_replicas {
                best = node;
                fewest_replicas = replicas;
            }
        }
        Some(best)
    }

    /// Returns the number of replicas of a pod's workload on a node, except those that are terminating.
    fn count_replicas(&self, pod: PodId, node: NodeId) -> usize {
        let family = self.families[pod];
        self.occupants[node]
            .iter()
            .filter(|other| other.family == family && !other.is_terminating)
            .count()
    }

    pub(super) fn has_node_with_capacity(&self, pod: PodId, level: &Level, open: &NodeSet) -> bool {
        self.scheduler
            .cycle(pod, level)
            .first_fit(open, &mut DeviceSearch::default())
            .is_some()
    }
}
