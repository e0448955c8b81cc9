//! Finds the nodes that a replacement's constraints allow while some nodes are cordoned.

use super::Placer;
use crate::ids::{GroupId, PodId};
use crate::names::Name;
use crate::node_set::NodeSet;
use crate::scheduler::level::Level;
use crate::scheduler::pending::Scheduler;

impl<'a> Placer<'a> {
    /// Returns the nodes that a pod's constraints and these topology groups allow, regardless of their free capacity.
    pub(super) fn feasible(&mut self, pod: PodId, level: &Level, groups: &[GroupId]) -> NodeSet {
        let mut open = self.scheduler.state.present().clone();
        if !self.initial.tolerates_cordon(self.cluster, pod) {
            open.subtract(&self.cordoned);
        }
        self.scheduler
            .cycle(pod, level)
            .narrow_except_groups(&mut open);

        let honoring = self.groups_that_honor_cordons(pod);
        for group in groups {
            let excluding: &[GroupId] = if honoring.contains(group) {
                std::slice::from_ref(group)
            } else {
                &[]
            };
            self.excluding_cordoned(excluding, |scheduler| {
                scheduler.cycle(pod, level).narrow_by(*group, &mut open);
            });
        }
        open
    }

    /// Like [`Self::feasible`], but omits the cordoned nodes even if the pod tolerates the cordon.
    pub(super) fn feasible_uncordoned(
        &mut self,
        pod: PodId,
        level: &Level,
        groups: &[GroupId],
    ) -> NodeSet {
        let mut open = self.feasible(pod, level, groups);
        open.subtract(&self.cordoned);
        open
    }

    /// Returns the groups of a pod's spread constraints that have `nodeTaintsPolicy: Honor`, unless the pod tolerates the
    /// cordon.
    pub(super) fn groups_that_honor_cordons(&self, pod: PodId) -> Vec<GroupId> {
        let cluster = self.cluster;
        let info = &cluster.pods[pod];
        let constraints = &cluster.shape(info).spread;
        let groups = &cluster.topology.rules_of(info).spread;

        constraints
            .iter()
            .zip(groups)
            .filter(|(constraint, _)| {
                constraint.honors_taints && !self.initial.tolerates_cordon(cluster, pod)
            })
            .map(|(_, (group, _))| *group)
            .collect()
    }

    /// Runs `action` while the cordoned nodes are not spread domains, and these groups do not count their pods. If there
    /// are no groups, the cordoned nodes remain domains.
    pub(super) fn excluding_cordoned<T>(
        &mut self,
        groups: &[GroupId],
        action: impl FnOnce(&mut Scheduler<'a>) -> T,
    ) -> T {
        if groups.is_empty() {
            return action(&mut self.scheduler);
        }

        let pods = groups
            .iter()
            .flat_map(|group| self.counted_on_cordoned(*group))
            .collect();
        let hidden = self.scheduler.state.hide(&self.cordoned, pods);
        let result = action(&mut self.scheduler);
        self.scheduler.state.reveal(hidden);
        result
    }

    /// Returns the group and the domain once for each pod on a cordoned node that a spread group counts.
    fn counted_on_cordoned(&self, group: GroupId) -> Vec<(GroupId, Name)> {
        let topology = &self.cluster.topology;
        let domains = topology.domains_of(group);

        let mut counted = Vec::new();
        for node in self.cordoned.iter() {
            let value = domains.node_values[node];
            let is_eligible_node = domains.counted.contains(node) && value.is_some();
            if !is_eligible_node {
                continue;
            }

            for occupant in &self.occupants[node] {
                let rules = topology.rules_of(&self.cluster.pods[occupant.pod]);
                if !occupant.is_terminating && rules.counted_in.contains(&group) {
                    counted.push((group, value));
                }
            }
        }
        counted
    }
}
