//! Explains why a pending pod does not fit on each existing node, or on a new node in each pool.

use belay_plan_types::{Because, Reason, ReasonDetail};

use super::Scheduler;
use super::refusals::{Refusal, untolerated};
use crate::ids::{NodeId, PodId, PoolId};
use crate::model::PoolKind;
use crate::model::overhead::Uncertainty;
use crate::new_node::{LimitUsage, NewNode, host_name};
use crate::node_set::NodeSet;
use crate::scheduler::level::Level;

/// The reason why a pod does not fit on a pool's new nodes.
#[derive(Clone, Debug)]
pub(crate) enum PoolRefusal {
    Certain(ReasonDetail),
    Unpredictable(Uncertainty),
}

impl Scheduler<'_> {
    /// Returns one entry per reason, most common first. Each node is attributed to the first kube-scheduler plugin that
    /// rejects it.
    pub(crate) fn node_refusals(&self, pod: PodId) -> Vec<Because> {
        let all = self.state.cluster.selection.all();
        self.refusals_among(pod, all)
    }

    /// Like [`Self::node_refusals`], but only for the nodes in `remaining`.
    pub(in crate::scheduler) fn refusals_among(
        &self,
        pod: PodId,
        mut remaining: NodeSet,
    ) -> Vec<Because> {
        let cluster = self.state.cluster;
        let levels = self.state.levels();
        let cycle = self.cycle(pod, levels.required(pod));
        let entry = |reason, nodes: &[NodeId], example, message| {
            let example = Some(cluster.node_name(example).to_owned());
            Because {
                reason,
                nodes: Some(nodes.len()),
                example,
                node_pool: None,
                message,
            }
        };
        let mut reject = |passing: &NodeSet| -> Vec<NodeId> {
            let mut rejected = remaining.clone();
            rejected.subtract(passing);
            remaining.intersect_with(passing);
            rejected.iter().collect()
        };
        let mut entries = Vec::new();
        for (filter, passing) in cycle.passing_by_filter() {
            let nodes = reject(&passing);
            if !nodes.is_empty()
                && let Some(example) = filter.example_node(&cycle, &nodes)
            {
                entries.push(entry(
                    filter.reason(),
                    &nodes,
                    example,
                    cycle.refusal_message(filter, &nodes),
                ));
            }
        }
        // Unlike kube-scheduler, exclude nodes that are being removed but are not tainted yet.
        let deleting = reject(self.state.present());
        if let Some(cordoned) = entries
            .iter_mut()
            .find(|other| other.reason == Reason::Unschedulable)
        {
            cordoned.nodes = cordoned.nodes.map(|count| count + deleting.len());
        } else if let Some(&example) = deleting.first() {
            let message = format!("{} is being removed", cluster.node_name(example));
            entries.push(entry(Reason::Unschedulable, &deleting, example, message));
        }
        entries.sort_by_key(|one| std::cmp::Reverse(one.nodes));
        entries
    }

    /// Returns why each pool cannot launch a node for the pod, sorted by pool name.
    pub(crate) fn pool_refusals(&mut self, pod: PodId) -> Vec<(PoolId, PoolRefusal)> {
        let refusals =
            self.refusals_by_pool(pod)
                .into_iter()
                .map(|(pool, refusal)| match refusal {
                    Refusal::Certain(why) | Refusal::Label(_, why) => {
                        (pool, PoolRefusal::Certain(why))
                    }
                    Refusal::Devices(uncertainty) => {
                        (pool, PoolRefusal::Unpredictable(uncertainty))
                    }
                });
        refusals.collect()
    }

    /// Returns, for each pool, the refusal of the template and the node affinity term that pass the most checks.
    pub(super) fn refusals_by_pool(&mut self, pod: PodId) -> Vec<(PoolId, Refusal)> {
        let cluster = self.state.cluster;
        let levels = self.state.levels();
        let mut refusals = Vec::new();
        // Groups that were formed by instance type have no autoscaler that could be asked for a node.
        for pool in cluster.pools.ids().filter(|_| !cluster.has_inferred_groups) {
            let templates = (0..)
                .zip(&cluster.offers.templates)
                .filter(|(_, template)| template.pool == pool);
            let indexes: Vec<u32> = templates.map(|(index, _)| index).collect();
            if indexes.is_empty() {
                refusals.push((pool, Refusal::Certain(self.without_template(pool, pod))));
                continue;
            }
            let best = self.as_autoscaler(|this| {
                let all = indexes
                    .iter()
                    .filter_map(|index| this.template_refusal(*index, pod, levels.by_terms(pod)));
                all.max_by_key(Refusal::rank)
            });
            refusals.extend(best.map(|refusal| (pool, refusal)));
        }
        refusals
    }

    /// Returns why a template launches no node for the pod. Reports limits only if they are the only certain obstacle.
    fn template_refusal(&mut self, index: u32, pod: PodId, levels: &[Level]) -> Option<Refusal> {
        let cluster = self.state.cluster;
        let template = &cluster.offers.templates[index as usize];
        let node = NewNode::unlimited(cluster, index, host_name(self.new_nodes.len() as u32));
        self.state.count_daemons(&node, 1);
        let by_term: Option<Vec<Refusal>> = levels
            .iter()
            .map(|level| self.cycle(pod, level).new_node_refusal(&node))
            .collect();
        self.state.count_daemons(&node, -1);
        let refusal = by_term.and_then(|all| all.into_iter().max_by_key(Refusal::rank));
        let is_limited = match &refusal {
            // A larger type may exist that the input does not show.
            Some(Refusal::Certain(why))
                if why.reason == Reason::NoInstanceType && !template.is_node_group =>
            {
                !cluster.price_info.has_file
                    && self.exceeds_limits(template, &self.launched[index as usize], pod)
            }
            Some(Refusal::Certain(_)) => return refusal,
            Some(_) => self.with_next_node(index, |_, _| Ok(())).is_err(),
            None => levels.iter().all(|level| {
                self.with_next_node(index, |this, node| this.cycle(pod, level).with_pod(node))
                    .is_err()
            }),
        };
        let limits = || {
            is_limited.then(|| self.limits_refusal(template, &self.launched[index as usize], pod))
        };
        self.group_refusal(template, pod)
            .or_else(limits)
            .map(Refusal::Certain)
            .or(refusal)
    }

    /// Explains why a pool cannot launch any node.
    fn without_template(&self, pool_id: PoolId, pod: PodId) -> ReasonDetail {
        let cluster = self.state.cluster;
        let without_types = cluster
            .offers
            .without_types
            .iter()
            .find(|template| template.pool == pool_id);
        if let Some(template) = without_types {
            let unused = LimitUsage::default();
            let limits = || {
                self.exceeds_limits(template, &unused, pod)
                    .then(|| self.limits_refusal(template, &unused, pod))
            };
            if let Some(why) = untolerated(cluster, template, pod).or_else(limits) {
                return why;
            }
        }
        let pool = &cluster.pools[pool_id];
        let (reason, message) = match pool.kind {
            _ if without_types.is_some() => (
                Reason::NoInstanceType,
                "no known, available instance type matches the NodePool's requirements; pass --instance-types FILE",
            ),
            _ if pool.is_static() => (
                Reason::PoolLimits,
                "the NodePool has a fixed number of nodes (spec.replicas)",
            ),
            PoolKind::NodePool if pool.object.is_none() => {
                (Reason::NoInstanceType, "the NodePool no longer exists")
            }
            _ => (
                Reason::NoInstanceType,
                "the NodePool is not Ready or is being deleted, so Karpenter launches no nodes",
            ),
        };
        ReasonDetail {
            reason,
            message: message.to_owned(),
        }
    }
}
