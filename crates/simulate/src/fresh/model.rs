//! The live node whose likeness a pool's next node is, and what of it a fresh one has not.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use belay_core::labels::HOSTNAME;
use belay_core::taints::REMOVING;

use crate::cluster::daemons::{Daemon, PodSource};
use crate::cluster::expression::Labels;
use crate::cluster::{Node, Pod, Taint, machine};
use crate::ids::{IdVec, NodeId, PodId, PoolId};
use crate::names::{Name, Names};

/// Taints that tell of a node's state, or that it has while it starts (Cluster Autoscaler, `utils/taints/taints.go`).
const EPHEMERAL_TAINTS: [&str; 3] =
    ["DeletionCandidateOfClusterAutoscaler", "cloud.google.com/impending-node-termination", "NodeWithImpairedVolumes"];

/// Others of that kind, by what their keys begin with: those of Kubernetes' own controllers, those by which operators tell
/// Cluster Autoscaler so, Karpenter's, and those of handlers of interruptions.
const EPHEMERAL_TAINT_PREFIXES: [&str; 9] = [
    "node.kubernetes.io/",
    "node.cloudprovider.kubernetes.io/",
    "readiness.k8s.io/",
    "startup-taint.cluster-autoscaler.kubernetes.io/",
    "status-taint.cluster-autoscaler.kubernetes.io/",
    "ignore-taint.cluster-autoscaler.kubernetes.io/",
    "karpenter.sh/unregistered",
    "aws-node-termination-handler/",
    "belay.dev/",
];

/// What the startup taints of Cilium and of AWS' CSI drivers end with.
const EPHEMERAL_TAINT_SUFFIX: &str = "/agent-not-ready";

/// A live node, and the others that it stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Model {
    pub(crate) node: NodeId,
    /// All that are healthy, the model first; the model alone where none is.
    pub(crate) peers: Vec<NodeId>,
}

impl Node {
    /// It is as its pool makes them today.
    pub(crate) fn is_healthy(&self) -> bool {
        self.is_ready && self.is_initialized && !self.is_drifted && !self.is_deleting
    }
}

impl Model {
    /// The newest of these nodes that is healthy, then by name; where none is, the one that comes nearest.
    pub(crate) fn among(
        names: &Names,
        nodes: &IdVec<NodeId, Node>,
        among: impl Iterator<Item = NodeId>,
    ) -> Option<Self> {
        let mut peers: Vec<NodeId> = among.filter(|node| nodes[*node].is_there).collect();
        peers.sort_by_key(|node| {
            let node = &nodes[*node];
            let flaws = (!node.is_initialized, !node.is_ready, node.is_drifted, node.is_deleting);
            (flaws, Reverse(node.created), names.text(node.name))
        });
        let node = *peers.first()?;
        peers.retain(|peer| *peer == node || nodes[*peer].is_healthy());
        Some(Self { node, peers })
    }

    /// That of a pool.
    pub(crate) fn of_pool(names: &Names, nodes: &IdVec<NodeId, Node>, pool: PoolId) -> Option<Self> {
        Self::among(
            names,
            nodes,
            nodes.iter_enumerated().filter(|(_, node)| node.pool == Some(pool)).map(|(number, _)| number),
        )
    }

    /// Its labels, on a node of this name.
    pub(crate) fn labels(&self, names: &Names, nodes: &IdVec<NodeId, Node>, name: Name) -> Labels {
        let model = &nodes[self.node];
        let is_its_name =
            |key, value| (value == model.name && !is_zonal(names.text(key))) || names.text(key) == HOSTNAME;
        model.labels.iter().map(|(key, value)| (*key, if is_its_name(*key, *value) { name } else { *value })).collect()
    }

    /// The taints that come with each node: one that some lack was put there by somebody.
    pub(crate) fn taints(&self, names: &Names, nodes: &IdVec<NodeId, Node>) -> Box<[Taint]> {
        let is_of_all = |taint: &Taint| self.peers.iter().all(|peer| nodes[*peer].taints.contains(taint));
        let taints = nodes[self.node].taints.iter().copied();
        taints.filter(|taint| !taint.passes(names) && is_of_all(taint)).collect()
    }

    /// Its static pods, and those that all others have: the kubelet may not have told of them yet.
    pub(crate) fn static_pods(
        &self,
        names: &mut Names,
        nodes: &IdVec<NodeId, Node>,
        pods: &IdVec<PodId, Pod>,
    ) -> Vec<Daemon> {
        let mut found: BTreeMap<(&str, &str), (&Pod, usize)> = BTreeMap::new();
        for node in self.peers.iter().map(|peer| &nodes[*peer]) {
            for pod in node.pods.iter().map(|pod| &pods[*pod]).filter(|pod| pod.is_static()) {
                found.entry((names.text(pod.namespace), static_name(names, pod, node))).or_insert((pod, 0)).1 += 1;
            }
        }
        found.retain(|_, (pod, count)| pod.node == Some(self.node) || *count + 1 == self.peers.len());
        let found: Vec<(String, &Pod)> =
            found.into_iter().map(|((_, name), (pod, _))| (name.to_owned(), pod)).collect();
        let daemon = |(name, pod): (String, &Pod)| Daemon {
            namespace: pod.namespace,
            name: names.intern(&name),
            source: PodSource::Static,
            shape: pod.shape,
            priority: pod.priority,
            is_inferred: false,
            claim_names: pod.claim_names.clone(),
            claims: None,
        };
        found.into_iter().map(daemon).collect()
    }
}

/// The label tells a node's zone. Providers and CSI drivers each have their own for it.
pub(crate) fn is_zonal(key: &str) -> bool {
    machine::id(key).starts_with("zone")
}

/// What a static pod is called on all nodes: the kubelet adds its node's name (`pkg/kubelet/config/common.go`).
pub(crate) fn static_name<'a>(names: &'a Names, pod: &Pod, node: &Node) -> &'a str {
    let name = names.text(pod.name);
    name.strip_suffix(names.text(node.name)).and_then(|name| name.strip_suffix('-')).unwrap_or(name)
}

impl Taint {
    /// It tells of a node's state, or is there only while the node starts.
    pub(crate) fn passes(self, names: &Names) -> bool {
        let key = names.text(self.key);
        EPHEMERAL_TAINTS.contains(&key)
            || REMOVING.contains(&key)
            || EPHEMERAL_TAINT_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
            || key.ends_with(EPHEMERAL_TAINT_SUFFIX)
    }
}
