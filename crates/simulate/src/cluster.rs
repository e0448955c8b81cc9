//! A cluster in numbers: everything that is asked again and again while sets of nodes are simulated.
//!
//! It is made once, by a `Builder`, from objects that come one after the other, and does not change afterwards. Names are
//! numbers, resources stand in one flat array, pods of one workload are of one [`Shape`](shape::Shape).

pub(crate) mod claims;
pub(crate) mod daemons;
pub(crate) mod expression;
pub(crate) mod machine;
mod node;
pub(crate) mod offers;
mod options;
pub(crate) mod overhead;
pub(crate) mod pod;
mod pool;
pub(crate) mod provider_labels;
pub(crate) mod requirement;
mod selection;
pub(crate) mod shape;
mod taint;
pub(crate) mod topology;
mod volumes;

use std::collections::BTreeSet;
use std::sync::Arc;

use jiff::Timestamp;

pub(crate) use node::{NOMINATED_FOR, Node, UNSCHEDULABLE};
pub use options::{Options, Preferences};
pub(crate) use pod::{FitTarget, Pod};
pub(crate) use pool::{Policy, Pool, PoolKind};
pub(crate) use selection::Selection;
pub(crate) use taint::Taint;
pub(crate) use volumes::{PodVolumes, Volumes};

use crate::ids::{Id, IdVec, NodeId, PodId, PoolId};
use crate::karpenter_metrics::KarpenterFailures;
use crate::names::{Name, Names};
use crate::node_set::NodeSet;
use crate::objects::Kind;
use offers::Offers;
use shape::Shape;
use topology::Topology;

/// The number of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Resource(pub(crate) u16);

impl Resource {
    /// How many pods a node can have: each takes one.
    pub(crate) const PODS: Self = Self(2);
}

/// The resources that every cluster has, by whose numbers pods are sorted.
pub(crate) const WELL_KNOWN_RESOURCES: [&str; 4] = ["cpu", "memory", "pods", "ephemeral-storage"];

/// A cluster in numbers.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) now: Timestamp,
    pub(crate) options: Options,
    pub(crate) names: Names,
    /// By their numbers.
    pub(crate) resources: Vec<Name>,
    /// In the order in which pods are tried on them: those that have started first, then by name.
    pub(crate) nodes: IdVec<NodeId, Node>,
    /// What each node has left of each resource.
    pub(crate) free: Vec<i64>,
    /// What each node has.
    pub(crate) capacities: IdVec<NodeId, Box<[i64]>>,
    /// What pods can have of it.
    pub(crate) allocatables: IdVec<NodeId, Box<[i64]>>,
    /// In the order in which they are placed: the largest first.
    pub(crate) pods: IdVec<PodId, Pod>,
    pub(crate) shapes: Vec<Arc<Shape>>,
    pub(crate) selection: Selection,
    /// By name.
    pub(crate) pools: IdVec<PoolId, Pool>,
    pub(crate) topology: Topology,
    pub(crate) volumes: Volumes,
    pub(crate) devices: claims::Devices,
    /// The next pod of each DaemonSet, in the order in which kube-scheduler takes them.
    pub(crate) daemons: Vec<Arc<daemons::Daemon>>,
    pub(crate) offers: Offers,
    /// Nodes that have no room for anything, whatever is asked for: something is overcommitted there.
    pub(crate) overcommitted: NodeSet,
    pub(crate) cordoned: NodeSet,
    /// The label by which a node is told from all others.
    pub(crate) host: Option<Name>,
    /// Instance types of which it is only estimated what pods can have.
    pub(crate) estimated_types: BTreeSet<String>,
    pub(crate) karpenter_failures: KarpenterFailures,
    /// How many pods are left out, since their nodes are not there.
    pub(crate) pods_of_unknown_nodes: usize,
    /// Kinds that were read.
    pub(crate) seen: BTreeSet<Kind>,
    /// Kinds that admission would read for the pods that do not exist yet.
    pub(crate) admitted_by: BTreeSet<Kind>,
}

impl Cluster {
    /// Karpenter's `RescheduleDisruptionCost` (`pkg/utils/disruption/disruption.go`); at 1 it takes the node for empty.
    pub(crate) fn disruption_cost(&self, node: &Node) -> f64 {
        let pods = node.pods.iter().map(|pod| &self.pods[*pod]);
        1.0 + pods.filter(|pod| pod.is_movable).map(|pod| pod.cost.max(0.0)).sum::<f64>()
    }

    /// What a node has left.
    pub(crate) fn free_of(&self, node: NodeId) -> &[i64] {
        let width = self.resources.len();
        &self.free[node.index() * width..][..width]
    }

    /// What a node has.
    pub(crate) fn capacity_of(&self, node: NodeId) -> &[i64] {
        &self.capacities[node]
    }

    pub(crate) fn shape(&self, pod: &Pod) -> &Shape {
        &self.shapes[pod.shape as usize]
    }

    pub(crate) fn text(&self, name: Name) -> &str {
        self.names.text(name)
    }

    /// `NAMESPACE/NAME`.
    pub(crate) fn pod_name(&self, pod: PodId) -> String {
        let pod = &self.pods[pod];
        format!("{}/{}", self.text(pod.namespace), self.text(pod.name))
    }

    /// Of these taints one that a pod does not tolerate, a rule before a wish.
    pub(crate) fn untolerated(&self, taints: &[Taint], pod: PodId) -> Option<String> {
        let tolerations = &self.shape(&self.pods[pod]).tolerations;
        let untolerated = taints.iter().filter(|taint| !taint.is_tolerated(&self.names, tolerations));
        untolerated.min_by_key(|taint| taint.is_preference(&self.names)).map(|taint| taint.text(&self.names))
    }

    /// The names of all NodePools and node groups.
    pub fn pool_names(&self) -> Vec<&str> {
        self.pools.iter().map(|pool| self.text(pool.name)).collect()
    }

    pub(crate) fn pool_name(&self, pool: PoolId) -> &str {
        self.text(self.pools[pool].name)
    }

    pub(crate) fn node_name(&self, node: NodeId) -> &str {
        self.text(self.nodes[node].name)
    }
}
