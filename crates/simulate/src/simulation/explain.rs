//! Why a pod finds no place in a plan, in one sentence.

use super::refusals::ORDER;
use super::{Level, Place, Simulator};
use crate::cluster::Pod;
use crate::fresh::Refusal;
use crate::ids::{NodeId, PodId};
use crate::node_set::NodeSet;
use crate::reason::{Reason, Why};

impl Simulator<'_> {
    /// Why a pod has no place as things stand now. What alone keeps it off a node says more than what keeps it off most.
    pub(super) fn why(&mut self, pod: PodId) -> Why {
        let of = &self.cluster.pods[pod];
        if self.has_claims(pod) && self.bounds.keeps_claims {
            let message = "it claims devices, and Karpenter leaves such a pod where it is (search: Prefixes)".into();
            return Why { reason: Reason::Devices, message };
        }
        if let Some(why) = self.lacks_an_object(pod) {
            return why;
        }
        // A pod that needs a new node was not asked to give up its wishes.
        let is_on_new_node = self.placed.iter().any(|(other, place)| *other == pod && *place == Place::NewNode);
        let levels = self.levels_of(of.shape);
        let Some(level) = (if is_on_new_node { levels.first() } else { levels.last() }) else {
            return Why { reason: Reason::Resources, message: String::new() };
        };
        let is_preference = is_on_new_node && levels.len() > 1;
        let refusals = self.refusals(pod, level);
        if let Some(why) = self.held_back(of, &refusals) {
            return why;
        }
        let mut nodes: Vec<NodeId> = self.takes_all.iter().collect();
        // Where it is meant for some nodes, what these lack is the news, however many others there are.
        if nodes.iter().any(|node| level.open.contains(*node)) {
            nodes.retain(|node| {
                level.open.contains(*node) || (level.selected.contains(*node) && self.cluster.nodes[*node].is_cordoned)
            });
        }
        let of_node =
            |node: NodeId| refusals.iter().filter(move |(_, open)| !open.contains(node)).map(|(reason, _)| *reason);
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
        let among: Vec<NodeId> = nodes
            .into_iter()
            .filter(|node| of_node(*node).next() == Some(reason) && (counts != alone || of_node(*node).count() == 1))
            .collect();
        let mut message = self.words(pod, reason, &among);
        if self.is_karpenters
            && !is_on_new_node
            && (among.is_empty() || reason == Reason::Resources)
            && let Some((reason, pools)) = self.why_no_pool(pod, level, among.is_empty())
        {
            return Why { reason, message: format!("{message}, and {pools}") };
        }
        if is_preference && !self.is_rule(pod, reason, &among) {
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
            } else if self.bounds.avoided.as_ref().is_some_and(|avoided| avoided.contains(node)) {
                (Reason::Unschedulable, "empty, and Karpenter may be about to remove it")
            } else {
                return None;
            };
            Some(Why { reason, message: format!("{} would take it, but is {but}", self.cluster.node_name(node)) })
        })
    }

    /// Why no pool has a node for a pod, where that says more than what the nodes that stay lack.
    fn why_no_pool(&self, pod: PodId, level: &Level, is_alone: bool) -> Option<(Reason, String)> {
        let (refusal, template) = self.refused_by_pools(pod, level)?;
        let pool = self.cluster.offers.templates[template as usize].pool;
        let pool = self.cluster.text(self.cluster.pools[pool].name);
        Some(match refusal {
            Refusal::PoolLimits => {
                (Reason::PoolLimits, format!("the limits of the NodePool {pool} leave no room for a new one"))
            }
            Refusal::NoInstanceType | Refusal::HostPorts => {
                (Reason::NoInstanceType, format!("the NodePool {pool} has no type for it that can be had"))
            }
            Refusal::Isolation => (Reason::NoInstanceType, format!("isolation allows no new node of {pool}")),
            _ if !is_alone => return None,
            Refusal::Devices | Refusal::SharedClaim => {
                (Reason::Devices, format!("a new node of the NodePool {pool} is not known to have its devices"))
            }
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
    fn is_rule(&mut self, pod: PodId, reason: Reason, nodes: &[NodeId]) -> bool {
        let levels = self.levels_of(self.cluster.pods[pod].shape);
        let Some(last) = levels.last() else { return true };
        let refusals = self.refusals(pod, last);
        refusals.iter().any(|(other, open)| *other == reason && nodes.iter().any(|node| !open.contains(*node)))
    }
}
