//! Preempts pods of lower priority for a pending pod.
//!
//! Pods that this run placed are never candidates, because pods are placed in descending order of priority.

use std::collections::BTreeSet;

use super::Scheduler;
use crate::ids::{NodeId, PodId};
use crate::model::Cluster;
use crate::scheduler::preempt::{Candidate, Index, Preemption, ranked};
use crate::scheduler::state::State;

/// The pods that pending pods can preempt.
#[derive(Debug)]
pub(super) struct Preemptible {
    /// The priorities of the bound pods.
    priorities: BTreeSet<i32>,
    /// The candidates for the most recent pod, which the following pods usually share.
    index: Option<Index>,
}

impl Preemptible {
    pub(super) fn new(cluster: &Cluster) -> Self {
        let priorities = cluster
            .pods
            .iter()
            .filter(|pod| pod.node.is_some())
            .map(|pod| pod.priority)
            .collect();
        Self {
            priorities,
            index: None,
        }
    }
}

impl Scheduler<'_> {
    /// Places a pod that [`Self::place_on_node`] just failed to place, by preempting pods of lower priority.
    pub(crate) fn preempt(&mut self, pod: PodId) -> Option<Preemption> {
        let state = &self.state;
        let info = &state.cluster.pods[pod];
        // A device selector that fails to evaluate ends the scheduling attempt before preemption.
        if !info.may_preempt || self.selector_failed {
            return None;
        }
        let max_priority = *self
            .preemptible
            .priorities
            .range(..info.priority)
            .next_back()?;
        let levels = state.levels();
        let (node, victims) = match info.only_on {
            Some(node) => {
                let candidates = ranked(state.cluster, bound_candidates(state, node), max_priority);
                let victims = self
                    .cycle(pod, levels.required(pod))
                    .victims_on(node, &candidates)?;
                (!victims.is_empty()).then_some((node, victims))?
            }
            None => {
                let cached = self
                    .preemptible
                    .index
                    .take()
                    .filter(|index| index.max_priority == max_priority);
                let index = cached.unwrap_or_else(|| new_index(state, max_priority));
                let found = self
                    .cycle(pod, levels.required(pod))
                    .cheapest_preemption(&index, |_| true);
                self.preemptible.index = Some(index);
                found?
            }
        };
        Some(self.replace(&victims, pod, node))
    }

    /// Removes the victims from a node and binds the pod to it. Several nominated pods can wait for the same victim.
    pub(super) fn replace(
        &mut self,
        victims: &[Candidate],
        pod: PodId,
        node: NodeId,
    ) -> Preemption {
        let victims: Vec<PodId> = victims.iter().map(|victim| victim.pod).collect();
        for victim in &victims {
            self.state.preempt(*victim, node);
        }
        self.state.bind(pod, node);
        if let Some(index) = &mut self.preemptible.index {
            index.refresh(
                self.state.cluster,
                node,
                bound_candidates(&self.state, node),
            );
        }
        Preemption { node, victims }
    }
}

fn new_index(state: &State<'_>, max_priority: i32) -> Index {
    let mut index = Index::new(state.cluster, max_priority);
    for node in state.cluster.nodes.ids() {
        index.refresh(state.cluster, node, bound_candidates(state, node));
    }
    index
}

fn bound_candidates(state: &State<'_>, node: NodeId) -> impl Iterator<Item = Candidate> {
    state
        .bound_pods(node)
        .map(|pod| Candidate::new(state.cluster, pod))
}
