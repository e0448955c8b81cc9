//! Builds a *picture* of a cluster: each node with its pods and their CPU and memory, which is used to draw a plan.

use belay_objects::Quantity;

use crate::ids::{NodeId, PodId};
use crate::model::{Cluster, Resource};
use crate::names::Name;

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

impl Amounts {
    /// Creates the amounts from a function that returns thousandths of a resource's unit.
    fn from_fn(milli_of: impl Fn(Resource) -> i64) -> Self {
        let [cpu, memory] = Resource::CPU_AND_MEMORY;
        Self {
            cpu: Quantity::from_milli(milli_of(cpu)),
            memory: Quantity::from_milli(milli_of(memory)),
        }
    }
}

impl Cluster {
    /// Returns all nodes with their pods, sorted by node name. NodeClaims that have no Node yet are omitted.
    pub fn picture(&self) -> Vec<NodePicture> {
        let mut nodes: Vec<NodePicture> = self
            .nodes
            .iter_enumerated()
            .filter(|(_, node)| node.has_node_object)
            .map(|(node_id, _)| node_picture(self, node_id))
            .collect();
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        nodes
    }
}

fn node_picture(cluster: &Cluster, node_id: NodeId) -> NodePicture {
    let node = &cluster.nodes[node_id];
    let text = |name: Name| cluster.text(name).to_owned();
    NodePicture {
        name: text(node.name),
        pool: node.pool.map(|pool| cluster.pool_name(pool).to_owned()),
        zone: node.zone.map(text),
        instance_type: node.instance_type.map(text),
        allocatable: Amounts::from_fn(|resource| available_to_pods(cluster, node_id, resource)),
        pods: node
            .pods
            .iter()
            .map(|pod| pod_picture(cluster, *pod))
            .collect(),
    }
}

fn pod_picture(cluster: &Cluster, pod: PodId) -> PodPicture {
    PodPicture {
        name: cluster.pod_name(pod),
        requests: Amounts::from_fn(|resource| request(cluster, pod, resource)),
        is_node_bound: !cluster.pods[pod].is_movable,
    }
}

/// Returns the sum of a node's free amount and the requests of its pods.
fn available_to_pods(cluster: &Cluster, node: NodeId, resource: Resource) -> i64 {
    let Some(free) = cluster.free_of(node).get(resource.0 as usize) else {
        return 0;
    };
    let pods = cluster.nodes[node].pods.iter();
    let requested: i64 = pods.map(|pod| request(cluster, *pod, resource)).sum();
    free + requested
}

fn request(cluster: &Cluster, pod: PodId, resource: Resource) -> i64 {
    let requests = &cluster.shape(&cluster.pods[pod]).requests;
    requests
        .iter()
        .find(|(requested, _)| *requested == resource)
        .map_or(0, |(_, amount)| *amount)
}
