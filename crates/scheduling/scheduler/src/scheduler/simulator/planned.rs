//! Places the pods of removed nodes on the destinations that a plan chose, or otherwise on any existing node.

use std::collections::BTreeMap;

use super::{Simulator, movable_pods};
use crate::ids::{NodeId, PodId};
use crate::node_set::NodeSet;
use crate::scheduler::rules::Component;

/// The result of [`Simulator::place_as_planned`].
#[derive(Debug)]
pub struct Attempt {
    /// The placed pods, in an order in which each placement is valid.
    pub moves: Vec<(PodId, NodeId)>,
    /// The pods that fit on no node, largest first.
    pub stranded: Vec<PodId>,
    /// Why the first stranded pod fits on no node.
    pub explanation: Option<String>,
}

impl Simulator<'_> {
    /// Returns the nodes to which the pods of a candidate can move.
    pub fn destinations(&self) -> NodeSet {
        let mut nodes = self.state.present().clone();
        self.retain_destinations(&mut nodes);
        nodes
    }

    /// Simulates removing these nodes without launching a node, and then restores the previous state.
    ///
    /// Nodes accept pods regardless of `consolidateAfter`. Otherwise any pod event on a destination would invalidate a
    /// step whose replacements are already running.
    pub fn place_as_planned(
        &mut self,
        nodes: &[NodeId],
        planned: &BTreeMap<PodId, NodeId>,
    ) -> Attempt {
        let cluster = self.cluster;
        self.rules.component = Component::KubeScheduler;
        self.state.remove_nodes(nodes);
        let settling = std::mem::replace(&mut self.settling, cluster.selection.none());

        for pod in self.unplaced_pods.clone() {
            self.state.release_claims(pod);
            // Ignore a failure: a pod that fits nowhere takes no capacity from the pods of the removed nodes.
            let _ = self.place(pod);
        }
        let unplaced_count = self.state.placed().len();

        let mut pods = Vec::new();
        for node in nodes {
            for pod in movable_pods(cluster, *node) {
                self.state.evict(pod, *node);
                pods.push(pod);
            }
        }
        pods.sort_unstable();

        // The planned destinations are tried first, so that no other pod of the removed nodes takes their capacity.
        self.place_in_any_order(&mut pods, |this, pod| {
            this.place_on_planned_node(pod, planned)
        });
        self.place_in_any_order(&mut pods, |this, pod| {
            this.place_on_planned_node(pod, planned) || this.place(pod).is_ok()
        });

        let moves = self.state.placed_on_nodes().skip(unplaced_count).collect();
        let explanation = pods.first().map(|pod| self.explain_pod(*pod).message);
        self.state.undo();
        self.settling = settling;

        Attempt {
            moves,
            stranded: pods,
            explanation,
        }
    }

    /// Places a pod on its planned destination, if it has one that is initialized and accepts the pod.
    fn place_on_planned_node(&mut self, pod: PodId, planned: &BTreeMap<PodId, NodeId>) -> bool {
        let Some(&node) = planned.get(&pod) else {
            return false;
        };
        self.cluster.nodes[node].is_initialized
            && self.state.unresolved_dependency(pod, self.rules).is_none()
            && self.place_on(pod, node)
    }

    /// Removes the `items` for which `place` succeeds, and retries the others until none does. A placement can satisfy
    /// the affinity or the topology spread constraint of a pod that failed before.
    pub(in crate::scheduler) fn place_in_any_order<T: Copy>(
        &mut self,
        items: &mut Vec<T>,
        place: impl Fn(&mut Self, T) -> bool,
    ) {
        loop {
            let before = items.len();
            items.retain(|item| !place(self, *item));
            if items.len() == before {
                return;
            }
        }
    }

    /// Places a pod on a node if kube-scheduler and the planning rules allow it. Returns whether they do.
    pub(in crate::scheduler) fn place_on(&mut self, pod: PodId, node: NodeId) -> bool {
        let levels = self.state.levels();
        let Ok(Some(_)) = self.find_node(pod, levels.required(pod), Some(node)) else {
            return false;
        };
        self.state.bind(pod, node);
        true
    }
}
