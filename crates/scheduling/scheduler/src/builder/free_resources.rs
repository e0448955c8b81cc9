//! Computes the free resources of each node.

use std::collections::HashSet;

use super::Purpose;
use crate::ids::NodeId;
use crate::model::Cluster;
use crate::model::claims::Unallocated;
use crate::model::daemons::Daemon;
use crate::model::shape::Shape;
use crate::node_set::NodeSet;

impl Cluster {
    /// Computes each node's free resources.
    ///
    /// A plan also reserves resources for missing DaemonSet pods, and places nothing on overcommitted nodes. `fit` places
    /// the missing pods itself, and like kube-scheduler checks only the resources that a pod requests.
    pub(super) fn compute_free_resources(&mut self, purpose: Purpose) {
        if purpose == Purpose::Fit {
            self.free = self.free_after_daemons(&[]);
            self.volumes.overfull = self.selection.none();
            return;
        }

        let daemons = self.daemons.clone();
        let expected: Vec<(NodeSet, &Daemon)> = daemons
            .iter()
            .filter(|daemon| !daemon.is_inferred)
            .map(|daemon| {
                let nodes = daemon.nodes(&self.names, &self.shapes, &self.selection);
                (nodes, &**daemon)
            })
            .collect();

        self.free = self.free_after_daemons(&expected);
        self.overcommitted = NodeSet::from_fn(self.nodes.len(), |node| {
            self.free_of(node).iter().any(|free| *free < 0)
        });
        for (nodes, daemon) in &expected {
            self.reserve_daemon_devices(nodes, daemon);
        }
    }

    /// Returns the free resources of all nodes as a flat array.
    ///
    /// As in Karpenter, the DaemonSet reservation is the total request of the expected DaemonSets minus that of the
    /// DaemonSet pods already on the node (`existingnode.go`, `NewExistingNode`).
    fn free_after_daemons(&self, expected: &[(NodeSet, &Daemon)]) -> Vec<i64> {
        let mut free = Vec::with_capacity(self.nodes.len() * self.resources.len());
        for ((node_id, node), allocatable) in self.nodes.iter_enumerated().zip(&self.allocatables) {
            let mut daemon_reservation = vec![0; allocatable.len()];
            for (_, daemon) in expected.iter().filter(|(nodes, _)| nodes.contains(node_id)) {
                add_requests(
                    &mut daemon_reservation,
                    &self.shapes[daemon.shape as usize],
                    1,
                );
            }

            let mut remaining = allocatable.to_vec();
            for pod in node.pods.iter().map(|pod| &self.pods[*pod]) {
                add_requests(&mut remaining, self.shape(pod), -1);
                if pod.is_daemon() {
                    add_requests(&mut daemon_reservation, self.shape(pod), -1);
                }
            }

            for (left, reserved) in remaining.into_iter().zip(daemon_reservation) {
                free.push(left.saturating_sub(reserved.max(0)));
            }
        }
        free
    }

    /// Reserves devices for a DaemonSet's pods on those of `nodes` that do not run one yet.
    fn reserve_daemon_devices(&mut self, nodes: &NodeSet, daemon: &Daemon) {
        let Some(claims) = daemon.claims else { return };
        let nodes_with_pod: HashSet<NodeId> = self
            .pods
            .iter()
            .filter(|pod| daemon.owns(pod))
            .filter_map(|pod| pod.node)
            .collect();

        let devices = &mut self.devices;
        let mut unallocated = Unallocated::default();
        for node in nodes.iter().filter(|node| !nodes_with_pod.contains(node)) {
            unallocated.collect(
                &devices.pod_claims[claims as usize],
                &devices.claims,
                &self.allocatables[node],
            );
            let allocations = devices.inventory.allocate(
                &devices.catalog,
                &devices.usage,
                node.raw(),
                &unallocated.specs,
            );
            for allocation in allocations.iter().flatten() {
                devices.usage.take(&devices.inventory, allocation);
            }
        }
    }
}

/// Adds `times` a shape's requests to `amounts`, which has one entry for each resource.
fn add_requests(amounts: &mut [i64], shape: &Shape, times: i64) {
    for (resource, amount) in &shape.requests {
        let sum = &mut amounts[resource.0 as usize];
        *sum = sum.saturating_add(amount * times);
    }
}
