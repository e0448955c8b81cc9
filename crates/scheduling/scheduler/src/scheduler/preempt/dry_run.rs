//! Selects the victims on one node without changing the simulation (`default_preemption.go`, `SelectVictimsOnNode`).
//!
//! Each filter that preemption can resolve is a *limit*: an amount that the node has to spare after it takes the
//! pending pod, and of which each candidate uses a part.

use super::candidates::Candidate;
use crate::ids::{GroupId, NodeId, PodId};
use crate::model::Resource;
use crate::model::topology::GroupKind;
use crate::node_set::NodeSet;
use crate::scheduler::filters::{Cycle, DeviceSearch, Filter, Scope};

/// The filters for a pending pod, divided into those that preemption can and cannot resolve.
pub(super) struct DryRun<'a> {
    cycle: &'a Cycle<'a>,
    /// The nodes that the constraints allow if preemption resolves all that it can.
    pub(super) open: NodeSet,
    /// The anti-affinity and topology spread groups, each with the highest count that the pod's domain can have.
    max_counts: Vec<(GroupId, i64)>,
    /// The pod affinity groups.
    affinity: Vec<GroupId>,
}

#[derive(Clone, Copy)]
enum Limit {
    Resource(Resource),
    /// The number of pods with which this filter finds a conflict.
    Conflicts(Filter),
    /// The count of a topology group in the node's domain.
    Group(GroupId),
}

impl<'a> DryRun<'a> {
    /// `has_candidates` returns whether a topology group could count a candidate.
    pub(super) fn new(cycle: &'a Cycle<'a>, has_candidates: impl Fn(GroupId) -> bool) -> Self {
        let topology = &cycle.cluster.topology;
        let mut open = cycle.state.present().clone();
        cycle.narrow_except_groups(&mut open);

        let mut max_counts = Vec::new();
        let mut affinity = Vec::new();
        for &group in &cycle.level.groups {
            match topology.groups[group].kind {
                _ if !has_candidates(group) => cycle.narrow_by(group, &mut open),
                GroupKind::Affinity => {
                    cycle.narrow_by(group, &mut open);
                    affinity.push(group);
                }
                GroupKind::Spread { max_skew, .. } => {
                    open.intersect_with(&topology.domains_of(group).labeled);
                    // Victims only lower the minimum if their domain then has the fewest pods, which satisfies any
                    // maxSkew.
                    max_counts.push((group, cycle.max_domain_count(group, max_skew)));
                }
                GroupKind::AntiAffinity { .. } | GroupKind::InverseAntiAffinity => {
                    max_counts.push((group, 0));
                }
            }
        }

        Self {
            cycle,
            open,
            max_counts,
            affinity,
        }
    }

    /// Returns whether a node passes the filters that preemption cannot resolve. Call this last, because it includes
    /// the expensive search for devices.
    pub(super) fn passes_unresolvable(&self, node: NodeId, search: &mut DeviceSearch) -> bool {
        Filter::ALL
            .into_iter()
            .filter(|filter| filter.scope() == Scope::Node)
            .all(|filter| filter.accepts(self.cycle, node, search))
    }

    /// Removes all candidates, and then restores each one in turn if the pod is still within the limits. Returns the
    /// candidates that were not restored. Returns `None` if the node is not `open`, or if the pod exceeds a limit or
    /// loses a required affinity once all candidates are removed.
    ///
    /// A candidate that is already preempted is a victim again if the pod needs its capacity.
    pub(super) fn select_victims(
        &self,
        node: NodeId,
        candidates: &[Candidate],
    ) -> Option<Vec<Candidate>> {
        if !self.open.contains(node) {
            return None;
        }

        let mut limits = self.limits(node);
        for candidate in not_preempted(candidates) {
            for (limit, spare) in &mut limits {
                *spare = spare.saturating_add(self.usage(*limit, candidate));
            }
        }
        let exceeds_limit = limits.iter().any(|(_, spare)| *spare < 0);
        let keeps_affinity =
            |group: &GroupId| self.satisfies_affinity_without(*group, node, candidates);
        if exceeds_limit || !self.affinity.iter().all(keeps_affinity) {
            return None;
        }

        let mut victims = Vec::new();
        for candidate in candidates {
            let blocks_pod = limits
                .iter()
                .any(|(limit, spare)| self.usage(*limit, candidate) > *spare);
            if blocks_pod {
                victims.push(*candidate);
            } else {
                for (limit, spare) in &mut limits {
                    *spare -= self.usage(*limit, candidate);
                }
            }
        }
        Some(victims)
    }

    /// Returns each limit with the amount that the node has to spare. A negative amount rejects the pod.
    fn limits(&self, node: NodeId) -> Vec<(Limit, i64)> {
        let Cycle {
            cluster,
            state,
            shape,
            ..
        } = *self.cycle;
        let mut limits = Vec::with_capacity(shape.requests.len() + self.max_counts.len());

        for filter in Filter::ALL {
            match filter.scope() {
                Scope::Requests => {
                    for &(resource, amount) in &shape.requests {
                        let spare = state.free().get(node, resource).saturating_sub(amount);
                        limits.push((Limit::Resource(resource), spare));
                    }
                }
                Scope::Neighbors if shape.can_conflict() => {
                    let conflicts = state
                        .neighbors(node)
                        .filter(|other| self.conflicts(filter, *other))
                        .count();
                    limits.push((Limit::Conflicts(filter), -(conflicts as i64)));
                }
                // The limits for `Scope::Domain` are added below, from `max_counts`.
                Scope::Node | Scope::Neighbors | Scope::Domain => {}
            }
        }

        for &(group, max_count) in &self.max_counts {
            let value = cluster.topology.domains_of(group).node_values[node];
            if value.is_some() {
                let count = i64::from(state.counts(group).get(value));
                limits.push((Limit::Group(group), max_count - count));
            }
        }
        limits
    }

    /// Returns how much of a limit a candidate uses.
    fn usage(&self, limit: Limit, candidate: &Candidate) -> i64 {
        let state = self.cycle.state;
        match limit {
            Limit::Resource(resource) => state.request(candidate.pod, resource),
            Limit::Conflicts(filter) => i64::from(self.conflicts(filter, candidate.pod)),
            Limit::Group(group) => {
                i64::from(state.is_counted_in(candidate.pod, group, candidate.is_terminating))
            }
        }
    }

    fn conflicts(&self, filter: Filter, other: PodId) -> bool {
        let Cycle { cluster, shape, .. } = *self.cycle;
        filter
            .conflict(shape, cluster.shape(&cluster.pods[other]))
            .is_some()
    }

    /// Returns whether a pod affinity term holds after the candidates leave the node. kube-scheduler skips a node on
    /// which only candidates satisfy the term, even if they could be spared.
    fn satisfies_affinity_without(
        &self,
        group: GroupId,
        node: NodeId,
        candidates: &[Candidate],
    ) -> bool {
        let counts = self.cycle.state.counts(group);
        let value = self.cycle.cluster.topology.domains_of(group).node_values[node];
        let removed: i64 = not_preempted(candidates)
            .map(|candidate| self.usage(Limit::Group(group), candidate))
            .sum();
        if i64::from(counts.get(value)) > removed {
            return true;
        }

        // If no other pod matches, a pod that matches its own term can start in any domain.
        self.cycle.counts_itself(group) && counts.iter().all(|(other, _)| other == value)
    }
}

/// Returns the candidates whose capacity is not counted as free yet.
fn not_preempted(candidates: &[Candidate]) -> impl Iterator<Item = &Candidate> {
    candidates
        .iter()
        .filter(|candidate| !candidate.is_preempted)
}
