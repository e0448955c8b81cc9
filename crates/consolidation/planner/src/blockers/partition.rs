//! Splits nodes by the disruption reason with which they can be removed.

use std::cmp::Ordering;
use std::collections::HashMap;

use belay_messages::Reason;
use belay_plan::PlanOptions;
use belay_scheduler::ids::NodeId;
use belay_scheduler::model::Cluster;
use belay_scheduler::scheduler::Simulator;

use super::blocker::Blocker;
use super::candidates::{self, Candidates};
use crate::candidate::{Candidate, has_movable_pod};

/// Nodes, by how they can be removed. Unlike in [`Candidates`], empty nodes are candidates.
#[derive(Default)]
pub(crate) struct NodePartition {
    pub(crate) empty: Vec<Candidate>,
    pub(crate) in_use: Vec<Candidate>,
    pub(crate) excluded: Vec<(NodeId, Blocker)>,
}

impl NodePartition {
    /// Splits the nodes that the options select. An empty node is excluded if it would receive a pending pod, or a pod
    /// of a node that is being deleted.
    pub(crate) fn of(cluster: &Cluster, options: &PlanOptions) -> Self {
        let Candidates {
            eligible,
            excluded,
            mut blocked_empty,
        } = candidates::find(cluster, options);

        let has_empty_node = excluded
            .iter()
            .any(|(_, blocker)| blocker.reason == Reason::Empty);
        let awaited = if has_empty_node {
            Simulator::new(cluster).nodes_for_unplaced_pods()
        } else {
            HashMap::new()
        };

        let mut nodes = Self {
            in_use: eligible,
            ..Self::default()
        };
        for (id, blocker) in excluded {
            if blocker.reason != Reason::Empty {
                nodes.excluded.push((id, blocker));
            } else if let Some(blocker) = blocked_empty.remove(&id) {
                nodes.excluded.push((id, blocker));
            } else if has_movable_pod(cluster, &cluster.nodes[id]) {
                nodes.in_use.push(Candidate::new(cluster, id));
            } else if let Some(pod) = awaited.get(&id) {
                let message = format!(
                    "the node is empty, but pod {} is waiting for a node",
                    cluster.pod_name(*pod)
                );
                nodes
                    .excluded
                    .push((id, Blocker::new(Reason::Nominated, message)));
            } else {
                nodes.empty.push(Candidate::new(cluster, id));
            }
        }

        // If a minimum size keeps some empty nodes, the cheapest healthy ones remain.
        let priority = |candidate: &Candidate| {
            let is_not_ready = cluster.nodes[candidate.node].health.is_not_ready;
            (is_not_ready, candidate.price.unwrap_or_default())
        };
        nodes.empty.sort_by(|one, other| {
            priority(other)
                .partial_cmp(&priority(one))
                .unwrap_or(Ordering::Equal)
        });

        nodes
    }

    /// Treats all of these nodes as candidates.
    pub(crate) fn without_exclusions(
        cluster: &Cluster,
        nodes: impl Iterator<Item = NodeId>,
    ) -> Self {
        let (in_use, empty) = nodes
            .map(|node| Candidate::new(cluster, node))
            .partition(|candidate| has_movable_pod(cluster, &cluster.nodes[candidate.node]));
        Self {
            empty,
            in_use,
            excluded: Vec::new(),
        }
    }

    /// Selects the nodes that an autoscaler treats as empty.
    pub(super) fn of_empty_nodes(cluster: &Cluster, candidates: &Candidates) -> Self {
        let mut nodes = Self::default();
        for (id, exclusion) in &candidates.excluded {
            if exclusion.reason != Reason::Empty {
                continue;
            }
            match candidates.blocked_empty.get(id) {
                Some(blocker) => nodes.excluded.push((*id, blocker.clone())),
                None => nodes.empty.push(Candidate::new(cluster, *id)),
            }
        }
        nodes
    }

    /// Returns the empty candidates, and then those in use.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.empty.iter().chain(&self.in_use)
    }
}
