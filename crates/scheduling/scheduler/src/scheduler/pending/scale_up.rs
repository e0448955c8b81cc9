//! Adds nodes to node groups as Cluster Autoscaler does (`core/scaleup/orchestrator`, `estimator`).
//!
//! The autoscaler packs all pending pods onto new nodes of each group, and lets its expanders choose one group. It
//! repeats that for the pods that remain.

use std::collections::{HashMap, HashSet};

use super::expander::{self, Expansion};
use super::{Assignment, Scheduler};
use crate::ids::PodId;
use crate::model::{Cluster, PoolKind, Resource};

/// Topology spread over one group for each zone needs a round for every few pods. After this many rounds, each pod gets
/// the first group that accepts it.
const MAX_ROUNDS: usize = 64;

/// The pools in which a node can be launched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Growth {
    AnyPool,
    NodePools,
    Template(u32),
}

impl Growth {
    pub(super) fn allows(self, cluster: &Cluster, template: u32) -> bool {
        match self {
            Self::AnyPool => true,
            Self::NodePools => {
                let pool = cluster.offers.templates[template as usize].pool;
                cluster.pools[pool].kind == PoolKind::NodePool
            }
            Self::Template(only) => only == template,
        }
    }
}

impl Scheduler<'_> {
    /// Launches no node in a node group until [`Self::scale_up`] is called.
    pub(crate) fn defer_node_groups(&mut self) {
        if !self.group_templates().is_empty() {
            self.growth = Growth::NodePools;
        }
    }

    /// Returns whether a node group may still grow for the pod that the existing nodes have just rejected.
    pub(crate) fn awaits_scale_up(&self) -> bool {
        self.growth == Growth::NodePools && !self.selector_failed
    }

    /// Grows node groups for these pods, which are in queue order. Returns the placements.
    pub(crate) fn scale_up(&mut self, mut pods: Vec<PodId>) -> HashMap<PodId, Assignment> {
        self.selector_failed = false;
        pods.retain(|pod| !self.is_expendable(*pod));

        let templates = self.group_templates();
        let mut placed = HashMap::new();
        for _ in 0..MAX_ROUNDS {
            let options = templates
                .iter()
                .filter_map(|template| self.estimate(*template, &pods))
                .collect();
            let Some((best, doubt)) = expander::choose(self.state.cluster, options) else {
                break;
            };
            if self.uncertain_choice.is_none() {
                self.uncertain_choice = doubt;
            }

            let order = self.packing_order(&best, &pods);
            placed.extend(self.pack(best.template, &order, true));
            pods.retain(|pod| !placed.contains_key(pod));
        }

        self.growth = Growth::AnyPool;
        placed
    }

    /// Returns the order in which pods are placed on the new nodes of the chosen group.
    fn packing_order(&self, expansion: &Expansion, pods: &[PodId]) -> Vec<PodId> {
        // kube-scheduler gives the nodes to the first pods in the queue, which matters if pods can exclude each other.
        let may_exclude_each_other =
            expansion.is_limited || pods.iter().any(|pod| self.has_pod_affinity(*pod));
        if may_exclude_each_other {
            pods.to_vec()
        } else {
            self.largest_first(expansion.template, pods)
        }
    }

    fn has_pod_affinity(&self, pod: PodId) -> bool {
        let cluster = self.state.cluster;
        let rules = cluster.topology.rules_of(&cluster.pods[pod]);
        !rules.affinity.is_empty() || !rules.anti_affinity.is_empty()
    }

    /// Returns the templates of the node groups.
    fn group_templates(&self) -> Vec<u32> {
        let cluster = self.state.cluster;
        (0..cluster.offers.templates.len() as u32)
            .filter(|index| !Growth::NodePools.allows(cluster, *index))
            .collect()
    }

    /// Returns what growing one group would achieve, or `None` if the group would get no node. Keeps no placement.
    fn estimate(&mut self, template: u32, pods: &[PodId]) -> Option<Expansion> {
        if pods.is_empty() {
            return None;
        }

        let order = self.largest_first(template, pods);
        let nodes_before = self.new_nodes.len();
        let expansion = self.trial(|this| {
            let placed = this.pack(template, &order, false);

            let total_request = |resource| {
                placed
                    .iter()
                    .map(|(pod, _)| this.state.request(*pod, resource) as f64)
                    .sum()
            };
            let is_full =
                this.is_at_max_size(&this.state.cluster.offers.templates[template as usize]);
            Expansion {
                template,
                nodes: this.new_nodes.len() - nodes_before,
                pods: placed.len(),
                requests: Resource::CPU_AND_MEMORY.map(total_request),
                is_limited: is_full && placed.len() < pods.len(),
            }
        });
        (expansion.nodes > 0).then_some(expansion)
    }

    /// Runs `action`, and then reverts its placements and the nodes that it launched.
    fn trial<T>(&mut self, action: impl FnOnce(&mut Self) -> T) -> T {
        let log = self.state.start_trial();
        let new_nodes = self.new_nodes.clone();
        let usage = self.usage.clone();
        let unreserved = self.unreserved.clone();

        let result = action(self);

        // The state does not log the DaemonSet pods of new nodes.
        for node in &self.new_nodes[new_nodes.len()..] {
            self.state.count_daemons(node, -1);
        }
        self.state.end_trial(log);
        self.new_nodes = new_nodes;
        self.usage = usage;
        self.unreserved = unreserved;
        self.forget_refusals();

        result
    }

    /// Places pods in order, and launches nodes from one template. With `retries_existing`, a pod that
    /// [may fit later](Self::may_fit_later) tries the existing nodes first.
    fn pack(
        &mut self,
        template: u32,
        pods: &[PodId],
        retries_existing: bool,
    ) -> Vec<(PodId, Assignment)> {
        self.growth = Growth::Template(template);

        let mut placed = Vec::new();
        let mut refused = HashSet::new();
        for &pod in pods {
            let key = self.state.cluster.pods[pod].placement_key();
            // An earlier pod can have taken one of this pod's ReadWriteOncePod claims.
            if refused.contains(&key) || self.blocker(pod).is_some() {
                continue;
            }

            let existing = if retries_existing && self.may_fit_later(pod) {
                self.place_on_node(pod)
            } else {
                None
            };
            match existing.or_else(|| self.place_on_new_node(pod)) {
                Some(placement) => placed.push((pod, placement)),
                None => {
                    refused.insert(key);
                }
            }
        }
        placed
    }

    /// Sorts pods by their share of a node's CPU and memory (`estimator/decreasing_pod_orderer.go`).
    fn largest_first(&self, template: u32, pods: &[PodId]) -> Vec<PodId> {
        let mut pods = pods.to_vec();
        let Some(instance_type) = self.state.cluster.offers.first_type(template) else {
            return pods;
        };

        let share = |pod, resource: Resource| {
            let allocatable = instance_type.allocatable[usize::from(resource.0)].max(1);
            self.state.request(pod, resource) as f64 / allocatable as f64
        };
        let [cpu, memory] = Resource::CPU_AND_MEMORY;
        let size = |pod| share(pod, cpu) + share(pod, memory);
        pods.sort_by(|one, other| size(*other).total_cmp(&size(*one)));
        pods
    }
}
