//! Which nodes cannot go together whatever is tried: their pods need more than all others have left.
//!
//! As if pods were a liquid, so that no simulation is needed. What passes may still find no place.

use super::Candidate;
use crate::cluster::Cluster;
use crate::ids::NodeId;

/// Amounts of each resource: bytes are kept in thousandths, and those of many nodes together are more than 64 bits hold.
#[derive(Debug)]
pub(crate) struct Room {
    /// What all nodes have left, and a new one would have.
    left: Vec<i128>,
    /// What is lost when a candidate goes: what it has left, and what its pods take elsewhere.
    lost: Vec<Box<[i128]>>,
}

impl Room {
    pub(crate) fn new(cluster: &Cluster, candidates: &[Candidate]) -> Self {
        let width = cluster.resources.len();
        // A new node may have so much of one resource and another one so much of another: more than there is, never less.
        let most = |resource: usize| cluster.offers.types.iter().map(|one| one.allocatable[resource]).max();
        let mut left: Vec<i128> = (0..width).map(|resource| i128::from(most(resource).unwrap_or_default())).collect();
        let free = |node: NodeId| cluster.free_of(node).iter().map(|amount| i128::from((*amount).max(0)));
        for node in cluster.nodes.ids() {
            left.iter_mut().zip(free(node)).for_each(|(left, free)| *left += free);
        }
        let lost = |candidate: &Candidate| {
            let mut lost: Box<[i128]> = free(candidate.node).collect();
            for pod in &cluster.nodes[candidate.node].pods {
                let pod = &cluster.pods[*pod];
                if pod.is_movable {
                    let requests = &cluster.shape(pod).requests;
                    requests.iter().for_each(|(resource, amount)| lost[resource.0 as usize] += i128::from(*amount));
                }
            }
            lost
        };
        Self { left, lost: candidates.iter().map(lost).collect() }
    }

    /// What is left when these go.
    pub(crate) fn beside(&self, set: &[usize]) -> RemainingRoom<'_> {
        let mut beside = RemainingRoom { room: self, left: self.left.clone() };
        for candidate in set {
            beside.lose(*candidate);
        }
        beside
    }
}

/// Room, less that of some candidates.
#[derive(Clone, Debug)]
pub(crate) struct RemainingRoom<'a> {
    room: &'a Room,
    left: Vec<i128>,
}

impl RemainingRoom<'_> {
    /// One more may go.
    pub(crate) fn allows(&self, candidate: usize) -> bool {
        self.left.iter().zip(&self.room.lost[candidate]).all(|(left, lost)| left >= lost)
    }

    /// One more goes, if it may.
    pub(crate) fn take(&mut self, candidate: usize) -> bool {
        let is_allowed = self.allows(candidate);
        if is_allowed {
            self.lose(candidate);
        }
        is_allowed
    }

    fn lose(&mut self, candidate: usize) {
        self.left.iter_mut().zip(&self.room.lost[candidate]).for_each(|(left, lost)| *left -= lost);
    }
}
