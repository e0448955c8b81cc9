//! Determines which nodes reject a pod for each reason, and formats the messages.

use super::{Level, Simulator};
use crate::cluster::claims::Unallocated;
use crate::cluster::topology::GroupKind;
use crate::cluster::{Resource, Taint, UNSCHEDULABLE};
use crate::devices::AllocationError;
use crate::ids::{NodeId, PodId};
use crate::node_set::NodeSet;
use crate::quantity::humanize;
use crate::reason::Reason;

/// The order of kube-scheduler's filter plugins.
pub(super) const FILTER_ORDER: [Reason; 11] = [
    Reason::Unschedulable,
    Reason::Taints,
    Reason::NodeAffinity,
    Reason::HostPorts,
    Reason::Resources,
    Reason::VolumeLimits,
    Reason::VolumeAffinity,
    Reason::TopologySpread,
    Reason::PodAffinity,
    Reason::PodAntiAffinity,
    Reason::Devices,
];

impl Simulator<'_> {
    /// Returns, for each reason, the nodes that pass its check.
    pub(super) fn refusals(&mut self, pod: PodId, level: &Level) -> Vec<(Reason, NodeSet)> {
        let cluster = self.cluster;
        let pod_info = &cluster.pods[pod];
        let shape = cluster.shape(pod_info);
        let node_count = cluster.nodes.len();
        let all = || NodeSet::all(node_count);
        let is_cordon = |taint: &&Taint| cluster.text(taint.key) == UNSCHEDULABLE;
        let mut not_cordoned = all();
        let mut tolerated =
            cluster.selection.by_taints(&cluster.names, &shape.tolerations, !level.tolerates_prefer_no_schedule);
        for node in cluster.cordoned.iter() {
            let mut cordons = cluster.nodes[node].taints.iter().filter(is_cordon);
            if cordons.all(|taint| taint.is_tolerated(&cluster.names, &shape.tolerations)) {
                continue;
            }
            not_cordoned.remove(node);
            // A cordon also adds a taint. Report it only once.
            let taints = cluster.nodes[node].taints.iter();
            if taints.filter(|taint| !taint.is_tolerated(&cluster.names, &shape.tolerations)).count() == 1 {
                tolerated.insert(node);
            }
        }
        let (mut volumes_reachable, mut attachable) = (all(), all());
        attachable.subtract(&cluster.volumes.overfull);
        if let Some(volumes) = pod_info.volumes {
            attachable.intersect_with(&NodeSet::from_fn(node_count, |node| self.can_attach(node, pod_info)));
            volumes_reachable.intersect_with(&cluster.volumes.by_pod[volumes as usize].reachable_from);
        }
        let has_capacity =
            |node: NodeId| !cluster.overcommitted.contains(node) && self.free.fits(node, &shape.requests);
        let mut selected = level.selected.clone();
        pod_info.only_on.into_iter().for_each(|node| selected.retain_only(node));
        let mut refusals = vec![
            (Reason::Unschedulable, not_cordoned),
            (Reason::Taints, tolerated),
            (Reason::NodeAffinity, selected),
            (
                Reason::HostPorts,
                if shape.ports.is_empty() {
                    all()
                } else {
                    NodeSet::from_fn(node_count, |node| self.has_ports(node, shape))
                },
            ),
            (Reason::Resources, NodeSet::from_fn(node_count, has_capacity)),
            (Reason::VolumeLimits, attachable),
            (Reason::VolumeAffinity, volumes_reachable),
        ];
        let rules = &cluster.topology.rules[pod_info.shape as usize];
        for group in level.rules.iter().chain(&rules.repelled_by) {
            let reason = match cluster.topology.groups[*group as usize].kind {
                GroupKind::Spread { .. } => Reason::TopologySpread,
                GroupKind::Affinity => Reason::PodAffinity,
                GroupKind::AntiAffinity { .. } | GroupKind::InverseAntiAffinity => Reason::PodAntiAffinity,
            };
            let mut open = all();
            self.retain_by_rule(&mut open, pod_info, level, *group);
            match refusals.iter_mut().find(|(other, _)| *other == reason) {
                Some((_, passing)) => passing.intersect_with(&open),
                None => refusals.push((reason, open)),
            }
        }
        refusals.sort_by_key(|(reason, _)| FILTER_ORDER.iter().position(|other| other == reason));
        if self.claims_of(pod).is_some() {
            let mut candidates = all();
            for (_, open) in &refusals {
                candidates.intersect_with(open);
            }
            refusals.push((Reason::Devices, self.with_devices(pod, &candidates)));
        }
        refusals
    }

    /// Returns all nodes except the `candidates` that lack the pod's devices.
    fn with_devices(&mut self, pod: PodId, candidates: &NodeSet) -> NodeSet {
        let (cluster, mut open) = (self.cluster, self.cluster.selection.all());
        let Some(claims) = self.claims_of(pod) else { return open };
        self.claims.retain_reachable(cluster, &mut open, claims);
        let cached = self.take_lacking(&cluster.pods[pod]);
        if let Some(lacking) = &cached {
            open.subtract(lacking);
        }
        self.store_lacking(&cluster.pods[pod], cached);
        let mut unallocated = Unallocated::default();
        for node in candidates.iter() {
            match open.contains(node).then(|| self.claims.allocate(cluster, claims, node, &mut unallocated)) {
                Some(Err(refusal)) if refusal.is_for_all_nodes() => open.clear(),
                Some(Err(_)) => open.remove(node),
                Some(Ok(_)) | None => {}
            }
        }
        open
    }

    /// Chooses the node that best illustrates a reason.
    pub(super) fn example_node(&self, pod: PodId, reason: Reason, nodes: &[NodeId]) -> Option<NodeId> {
        let shape = self.cluster.shape(&self.cluster.pods[pod]);
        let best_example = match reason {
            Reason::Resources => self.resource_shortage(shape, nodes).map(|(node, _)| node),
            Reason::Devices => self.device_example_node(pod, nodes),
            _ => None,
        };
        best_example.or(nodes.first().copied())
    }

    /// Returns a node on which a device selector fails, or otherwise the node that comes closest to having the devices.
    fn device_example_node(&self, pod: PodId, nodes: &[NodeId]) -> Option<NodeId> {
        let (cluster, claims_index, claims) = (self.cluster, self.cluster.pods[pod].devices?, self.claims_of(pod)?);
        let first_in = |set: &'_ NodeSet| nodes.iter().copied().find(|node| set.contains(*node));
        let fails = |node: &NodeId| {
            let refusal = self.claims.allocate(cluster, claims, *node, &mut Unallocated::default()).err();
            refusal.is_some_and(AllocationError::is_for_all_nodes) && nodes.binary_search(node).is_ok()
        };
        let failing = cluster.devices.failing(claims_index, &cluster.selection).iter().find(fails);
        failing.or_else(|| first_in(cluster.devices.capable(claims_index))).or_else(|| first_in(&cluster.devices.nodes))
    }

    /// Explains why a node cannot provide a pod's devices.
    fn explain_no_devices(&self, pod: PodId, node: NodeId) -> Option<String> {
        let (names, devices, claims) = (&self.cluster.names, &self.cluster.devices, self.claims_of(pod)?);
        if devices.unknown.contains(node) {
            return Some(
                "ResourceClaims are missing from the input, so the node's free devices are unknown".to_owned(),
            );
        }
        devices.allocation_conflict(names, claims, &self.claims.states, |reach| reach.nodes.contains(node)).or_else(
            || {
                let mut unallocated = Unallocated::default();
                let refusal = self.claims.allocate(self.cluster, claims, node, &mut unallocated).err()?;
                Some(devices.explain(
                    names,
                    (&devices.inventory, &self.claims.usage, node.raw()),
                    (claims, &unallocated),
                    refusal,
                ))
            },
        )
    }

    pub(super) fn refusal_message(&self, pod: PodId, reason: Reason, nodes: &[NodeId]) -> String {
        let cluster = self.cluster;
        let shape = cluster.shape(&cluster.pods[pod]);
        let Some(node) = self.example_node(pod, reason, nodes) else {
            return "no other node is available for the pod".to_owned();
        };
        let example = cluster.node_name(node);
        let node_description =
            if nodes.len() == 1 { example.to_owned() } else { format!("{} nodes (including {example})", nodes.len()) };
        match reason {
            Reason::Resources => self.resource_shortage(shape, nodes).map_or_else(
                || format!("there are not enough free resources on {node_description}"),
                |(_, message)| message,
            ),
            Reason::Devices => self
                .explain_no_devices(pod, node)
                .unwrap_or_else(|| format!("the pod's devices are not available on {node_description}")),
            Reason::Unschedulable => {
                format!("{node_description} {} cordoned", if nodes.len() == 1 { "is" } else { "are" })
            }
            Reason::Taints => {
                let taint = cluster.untolerated(&cluster.nodes[node].taints, pod).unwrap_or_default();
                format!("the pod does not tolerate taint {taint} on {node_description}")
            }
            Reason::NodeAffinity => {
                let detail = self.node_selector_mismatch(pod, node).map(|detail| format!(": {detail}"));
                format!(
                    "the pod's node selector or affinity does not match {node_description}{}",
                    detail.unwrap_or_default()
                )
            }
            Reason::HostPorts => {
                let ports: Vec<String> = shape.ports.iter().map(|port| port.port.to_string()).collect();
                format!("host port {} is in use on {node_description}", ports.join(" or "))
            }
            Reason::VolumeLimits => format!("the volume attachment limit is reached on {node_description}"),
            Reason::VolumeAffinity => format!("a volume of the pod is not available on {node_description}"),
            Reason::TopologySpread => format!("the pod's topology spread constraints exclude {node_description}"),
            Reason::PodAffinity => format!("pod affinity is not satisfied on {node_description}"),
            Reason::PodAntiAffinity => {
                let key = self.anti_affinity_key(pod, node).map(|key| format!(" (topologyKey {key})"));
                format!("pod anti-affinity{} excludes {node_description}", key.unwrap_or_default())
            }
            other => other.as_str().to_owned(),
        }
    }

    /// Describes the first `nodeSelector` entry that the node does not match.
    fn node_selector_mismatch(&self, pod: PodId, node: NodeId) -> Option<String> {
        let cluster = self.cluster;
        let mut selector = cluster.shape(&cluster.pods[pod]).node_selector.iter();
        let required = selector.find(|entry| !entry.matches(&cluster.names, cluster.nodes[node].label(entry.key)))?;
        let (key, value) = (cluster.text(required.key), cluster.text(*required.values.first()?));
        let actual = match cluster.nodes[node].label(required.key) {
            Some(actual) => format!("{key}={}", cluster.text(actual)),
            None => "no such label".to_owned(),
        };
        Some(format!("nodeSelector requires {key}={value}, but {} has {actual}", cluster.node_name(node)))
    }

    /// Returns the topology key of the first anti-affinity rule that has a conflicting pod in the node's domain.
    fn anti_affinity_key(&self, pod: PodId, node: NodeId) -> Option<&str> {
        let topology = &self.cluster.topology;
        let rules = &topology.rules[self.cluster.pods[pod].shape as usize];
        let mut groups = rules.anti_affinity.iter().chain(&rules.repelled_by).chain(&rules.preferred_anti_affinity);
        groups.find_map(|group| {
            let domains = &topology.domains[topology.groups[*group as usize].domains as usize];
            (self.counts[*group as usize].get(domains.node_values[node]) > 0).then(|| self.cluster.text(domains.key))
        })
    }

    /// Finds a resource that all of `nodes` lack. Returns the node with the most of it, and a message.
    fn resource_shortage(&self, shape: &crate::cluster::shape::Shape, nodes: &[NodeId]) -> Option<(NodeId, String)> {
        let left = |node: NodeId, resource: Resource| self.free.get(node, resource);
        let lacks = |resource: Resource, amount: i64| nodes.iter().all(|node| left(*node, resource) < amount);
        let (resource, amount) = shape.requests.iter().copied().find(|(resource, amount)| lacks(*resource, *amount))?;
        let most_free_node =
            nodes.iter().copied().max_by_key(|node| (left(*node, resource), std::cmp::Reverse(*node)))?;
        let name = self.cluster.text(self.cluster.resources[resource.0 as usize]);
        let (requested, left) = (humanize(name, amount), humanize(name, left(most_free_node, resource).max(0)));
        let node = self.cluster.node_name(most_free_node);
        if resource == Resource::PODS {
            let limit = humanize(name, self.cluster.allocatables[most_free_node][resource.0 as usize]);
            let others = if nodes.len() == 1 { "" } else { ", and the other nodes are also full" };
            return Some((most_free_node, format!("{node} has reached its limit of {limit} pods{others}")));
        }
        let others = if nodes.len() == 1 { String::new() } else { format!(" (the most among {} nodes)", nodes.len()) };
        Some((most_free_node, format!("the pod requests {requested} {name}, but {node} has only {left} free{others}")))
    }
}
