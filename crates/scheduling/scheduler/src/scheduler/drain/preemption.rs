//! Finds the pods that kube-scheduler would preempt for a replacement that fits on no node.

use super::Placer;
use super::occupancy::{Occupant, Origin};
use crate::ids::{NodeId, PodId};
use crate::model::Cluster;
use crate::node_set::NodeSet;
use crate::scheduler::preempt::{Candidate, CandidateIndex, Preemption};

/// The number of priorities for which the candidates are cached. Each index can hold every pod.
const MAX_INDEXES: usize = 8;

/// The indexes of possible victims for the priorities of recent preemptors. Several are cached, because pods of
/// different priorities alternate, and building an index reads all pods.
#[derive(Debug, Default)]
pub(super) struct IndexCache {
    /// Each index, with the nodes that have changed since it read them. The least recently used index is first.
    indexes: Vec<(CandidateIndex, NodeSet)>,
}

impl IndexCache {
    pub(super) fn invalidate(&mut self, node: NodeId) {
        for (_, stale) in &mut self.indexes {
            stale.insert(node);
        }
    }

    /// Takes the index for a priority out of the cache, or creates an empty one. Also returns the nodes that the index
    /// must read to be up to date.
    fn take(&mut self, cluster: &Cluster, max_priority: i32) -> (CandidateIndex, NodeSet) {
        let position = self
            .indexes
            .iter()
            .position(|(index, _)| index.max_priority == max_priority);
        if let Some(position) = position {
            return self.indexes.remove(position);
        }

        if self.indexes.len() == MAX_INDEXES {
            self.indexes.remove(0);
        }
        (
            CandidateIndex::new(cluster, max_priority),
            cluster.selection.all(),
        )
    }

    /// Stores an index that is up to date.
    fn put(&mut self, cluster: &Cluster, index: CandidateIndex) {
        self.indexes.push((index, cluster.selection.none()));
    }
}

impl Placer<'_> {
    /// Returns the node and the victims for a pod that fits on no existing node. Preempts nothing.
    ///
    /// Replacements and terminating pods can be victims. Pods on launched nodes cannot. PodDisruptionBudgets affect the
    /// choice with the status that they have in the input.
    pub(crate) fn preemption(&mut self, pod: PodId) -> Option<Preemption> {
        let cluster = self.cluster;
        let info = &cluster.pods[pod];
        let can_preempt = info.may_preempt && info.priority > self.lowest_priority;
        if !can_preempt || self.scheduler.blocker(pod).is_some() {
            return None;
        }

        let levels = self.scheduler.state.levels();
        let required = levels.required(pod);
        // A device selector that fails aborts the scheduling cycle, so kube-scheduler does not try preemption.
        if info.devices.is_some() {
            let open = self.feasible(pod, required, &required.groups);
            if self.scheduler.cycle(pod, required).selector_fails_on(&open) {
                return None;
            }
        }

        let tolerates_cordon = self.initial.tolerates_cordon(cluster, pod);
        let cordoned = self.cordoned.clone();
        let is_allowed = |node| tolerates_cordon || !cordoned.contains(node);
        let groups = self.groups_that_honor_cordons(pod);

        let index = self.take_index(info.priority - 1);
        let found = self.excluding_cordoned(&groups, |scheduler| {
            scheduler
                .cycle(pod, required)
                .cheapest_preemption(&index, is_allowed)
        });
        self.preemption_indexes.put(cluster, index);

        let (node, victims) = found?;
        Some(Preemption {
            node,
            victims: victims.iter().map(|victim| victim.pod).collect(),
        })
    }

    /// Takes the cached index, and brings it up to date.
    fn take_index(&mut self, max_priority: i32) -> CandidateIndex {
        let cluster = self.cluster;
        let (mut index, stale) = self.preemption_indexes.take(cluster, max_priority);
        for node in stale.iter() {
            let candidates = self.occupants[node]
                .iter()
                .map(|occupant| candidate(cluster, occupant));
            index.refresh(cluster, node, candidates);
        }
        index
    }
}

fn candidate(cluster: &Cluster, occupant: &Occupant) -> Candidate {
    let mut candidate = Candidate::new(cluster, occupant.pod);
    candidate.is_terminating = occupant.is_terminating;
    if occupant.origin != Origin::Input {
        candidate.started = cluster.now;
    }
    candidate
}
