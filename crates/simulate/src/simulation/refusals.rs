//! Which nodes refuse a pod for which reason, and the same in words.

use super::{Level, Simulator};
use crate::cluster::claims::Unallocated;
use crate::cluster::topology::GroupKind;
use crate::cluster::{Resource, Taint, UNSCHEDULABLE};
use crate::devices::Refusal;
use crate::ids::{NodeId, PodId};
use crate::node_set::NodeSet;
use crate::quantity::humanize;
use crate::reason::Reason;

/// In the order in which kube-scheduler asks its plugins.
pub(super) const ORDER: [Reason; 11] = [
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
    /// For each reason the nodes that it leaves open.
    pub(super) fn refusals(&mut self, pod: PodId, level: &Level) -> Vec<(Reason, NodeSet)> {
        let cluster = self.cluster;
        let of = &cluster.pods[pod];
        let shape = cluster.shape(of);
        let nodes = cluster.nodes.len();
        let all = || NodeSet::all(nodes);
        let is_cordon = |taint: &&Taint| cluster.text(taint.key) == UNSCHEDULABLE;
        let mut cordoned = all();
        let mut tolerated =
            cluster.selection.by_taints(&cluster.names, &shape.tolerations, !level.tolerates_prefer_no_schedule);
        for node in cluster.cordoned.iter() {
            let mut cordons = cluster.nodes[node].taints.iter().filter(is_cordon);
            if cordons.all(|taint| taint.is_tolerated(&cluster.names, &shape.tolerations)) {
                continue;
            }
            cordoned.remove(node);
            // A cordon is a taint too, and counts once.
            let taints = cluster.nodes[node].taints.iter();
            if taints.filter(|taint| !taint.is_tolerated(&cluster.names, &shape.tolerations)).count() == 1 {
                tolerated.insert(node);
            }
        }
        let (mut reach, mut attachable) = (all(), all());
        attachable.subtract(&cluster.volumes.overfull);
        if let Some(volumes) = of.volumes {
            attachable.keep(&NodeSet::of(nodes, |node| self.can_attach(node, of)));
            reach.keep(&cluster.volumes.of_pods[volumes as usize].reachable_from);
        }
        let has_room = |node: NodeId| !cluster.overcommitted.contains(node) && self.free.has(node, &shape.requests);
        let mut selected = level.selected.clone();
        of.only_on.into_iter().for_each(|node| selected.keep_only(node));
        let mut refusals = vec![
            (Reason::Unschedulable, cordoned),
            (Reason::Taints, tolerated),
            (Reason::NodeAffinity, selected),
            (
                Reason::HostPorts,
                if shape.ports.is_empty() { all() } else { NodeSet::of(nodes, |node| self.has_ports(node, shape)) },
            ),
            (Reason::Resources, NodeSet::of(nodes, has_room)),
            (Reason::VolumeLimits, attachable),
            (Reason::VolumeAffinity, reach),
        ];
        let rules = &cluster.topology.rules[of.shape as usize];
        for group in level.rules.iter().chain(&rules.repelled_by) {
            let reason = match cluster.topology.groups[*group as usize].kind {
                GroupKind::Spread { .. } => Reason::TopologySpread,
                GroupKind::Affinity => Reason::PodAffinity,
                GroupKind::AntiAffinity { .. } | GroupKind::Repelling => Reason::PodAntiAffinity,
            };
            let mut open = all();
            self.keep_by_rule(&mut open, of, level, *group);
            match refusals.iter_mut().find(|(other, _)| *other == reason) {
                Some((_, both)) => both.keep(&open),
                None => refusals.push((reason, open)),
            }
        }
        refusals.sort_by_key(|(reason, _)| ORDER.iter().position(|other| other == reason));
        if self.claims_of(pod).is_some() {
            let mut asked = all();
            for (_, open) in &refusals {
                asked.keep(open);
            }
            refusals.push((Reason::Devices, self.with_devices(pod, &asked)));
        }
        refusals
    }

    /// All nodes but those of these that lack a pod's devices.
    fn with_devices(&mut self, pod: PodId, asked: &NodeSet) -> NodeSet {
        let (cluster, mut open) = (self.cluster, self.cluster.selection.all());
        let Some(claims) = self.claims_of(pod) else { return open };
        self.claims.keep_reachable(cluster, &mut open, claims);
        let known = self.take_lacking(&cluster.pods[pod]);
        if let Some(lacking) = &known {
            open.subtract(lacking);
        }
        self.keep_lacking(&cluster.pods[pod], known);
        let mut unallocated = Unallocated::default();
        for node in asked.iter() {
            match open.contains(node).then(|| self.claims.allocate(cluster, claims, node, &mut unallocated)) {
                Some(Err(refusal)) if refusal.is_for_all_nodes() => open.clear(),
                Some(Err(_)) => open.remove(node),
                Some(Ok(_)) | None => {}
            }
        }
        open
    }

    /// The one of these nodes that says most of why they refuse a pod.
    pub(super) fn example(&self, pod: PodId, reason: Reason, nodes: &[NodeId]) -> Option<NodeId> {
        let shape = self.cluster.shape(&self.cluster.pods[pod]);
        let telling = match reason {
            Reason::Resources => self.missing(shape, nodes).map(|(node, _)| node),
            Reason::Devices => self.nearest_to_devices(pod, nodes),
            _ => None,
        };
        telling.or(nodes.first().copied())
    }

    /// A node on which a selector fails, else one that has such devices at all.
    fn nearest_to_devices(&self, pod: PodId, nodes: &[NodeId]) -> Option<NodeId> {
        let (cluster, number, claims) = (self.cluster, self.cluster.pods[pod].devices?, self.claims_of(pod)?);
        let among = |set: &'_ NodeSet| nodes.iter().copied().find(|node| set.contains(*node));
        let fails = |node: &NodeId| {
            let refusal = self.claims.allocate(cluster, claims, *node, &mut Unallocated::default()).err();
            refusal.is_some_and(Refusal::is_for_all_nodes) && nodes.binary_search(node).is_ok()
        };
        let failing = cluster.devices.failing(number, &cluster.selection).iter().find(fails);
        failing.or_else(|| among(cluster.devices.capable(number))).or_else(|| among(&cluster.devices.nodes))
    }

    /// Why a node has no devices for a pod.
    fn no_devices(&self, pod: PodId, node: NodeId) -> Option<String> {
        let (names, devices, claims) = (&self.cluster.names, &self.cluster.devices, self.claims_of(pod)?);
        if devices.unknown.contains(node) {
            return Some("the ResourceClaims were not read, so nobody knows which devices its pods have".to_owned());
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

    pub(super) fn words(&self, pod: PodId, reason: Reason, nodes: &[NodeId]) -> String {
        let cluster = self.cluster;
        let shape = cluster.shape(&cluster.pods[pod]);
        let Some(node) = self.example(pod, reason, nodes) else { return "no other node is open to it".to_owned() };
        let example = cluster.node_name(node);
        let such =
            if nodes.len() == 1 { example.to_owned() } else { format!("{} nodes, {example} among them", nodes.len()) };
        match reason {
            Reason::Resources => {
                self.missing(shape, nodes).map_or_else(|| format!("there is no room on {such}"), |(_, words)| words)
            }
            Reason::Devices => self.no_devices(pod, node).unwrap_or_else(|| format!("its devices are not on {such}")),
            Reason::Unschedulable => format!("a cordon keeps it off {such}"),
            Reason::Taints => {
                let taint = cluster.untolerated(&cluster.nodes[node].taints, pod).unwrap_or_default();
                format!("it does not tolerate the taint {taint} of {such}")
            }
            Reason::NodeAffinity => format!("its node selector or affinity does not allow {such}"),
            Reason::HostPorts => {
                let ports: Vec<String> = shape.ports.iter().map(|port| port.port.to_string()).collect();
                format!("its host port {} is taken on {such}", ports.join(" or "))
            }
            Reason::VolumeLimits => format!("{such} cannot have another volume"),
            Reason::VolumeAffinity => format!("its volume cannot be reached from {such}"),
            Reason::TopologySpread => format!("its topology spread constraints do not allow {such}"),
            Reason::PodAffinity => format!("it has to be with pods that are not on {such}"),
            Reason::PodAntiAffinity => format!("it cannot be beside pods on {such}"),
            other => other.as_str().to_owned(),
        }
    }

    /// What the pod asks for, and how much of it is left on the node where most is.
    fn missing(&self, shape: &crate::cluster::shape::Shape, nodes: &[NodeId]) -> Option<(NodeId, String)> {
        let left = |node: NodeId, resource: Resource| self.free.of(node, resource);
        let lacks = |resource: Resource, amount: i64| nodes.iter().all(|node| left(*node, resource) < amount);
        let (resource, amount) = shape.requests.iter().copied().find(|(resource, amount)| lacks(*resource, *amount))?;
        let roomiest = nodes.iter().copied().max_by_key(|node| (left(*node, resource), std::cmp::Reverse(*node)))?;
        let name = self.cluster.text(self.cluster.resources[resource.0 as usize]);
        let (asked, left) = (humanize(name, amount), humanize(name, left(roomiest, resource).max(0)));
        let node = self.cluster.node_name(roomiest);
        if resource == Resource::PODS {
            return Some((roomiest, format!("{node} has as many pods as it can, and the others too")));
        }
        Some((roomiest, format!("it asks for {asked} {name}, and the most that is left on a node is {left} ({node})")))
    }
}
