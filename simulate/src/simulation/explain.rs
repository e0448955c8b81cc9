//! Why a pod finds no place, in words.

use super::{Level, Place, Simulator};
use crate::Quantity;
use crate::Reason;
use crate::cluster::topology::GroupKind;
use crate::cluster::{Pod, Resource};
use crate::fresh::Refusal;
use crate::node_set::NodeSet;

/// Why a pod finds no place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Why {
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

/// In the order in which kube-scheduler asks its plugins.
const ORDER: [Reason; 10] = [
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
];

impl Simulator<'_> {
    /// Why a pod has no place as things stand now. What alone keeps it off a node says more than what keeps it off most.
    pub(super) fn why(&mut self, pod: u32) -> Why {
        let of = &self.cluster.pods[pod as usize];
        if of.has_device_claims {
            return Why { reason: Reason::Devices, message: "it has devices, which are not reckoned with yet".into() };
        }
        let problem = of.volumes.and_then(|of| self.cluster.volumes.of_pods[of as usize].problem.as_ref());
        if let Some(problem) = problem {
            return Why { reason: Reason::VolumeNotFound, message: problem.to_string() };
        }
        // A pod that needs a new node was not asked to give up its wishes.
        let is_on_new_node = self.placed.iter().any(|(other, place)| *other == pod && *place == Place::NewNode);
        let levels = self.levels_of(of.shape);
        let Some(level) = (if is_on_new_node { levels.first() } else { levels.last() }) else {
            return Why { reason: Reason::Resources, message: String::new() };
        };
        let is_wish = is_on_new_node && levels.len() > 1;
        let refusals = self.refusals(pod, level);
        if let Some(why) = self.held_back(of, &refusals) {
            return why;
        }
        let mut nodes: Vec<u32> = self.takes_all.iter().collect();
        // Where it is meant for some nodes, what these lack is the news, however many others there are.
        if nodes.iter().any(|node| level.open.contains(*node)) {
            nodes.retain(|node| {
                level.open.contains(*node)
                    || (level.selected.contains(*node) && self.cluster.nodes[*node as usize].is_cordoned)
            });
        }
        let of_node =
            |node: u32| refusals.iter().filter(move |(_, open)| !open.contains(node)).map(|(reason, _)| *reason);
        let (mut alone, mut first) = ([0; ORDER.len()], [0; ORDER.len()]);
        for node in &nodes {
            let mut reasons = of_node(*node);
            let Some(reason) = reasons.next() else { continue };
            let place = ORDER.iter().position(|other| *other == reason).unwrap_or_default();
            first[place] += 1;
            alone[place] += u32::from(reasons.next().is_none());
        }
        let counts = if alone.iter().any(|count| *count > 0) { alone } else { first };
        let most = counts.iter().copied().max().unwrap_or_default();
        let reason =
            ORDER.iter().zip(counts).find(|(_, count)| *count == most).map_or(Reason::Resources, |(reason, _)| *reason);
        let among: Vec<u32> = nodes
            .into_iter()
            .filter(|node| of_node(*node).next() == Some(reason) && (counts != alone || of_node(*node).count() == 1))
            .collect();
        let mut message = self.words(of, reason, &among);
        if self.is_karpenters
            && !is_on_new_node
            && (among.is_empty() || reason == Reason::Resources)
            && let Some((reason, pools)) = self.why_no_pool(pod, level, among.is_empty())
        {
            return Why { reason, message: format!("{message}, and {pools}") };
        }
        if is_wish && !self.is_rule(pod, reason, &among) {
            message.push_str(" (a wish, which counts while a new node could fulfil it)");
        }
        Why { reason, message }
    }

    /// Where kube-scheduler would have the pod on some node, the rule of plans that keeps it off.
    fn held_back(&self, pod: &Pod, refusals: &[(Reason, NodeSet)]) -> Option<Why> {
        let mut open = self.takes_some.clone();
        for (_, left) in refusals {
            open.keep(left);
        }
        open.iter().find_map(|node| {
            let (reason, but) = if self.own_pool(pod).is_some_and(|own| !own.contains(node)) {
                (Reason::NodeAffinity, "of another pool (destinations: NodePool)")
            } else if !self.takes_all.contains(node) {
                (Reason::Unschedulable, "inside its consolidateAfter")
            } else {
                return None;
            };
            Some(Why { reason, message: format!("{} would take it, but is {but}", self.cluster.node_name(node)) })
        })
    }

    /// Why no pool has a node for a pod, where that says more than what the nodes that stay lack.
    fn why_no_pool(&self, pod: u32, level: &Level, is_alone: bool) -> Option<(Reason, String)> {
        let (refusal, template) = self.refused_by_pools(pod, level)?;
        let pool = self.cluster.offers.templates[template as usize].pool;
        let pool = self.cluster.text(self.cluster.pools[pool as usize].name);
        Some(match refusal {
            Refusal::PoolLimits => {
                (Reason::PoolLimits, format!("the limits of the NodePool {pool} leave no room for a new one"))
            }
            Refusal::NoInstanceType => {
                (Reason::NoInstanceType, format!("the NodePool {pool} has no type for it that can be had"))
            }
            Refusal::Isolation => (Reason::NoInstanceType, format!("isolation allows no new node of {pool}")),
            _ if !is_alone => return None,
            Refusal::Taints => (Reason::Taints, format!("it does not tolerate the taints of the NodePool {pool}")),
            Refusal::NodeAffinity => {
                (Reason::NodeAffinity, format!("its node selector or affinity does not allow the NodePool {pool}"))
            }
            Refusal::VolumeAffinity => {
                (Reason::VolumeAffinity, "its volume cannot be reached from a new one".to_owned())
            }
            Refusal::Topology => {
                (Reason::TopologySpread, "on a new one it would not stand as it should to other pods".to_owned())
            }
        })
    }

    /// It would be so without the pod's wishes, too.
    fn is_rule(&mut self, pod: u32, reason: Reason, nodes: &[u32]) -> bool {
        let levels = self.levels_of(self.cluster.pods[pod as usize].shape);
        let Some(last) = levels.last() else { return true };
        let refusals = self.refusals(pod, last);
        refusals.iter().any(|(other, open)| *other == reason && nodes.iter().any(|node| !open.contains(*node)))
    }

    /// For each reason the nodes that it leaves open.
    fn refusals(&self, pod: u32, level: &Level) -> Vec<(Reason, NodeSet)> {
        let cluster = self.cluster;
        let of = &cluster.pods[pod as usize];
        let shape = cluster.shape(of);
        let nodes = cluster.nodes.len();
        let all = || NodeSet::all(nodes);
        let cordoned = NodeSet::of(nodes, |node| !cluster.nodes[node].is_cordoned);
        let mut tolerated = cluster.selection.by_taints(&cluster.names, &shape.tolerations, !level.tolerates_wishes);
        // A cordon is a taint too, and counts once.
        for node in (0..nodes as u32).filter(|node| !cordoned.contains(*node)) {
            let taints = cluster.nodes[node as usize].taints.iter();
            if taints.filter(|taint| !taint.is_tolerated(&cluster.names, &shape.tolerations)).count() == 1 {
                tolerated.insert(node);
            }
        }
        let mut reach = all();
        if let Some(volumes) = of.volumes {
            reach.keep(&cluster.volumes.of_pods[volumes as usize].reachable_from);
        }
        let has_room = |node: u32| !cluster.overcommitted.contains(node) && self.free.has(node, &shape.requests);
        let mut refusals = vec![
            (Reason::Unschedulable, cordoned),
            (Reason::Taints, tolerated),
            (Reason::NodeAffinity, level.selected.clone()),
            (Reason::HostPorts, NodeSet::of(nodes, |node| self.has_ports(node as u32, shape))),
            (Reason::Resources, NodeSet::of(nodes, |node| has_room(node as u32))),
            (
                Reason::VolumeLimits,
                NodeSet::of(nodes, |node| {
                    !cluster.volumes.overfull.contains(node as u32) && self.can_attach(node as u32, of)
                }),
            ),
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
        refusals
    }

    fn words(&self, pod: &Pod, reason: Reason, nodes: &[u32]) -> String {
        let cluster = self.cluster;
        let shape = cluster.shape(pod);
        let example = nodes.first().map(|node| cluster.node_name(*node));
        let on = |count: usize| if count == 1 { "1 node".to_owned() } else { format!("{count} nodes") };
        let Some(example) = example else { return "no other node is open to it".to_owned() };
        let such = format!("{}, {example} among them", on(nodes.len()));
        let such = if nodes.len() == 1 { example.to_owned() } else { such };
        match reason {
            Reason::Resources => self.missing(shape, nodes).unwrap_or_else(|| format!("there is no room on {such}")),
            Reason::Unschedulable => format!("a cordon keeps it off {such}"),
            Reason::Taints => {
                let node = &cluster.nodes[nodes[0] as usize];
                let taint = node.taints.iter().find(|taint| !taint.is_tolerated(&cluster.names, &shape.tolerations));
                let taint = taint.map_or(String::new(), |taint| {
                    let (key, value, effect) =
                        (cluster.text(taint.key), cluster.text(taint.value), cluster.text(taint.effect));
                    if value.is_empty() { format!("{key}:{effect}") } else { format!("{key}={value}:{effect}") }
                });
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

    /// What the pod asks for, and how much of it is left where most is.
    fn missing(&self, shape: &crate::cluster::shape::Shape, nodes: &[u32]) -> Option<String> {
        let left = |node: u32, resource: Resource| self.free.of(node, resource);
        let lacks = |resource: Resource, amount: i64| nodes.iter().all(|node| left(*node, resource) < amount);
        let (resource, amount) = shape.requests.iter().copied().find(|(resource, amount)| lacks(*resource, *amount))?;
        let roomiest = nodes.iter().copied().max_by_key(|node| (left(*node, resource), std::cmp::Reverse(*node)))?;
        let name = self.cluster.text(self.cluster.resources[resource.0 as usize]);
        let (asked, left) = (of(name, amount), of(name, left(roomiest, resource).max(0)));
        let node = self.cluster.node_name(roomiest);
        if resource == Resource::PODS {
            return Some(format!("{node} has as many pods as it can, and the others too"));
        }
        Some(format!("it asks for {asked} {name}, and the most that is left on a node is {left} ({node})"))
    }
}

/// An amount as people write it.
fn of(resource: &str, milli: i64) -> String {
    const MEBIBYTE: i64 = 1 << 20;
    let quantity = Quantity::from_milli(milli);
    if resource == "memory" || resource == "ephemeral-storage" {
        return format!("{}Mi", quantity.units() / MEBIBYTE);
    }
    quantity.to_string()
}
