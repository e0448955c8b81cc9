//! Finds the nodes that exist for a DaemonSet, a static pod or their disks. Such a node can look empty, but removing it
//! takes away a service or data.

use std::collections::{BTreeMap, HashMap, HashSet};

use belay_core::annotations::SafeToEvict;
use belay_core::eviction::Controller;
use belay_core::labels::OS;
use belay_core::managers::is_system_namespace;

use super::Builder;
use crate::ids::{IdVec, NodeId, PodId};
use crate::model::autoscaler::Membership;
use crate::model::{Cluster, Node, Pod, PoolKind, Taint};
use crate::names::Name;
use crate::new_node::reference_node::static_name;

/// The host ports of an ingress controller.
const WEB_PORTS: [i32; 2] = [80, 443];

/// Parts of the names of accelerators as extended resources.
const ACCELERATORS: [&str; 5] = ["gpu", "nvidia.com/", "neuron", "tpu", "gaudi"];

/// The pods of one DaemonSet, or the static pods with one name.
#[derive(Default)]
struct Members {
    nodes: Vec<NodeId>,
    has_web_port: bool,
}

impl Builder {
    /// Returns a bound PersistentVolume for each label value that one requires, such as a host name. Omits the volumes
    /// of pods that would have to move, because the simulation keeps their nodes.
    pub(super) fn idle_local_volumes(&self, pods: &IdVec<PodId, Pod>) -> HashMap<String, String> {
        let moving = pods
            .iter()
            .filter(|pod| pod.is_movable && pod.node.is_some());
        let claims = moving.flat_map(|pod| pod.claims.iter().map(|claim| [pod.namespace, *claim]));
        let in_use: HashSet<[&str; 2]> = claims
            .map(|names| names.map(|name| self.names.text(name)))
            .collect();
        let mut found = Vec::new();
        for (name, volume) in self
            .storage
            .volumes
            .iter()
            .filter(|(_, volume)| volume.status.phase == "Bound")
        {
            let Some((claim, selector)) = volume
                .spec
                .claim_ref
                .as_ref()
                .zip(volume.spec.node_affinity.required.as_ref())
            else {
                continue;
            };
            if !in_use.contains(&[&*claim.namespace, &*claim.name]) {
                let expressions = selector
                    .node_selector_terms
                    .iter()
                    .flat_map(|term| term.match_expressions.iter().chain(&term.match_fields));
                let pins = expressions.filter(|one| one.operator == "In" && one.values.len() == 1);
                found.extend(
                    pins.flat_map(|one| &one.values)
                        .map(|value| (value.clone(), name.clone())),
                );
            }
        }
        found.sort_unstable();
        found.into_iter().collect()
    }
}

impl Cluster {
    /// Returns the taints with which an administrator reserved a node.
    pub fn reserving_taints(&self, node: &Node) -> impl Iterator<Item = Taint> {
        node.taints
            .iter()
            .copied()
            .filter(|taint| !taint.is_preference(&self.names) && !taint.is_ephemeral(&self.names))
    }
}

/// Returns what each dedicated node exists for, by its name.
pub(super) fn find(
    cluster: &Cluster,
    idle_volumes: &HashMap<String, String>,
) -> HashMap<String, String> {
    let mut found = services(cluster);
    for (id, node) in cluster.nodes.iter_enumerated() {
        let names = [
            Some(node.name),
            cluster.host.and_then(|key| node.label(key)),
        ];
        if let Some(volume) = names
            .into_iter()
            .flatten()
            .find_map(|name| idle_volumes.get(cluster.text(name)))
        {
            found.insert(
                id,
                format!("PersistentVolume {volume} stores its data on the node"),
            );
        }
        found.extend(
            node.pods
                .iter()
                .find_map(|pod| storage_operator(cluster, *pod))
                .map(|message| (id, message)),
        );
    }
    found
        .into_iter()
        .map(|(node, message)| (cluster.node_name(node).to_owned(), message))
        .collect()
}

/// An operator marks its pod as safe to evict if it supports the removal of nodes, and then protects data with a budget.
fn storage_operator(cluster: &Cluster, pod: PodId) -> Option<String> {
    let Controller::NodeOperator(operator) = cluster.pods[pod].eviction.controller else {
        return None;
    };
    (cluster.pods[pod].drain.safe_to_evict != Some(SafeToEvict::True)).then(|| {
        format!(
            "{} can store data on the node, which runs pod {}",
            operator.profile().name,
            cluster.pod_name(pod)
        )
    })
}

/// Finds the nodes whose DaemonSet or static pods serve the cluster. An agent that only serves its node runs on most
/// nodes, next to other workloads, or next to an accelerator.
fn services(cluster: &Cluster) -> BTreeMap<NodeId, String> {
    let os_key = cluster.names.find(OS);
    let os = |node: NodeId| os_key.and_then(|key| cluster.nodes[node].label(key));
    let mut workers: HashMap<Option<Name>, usize> = HashMap::new();
    let mut sets: BTreeMap<(bool, &str, &str), Members> = BTreeMap::new();
    for (id, node) in cluster
        .nodes
        .iter_enumerated()
        .filter(|(_, node)| node.is_ready && node.ignored_because.is_none())
    {
        *workers.entry(os(id)).or_default() += 1;
        for pod in node
            .pods
            .iter()
            .map(|pod| &cluster.pods[*pod])
            .filter(|pod| pod.is_daemon() || pod.is_static())
        {
            let name = if pod.is_static() {
                static_name(&cluster.names, pod, node)
            } else {
                cluster.text(pod.owner)
            };
            let members = sets
                .entry((pod.is_static(), cluster.text(pod.namespace), name))
                .or_default();
            members.nodes.push(id);
            members.has_web_port |= cluster
                .shape(pod)
                .ports
                .iter()
                .any(|one| WEB_PORTS.contains(&one.port));
        }
    }
    let is_reserved = |node: &NodeId| {
        cluster
            .reserving_taints(&cluster.nodes[*node])
            .next()
            .is_some()
    };
    let mut found = BTreeMap::new();
    for (
        (is_static, namespace, name),
        Members {
            nodes,
            has_web_port,
        },
    ) in sets
    {
        let total = nodes.first().map_or(0, |node| workers[&os(*node)]);
        let are_reserved = nodes.iter().all(is_reserved);
        let is_selective =
            nodes.len() < total && (2 * nodes.len() <= total || are_reserved || has_web_port);
        let is_only_use = || {
            !is_system_namespace(namespace)
                && !nodes.iter().any(|node| has_other_use(cluster, *node))
        };
        if is_selective
            && (has_web_port || (is_static && !name.starts_with("kube-proxy")) || is_only_use())
        {
            let kind = if is_static { "static pod" } else { "DaemonSet" };
            let message = format!(
                "{kind} {namespace}/{name} runs on only {} of {total} worker nodes, including this one",
                nodes.len()
            );
            found.extend(
                nodes
                    .iter()
                    .filter(|node| !is_autoscaled(cluster, **node))
                    .map(|node| (*node, message.clone())),
            );
        }
    }
    found
}

fn has_other_use(cluster: &Cluster, node: NodeId) -> bool {
    let is_application =
        |pod: &Pod| pod.is_movable && !is_system_namespace(cluster.text(pod.namespace));
    let is_accelerator = |name: Name| {
        ACCELERATORS
            .iter()
            .any(|part| cluster.text(name).contains(part))
    };
    cluster.nodes[node]
        .pods
        .iter()
        .any(|pod| is_application(&cluster.pods[*pod]))
        || cluster
            .resources
            .iter()
            .zip(cluster.capacity_of(node))
            .any(|(name, amount)| *amount > 0 && is_accelerator(*name))
        || cluster.autoscaler.device_pools.contains_key(&node)
}

/// Returns whether the owner lets an autoscaler remove the node when it is empty. A minimum size then states the need.
fn is_autoscaled(cluster: &Cluster, node: NodeId) -> bool {
    cluster.nodes[node].pool.is_some_and(|pool| cluster.pools[pool].kind == PoolKind::NodePool)
        || cluster
            .autoscaler
            .nodes
            .get(&node)
            .is_some_and(|one| matches!(one.membership, Membership::Listed(group) if cluster.min_sizes[group].min > 0))
}
