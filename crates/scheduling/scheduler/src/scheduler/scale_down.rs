//! Removes nodes one at a time, as in Cluster Autoscaler's simulation (`simulator/cluster.go`, `SimulateNodeRemoval`).
//! It never launches a node, and can move a pod again if the pod's new node is removed too.

use std::collections::HashMap;

use super::rules::Rules;
use super::simulator::Simulator;
use crate::ids::{NodeId, PodId};
use crate::model::Cluster;

/// How many failures are explained. An explanation evaluates every filter on every node.
const MAX_EXPLANATIONS: usize = 100;

/// A pod that fits on no other node.
pub struct Stranded {
    pub pod: PodId,
    pub explanation: Option<String>,
}

pub struct ScaleDown<'a> {
    simulator: Simulator<'a>,
    /// The pods that earlier removals moved to each node.
    received: HashMap<NodeId, Vec<PodId>>,
    failure_count: usize,
}

impl<'a> ScaleDown<'a> {
    /// Starts a simulation in which the `expendable` pods use no resources, and pending pods are already placed.
    pub fn new(cluster: &'a Cluster, expendable: impl Iterator<Item = PodId>) -> Self {
        // Cluster Autoscaler can read the volumes that the input lacks, so their absence does not keep a node.
        let mut simulator = Simulator::with_rules(cluster, Rules::for_prediction(cluster));
        for (id, node) in cluster.nodes.iter_enumerated() {
            simulator.ignore_settling(id);
            if !node.is_ready || !node.is_initialized {
                simulator.state.set_present(id, false);
            }
        }
        for pod in expendable {
            simulator.ignore_pod(pod);
        }

        // A pod that fits nowhere causes a scale-up instead.
        simulator.place_unplaced_pods();

        let mut scale_down = Self {
            simulator,
            received: HashMap::new(),
            failure_count: 0,
        };
        scale_down.commit();
        scale_down
    }

    /// Removes a node for all later simulations, if `pods` and the pods that it received fit on other nodes.
    pub fn remove(&mut self, node: NodeId, pods: &[PodId]) -> Result<(), Stranded> {
        let Err(pod) = self.place(node, pods) else {
            self.commit();
            return Ok(());
        };

        self.failure_count += 1;
        let explanation = (self.failure_count <= MAX_EXPLANATIONS)
            .then(|| self.simulator.explain_pod(pod).message);
        self.simulator.state.undo();
        Err(Stranded { pod, explanation })
    }

    /// Returns whether [`Self::remove`] would succeed.
    pub fn can_remove(&mut self, node: NodeId, pods: &[PodId]) -> bool {
        let fits = self.place(node, pods).is_ok();
        self.simulator.state.undo();
        fits
    }

    /// Removes a node and places its pods. The error is the first pod that fits nowhere. The caller must commit or undo
    /// the changes.
    fn place(&mut self, node: NodeId, pods: &[PodId]) -> Result<(), PodId> {
        let simulator = &mut self.simulator;
        let mut pods = pods.to_vec();
        if let Some(received) = self.received.get(&node) {
            pods.extend_from_slice(received);
        }
        pods.sort_unstable();

        if simulator.state.present().contains(node) {
            simulator.state.remove_nodes(&[node]);
        }
        for pod in &pods {
            simulator.state.evict(*pod, node);
        }

        simulator.place_all(pods).map_err(|failure| failure.pod)
    }

    fn commit(&mut self) {
        for (pod, node) in self.simulator.state.placed_on_nodes() {
            self.received.entry(node).or_default().push(pod);
        }
        self.simulator.state.checkpoint();
    }
}
