//! Rules out sets of nodes whose pods request more than the total free capacity of all other nodes.
//!
//! The check only compares sums, so it needs no simulation. A set that passes can still fail to schedule.

use belay_simulate::ids::NodeId;
use belay_simulate::model::Cluster;

use super::candidate::Candidate;

/// Totals of each resource. They are `i128` because bytes are stored in thousandths, and cluster-wide sums overflow
/// 64 bits.
#[derive(Debug)]
pub(crate) struct SpareCapacity {
    /// The free capacity of all nodes, plus that of one new node.
    total_free: Vec<i128>,
    /// The capacity lost by removing each candidate: its free capacity, plus the requests of its pods that move.
    lost: Vec<Box<[i128]>>,
}

impl SpareCapacity {
    pub(crate) fn new(cluster: &Cluster, candidates: &[Candidate]) -> Self {
        let width = cluster.resources.len();
        // Each resource's maximum can come from a different instance type. This can overestimate, but never underestimates.
        let largest_allocatable = |resource: usize| {
            cluster
                .offers
                .types
                .iter()
                .map(|one| one.allocatable[resource])
                .max()
        };
        let mut total_free: Vec<i128> = (0..width)
            .map(|resource| i128::from(largest_allocatable(resource).unwrap_or_default()))
            .collect();
        let free = |node: NodeId| {
            cluster
                .free_of(node)
                .iter()
                .map(|amount| i128::from((*amount).max(0)))
        };
        for node in cluster.nodes.ids() {
            total_free
                .iter_mut()
                .zip(free(node))
                .for_each(|(left, free)| *left += free);
        }
        let lost = |candidate: &Candidate| {
            let mut lost: Box<[i128]> = free(candidate.node).collect();
            for pod in &cluster.nodes[candidate.node].pods {
                let pod = &cluster.pods[*pod];
                if pod.is_movable {
                    let requests = &cluster.shape(pod).requests;
                    requests.iter().for_each(|(resource, amount)| {
                        lost[resource.0 as usize] += i128::from(*amount);
                    });
                }
            }
            lost
        };
        Self {
            total_free,
            lost: candidates.iter().map(lost).collect(),
        }
    }

    /// Returns the capacity that remains after removing these candidates.
    pub(crate) fn after_removing(&self, set: &[usize]) -> RemainingCapacity<'_> {
        let mut remaining = RemainingCapacity {
            spare: self,
            free: self.total_free.clone(),
        };
        for candidate in set {
            remaining.subtract(*candidate);
        }
        remaining
    }
}

/// The spare capacity after removing some candidates.
#[derive(Clone, Debug)]
pub(crate) struct RemainingCapacity<'a> {
    spare: &'a SpareCapacity,
    free: Vec<i128>,
}

impl RemainingCapacity<'_> {
    /// Returns whether there is enough capacity to remove this candidate too.
    pub(crate) fn allows(&self, candidate: usize) -> bool {
        self.free
            .iter()
            .zip(&self.spare.lost[candidate])
            .all(|(left, lost)| left >= lost)
    }

    /// Subtracts the candidate. Returns false and changes nothing if there is not enough capacity.
    pub(crate) fn take(&mut self, candidate: usize) -> bool {
        let is_allowed = self.allows(candidate);
        if is_allowed {
            self.subtract(candidate);
        }
        is_allowed
    }

    fn subtract(&mut self, candidate: usize) {
        self.free
            .iter_mut()
            .zip(&self.spare.lost[candidate])
            .for_each(|(left, lost)| *left -= lost);
    }
}
