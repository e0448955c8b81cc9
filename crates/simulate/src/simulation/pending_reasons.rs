//! What keeps a pending pod off each node that exists, and off the fresh nodes of each pool.

use super::Simulator;
use super::level::Level;
use super::pending::Scheduler;
use crate::cluster::offers::Template;
use crate::cluster::overhead::Uncertainty;
use crate::cluster::topology::GroupKind;
use crate::cluster::{Cluster, Pool, PoolKind};
use crate::fresh::{NewNode, Refusal};
use crate::ids::{NodeId, PodId, PoolId};
use crate::quantity::humanize;
use crate::reason::{Because, Reason, Why};

/// What keeps a pod off the fresh nodes of a pool.
#[derive(Clone, Debug)]
pub(crate) enum PoolRefusal {
    Sure(Why),
    Unpredictable(Uncertainty),
}

impl Scheduler<'_> {
    /// One entry for each reason, the commonest first. A node counts for the first of kube-scheduler's plugins that refuses.
    pub(crate) fn node_refusals(&mut self, pod: PodId) -> Vec<Because> {
        let (levels, cluster) = (self.levels(pod), self.simulator.cluster);
        let mut left = cluster.selection.all();
        let mut because = Vec::new();
        let mut refusals = self.simulator.refusals(pod, &levels.required);
        // kube-scheduler itself would bind it to one that is being removed and has no taint yet.
        refusals.push((Reason::Deleting, self.simulator.takes_some.clone()));
        for (reason, open) in refusals {
            let mut refusing = left.clone();
            refusing.subtract(&open);
            left.keep(&open);
            let nodes: Vec<NodeId> = refusing.iter().collect();
            let Some(example) = self.simulator.example(pod, reason, &nodes) else { continue };
            let (reason, message) = match reason {
                Reason::Deleting => (Reason::Unschedulable, format!("{} is being removed", cluster.node_name(example))),
                _ => (reason, self.simulator.words(pod, reason, &nodes)),
            };
            match because.iter_mut().find(|other: &&mut Because| other.reason == reason) {
                Some(other) => other.nodes = other.nodes.map(|count| count + nodes.len()),
                None => {
                    let example = Some(cluster.node_name(example).to_owned());
                    because.push(Because { reason, nodes: Some(nodes.len()), example, node_pool: None, message });
                }
            }
        }
        because.sort_by_key(|one| std::cmp::Reverse(one.nodes));
        because
    }

    /// For each pool, by name, why it brings no node for the pod.
    pub(crate) fn pool_refusals(&mut self, pod: PodId) -> Vec<(PoolId, PoolRefusal)> {
        let (levels, cluster) = (self.levels(pod), self.simulator.cluster);
        let mut all = Vec::new();
        for (number, pool) in cluster.pools.iter_enumerated() {
            let template = cluster.offers.templates.iter().position(|template| template.pool == number);
            let Some(template) = template else {
                all.push((number, PoolRefusal::Sure(without_template(cluster, pod, number, pool))));
                continue;
            };
            // Of the terms of its node affinity the one says most with which it gets farthest.
            let tried = self.as_autoscaler(|this| {
                let tried = levels.by_terms().iter().map(|level| {
                    let why = this
                        .on_next(template as u32, |simulator, node| Ok(simulator.fresh_node_refusal(node, pod, level)));
                    why.unwrap_or_else(|_| Some(PoolRefusal::Sure(over_limits())))
                });
                tried.flatten().max_by_key(|off| match off {
                    PoolRefusal::Sure(why) => {
                        (false, why.reason != Reason::NodeAffinity, why.reason == Reason::Devices)
                    }
                    PoolRefusal::Unpredictable(_) => (true, true, true),
                })
            });
            let tried = match tried {
                // The limits are the news only where they are all that is in the way.
                Some(PoolRefusal::Sure(why))
                    if matches!(why.reason, Reason::PoolLimits | Reason::NoInstanceType | Reason::Devices) =>
                {
                    let unlimited =
                        NewNode::unlimited(cluster, template as u32, crate::fresh::host_name(self.fresh.len() as u32));
                    self.as_autoscaler(|this| {
                        let off: Option<Vec<PoolRefusal>> = levels
                            .by_terms()
                            .iter()
                            .map(|level| this.simulator.fresh_node_refusal(&unlimited, pod, level))
                            .collect();
                        match off {
                            None => Some(PoolRefusal::Sure(over_limits())),
                            Some(off) if why.reason == Reason::PoolLimits => off.into_iter().next(),
                            Some(_) => Some(PoolRefusal::Sure(why)),
                        }
                    })
                }
                other => other,
            };
            all.extend(tried.map(|off| (number, off)));
        }
        all
    }
}

fn over_limits() -> Why {
    Why { reason: Reason::PoolLimits, message: "its limits leave no room for a node that would do".to_owned() }
}

/// Why a pool has no next node at all.
fn without_template(cluster: &Cluster, pod: PodId, number: PoolId, pool: &Pool) -> Why {
    let without_types = cluster.offers.without_types.iter().find(|template| template.pool == number);
    if let Some(why) = without_types.and_then(|template| untolerated(cluster, template, pod)) {
        return why;
    }
    let (reason, message) = match pool.kind {
        _ if without_types.is_some() => {
            (Reason::NoInstanceType, "no type is known that it allows and that can be had; --instance-types names them")
        }
        _ if pool.is_static() => (Reason::PoolLimits, "it has a fixed number of nodes (replicas)"),
        PoolKind::NodePool if pool.object.is_none() => (Reason::NoInstanceType, "the NodePool is gone"),
        _ => {
            (Reason::NoInstanceType, "Karpenter launches nothing for a NodePool that is not Ready or is being deleted")
        }
    };
    Why { reason, message: message.to_owned() }
}

fn untolerated(cluster: &Cluster, template: &Template, pod: PodId) -> Option<Why> {
    let taint = cluster.untolerated(&template.taints, pod)?;
    Some(Why { reason: Reason::Taints, message: format!("it does not tolerate the taint {taint}") })
}

impl Simulator<'_> {
    /// What keeps a pod off a fresh node, if anything does.
    fn fresh_node_refusal(&self, node: &NewNode, pod: PodId, level: &Level) -> Option<PoolRefusal> {
        let cluster = self.cluster;
        let (reason, message) = match self.with(node, pod, level).err()? {
            Refusal::Taints => {
                return untolerated(cluster, &cluster.offers.templates[node.template as usize], pod)
                    .map(PoolRefusal::Sure);
            }
            Refusal::NodeAffinity => {
                (Reason::NodeAffinity, "its node selector or affinity allows no fresh node".to_owned())
            }
            Refusal::VolumeAffinity => {
                (Reason::VolumeAffinity, "its volume cannot be reached from a fresh node".to_owned())
            }
            Refusal::HostPorts => (Reason::HostPorts, "a pod that comes with each node has its host port".to_owned()),
            Refusal::Topology => self.broken_rule(node, pod, level),
            Refusal::PoolLimits | Refusal::Isolation => return Some(PoolRefusal::Sure(over_limits())),
            Refusal::NoInstanceType => self.no_type(node, pod, level),
            Refusal::SharedClaim => (Reason::Devices, self.allocation_conflict_on_fresh(node, pod).unwrap_or_default()),
            Refusal::Devices => {
                let node = self.without_claims(node, pod, level).ok()?;
                match node.why_no_devices(cluster, self.claiming(pod)?) {
                    Ok(message) => (Reason::Devices, message),
                    Err(uncertainty) => return Some(PoolRefusal::Unpredictable(uncertainty)),
                }
            }
        };
        Some(PoolRefusal::Sure(Why { reason, message }))
    }

    fn broken_rule(&self, node: &NewNode, pod: PodId, level: &Level) -> (Reason, String) {
        let mut requirements = node.requirements.clone();
        requirements.add_all(&self.cluster.names, &level.requirements);
        let broken = self.narrowed(&self.cluster.pods[pod], level, &requirements).err();
        let (reason, message) = match broken.map(|group| self.cluster.topology.groups[group as usize].kind) {
            Some(GroupKind::Affinity) => (Reason::PodAffinity, "it has to be with pods that a fresh node is not near"),
            Some(GroupKind::AntiAffinity { .. } | GroupKind::Repelling) => {
                (Reason::PodAntiAffinity, "it cannot be near pods that a fresh node is near")
            }
            _ => (Reason::TopologySpread, "its topology spread constraints allow no fresh node"),
        };
        (reason, message.to_owned())
    }

    fn no_type(&self, node: &NewNode, pod: PodId, level: &Level) -> (Reason, String) {
        let cluster = self.cluster;
        let mut allowed = node.clone();
        allowed.types.retain(|(number, _)| {
            cluster.offers.types[*number as usize].requirements.meet(&cluster.names, &level.requirements)
        });
        if allowed.types.is_empty() {
            return (Reason::NodeAffinity, "its node selector or affinity allows none of the pool's types".to_owned());
        }
        let left = allowed.most_left(cluster);
        let mut requests = cluster.shape(&cluster.pods[pod]).requests.iter();
        let message = match requests.find(|(resource, amount)| *amount > left[resource.0 as usize]) {
            Some((resource, amount)) => {
                let name = cluster.text(cluster.resources[resource.0 as usize]);
                let [asked, left] = [*amount, left[resource.0 as usize]].map(|amount| humanize(name, amount));
                format!("it asks for {asked} {name}, and the most that a fresh node has left is {left}")
            }
            None => "no type that is large enough can be had where it has to be".to_owned(),
        };
        (Reason::NoInstanceType, message)
    }
}
