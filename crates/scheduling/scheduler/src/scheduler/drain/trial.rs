//! Predicts where several replacements would go together, and leaves the cluster unchanged.

use super::Placer;
use super::occupancy::Origin;
use crate::ids::{NodeId, PodId};
use crate::node_set::NodeSet;

/// A change that a trial has made.
enum Change {
    Terminated(PodId),
    Bound {
        pod: PodId,
        node: NodeId,
        /// The node of the pod's previous replacement.
        moved_to: Option<NodeId>,
    },
}

impl Placer<'_> {
    /// Returns the uncordoned node of each pod's replacement if all are placed in this order.
    pub(crate) fn try_together(&mut self, pods: &[PodId]) -> Vec<Option<NodeId>> {
        self.try_among(pods, |_, _, _, _| {})
    }

    /// Like [`Self::try_together`], but `narrow` can exclude nodes for each pod. `narrow` also receives the nodes that
    /// were chosen for the earlier pods.
    pub(super) fn try_among(
        &mut self,
        pods: &[PodId],
        mut narrow: impl FnMut(&Self, PodId, &[Option<NodeId>], &mut NodeSet),
    ) -> Vec<Option<NodeId>> {
        let mut changes = Vec::new();
        for &pod in pods {
            if self.set_terminating(pod, true) {
                changes.push(Change::Terminated(pod));
            }
        }

        let levels = self.scheduler.state.levels();
        let mut nodes = Vec::new();
        for &pod in pods {
            let required = levels.required(pod);
            let mut open = self.feasible_uncordoned(pod, required, &required.groups);
            narrow(self, pod, &nodes, &mut open);

            let node = self.choose_node(pod, &open);
            if let Some(node) = node {
                let moved_to = self.moved.get(&pod).copied();
                changes.push(Change::Bound {
                    pod,
                    node,
                    moved_to,
                });
                self.bind(pod, node, Origin::Choice);
            }
            nodes.push(node);
        }

        for change in changes.iter().rev() {
            self.undo(change);
        }
        nodes
    }

    /// Undoes the latest change.
    fn undo(&mut self, change: &Change) {
        match *change {
            Change::Terminated(pod) => {
                self.set_terminating(pod, false);
            }
            Change::Bound {
                pod,
                node,
                moved_to,
            } => {
                // Remove only the replacement. The original pod can be on the same node, and must remain.
                self.remove_last(node);
                match moved_to {
                    Some(previous) => self.moved.insert(pod, previous),
                    None => self.moved.remove(&pod),
                };
            }
        }
    }
}
