//! Builds a *picture* of a cluster: each node with its pods and their CPU and memory, which is used to draw a plan.

use belay_objects::Quantity;

use crate::ids::PodId;
use crate::model::{Cluster, Resource};

/// A node with its pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodePicture {
    pub name: String,
    pub pool: Option<String>,
    pub zone: Option<String>,
    pub instance_type: Option<String>,
    /// The CPU and memory available to pods. Excludes what a plan reserves for DaemonSet pods that do not run yet.
    pub allocatable: Amounts,
    /// The node's pods, sorted by CPU request and then by memory request, largest first.
    pub pods: Vec<PodPicture>,
}

/// A pod on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodPicture {
    /// `NAMESPACE/NAME`.
    pub name: String,
    /// The pod's resource requests.
    pub requests: Amounts,
    /// Whether the pod is deleted with its node instead of being rescheduled. This is true for DaemonSet pods, static
    /// pods, and terminating pods that do not belong to a StatefulSet.
    pub is_node_bound: bool,
}

/// An amount of CPU and of memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    /// In cores.
    pub cpu: Quantity,
    /// In bytes.
    pub memory: Quantity,
}

impl Cluster {
    /// Returns all nodes with their pods, sorted by node name. NodeClaims that have no Node yet are omitted.
    pub fn picture(&self) -> Vec<NodePicture> {
        let to_amounts = |milli_of: &dyn Fn(Resource) -> i64| Amounts {
            cpu: Quantity::from_milli(milli_of(Resource(0))),
            memory: Quantity::from_milli(milli_of(Resource(1))),
        };
        let to_text =
            |name: Option<crate::names::Name>| name.map(|name| self.text(name).to_owned());
        let nodes = self
            .nodes
            .iter_enumerated()
            .filter(|(_, node)| node.has_node_object);
        let mut nodes: Vec<NodePicture> = nodes
            .map(|(node_id, node)| {
                let pods = node.pods.iter().map(|pod| (*pod, &self.pods[*pod]));
                let pods: Vec<PodPicture> = pods
                    .map(|(pod_id, pod)| {
                        let requests = &self.shape(pod).requests;
                        let pod_request = |resource| {
                            requests
                                .iter()
                                .find(|(requested, _)| *requested == resource)
                                .map_or(0, |(_, amount)| *amount)
                        };
                        PodPicture {
                            name: self.pod_name(pod_id),
                            requests: to_amounts(&pod_request),
                            is_node_bound: !pod.is_movable,
                        }
                    })
                    .collect();
                let total_requested = |resource: Resource| -> i64 {
                    let find_request = |pod: &PodId| {
                        self.shape(&self.pods[*pod])
                            .requests
                            .iter()
                            .find(|(requested, _)| *requested == resource)
                    };
                    node.pods
                        .iter()
                        .filter_map(find_request)
                        .map(|(_, amount)| amount)
                        .sum()
                };
                let free = self.free_of(node_id);
                let allocatable_of = |resource: Resource| {
                    free.get(resource.0 as usize)
                        .map_or(0, |free| free + total_requested(resource))
                };
                NodePicture {
                    name: self.text(node.name).to_owned(),
                    pool: node
                        .pool
                        .map(|pool| self.text(self.pools[pool].name).to_owned()),
                    zone: to_text(node.zone),
                    instance_type: to_text(node.instance_type),
                    allocatable: to_amounts(&allocatable_of),
                    pods,
                }
            })
            .collect();
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        nodes
    }
}
