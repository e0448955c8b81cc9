//! Places a pending pod on one of the new nodes, or launches another node for it.

use super::rejections::{DeviceCheck, RejectionKey};
use super::{Assignment, Scheduler};
use crate::ids::PodId;
use crate::model::offers::Template;
use crate::model::overhead::Outcome;
use crate::model::topology::{Counts, GroupKind};
use crate::model::{Cluster, Resource};
use crate::names::Name;
use crate::new_node::{LimitUsage, NewNode, host_name};
use crate::scheduler::filters::{Cycle, NewNodeError};
use crate::scheduler::level::Level;
use crate::scheduler::rules::Component;

/// What the new nodes have left, and what they use of their pools' limits.
#[derive(Clone, Debug)]
pub(super) struct NewNodeUsage {
    /// The number of resources.
    width: usize,
    /// The maximum free resources of each new node, with one row of `width` amounts for each node.
    max_remaining: Vec<i64>,
    /// Indexed by template.
    pub(super) by_template: Vec<LimitUsage>,
    /// The number of new nodes that count toward each of `Offers::max_sizes`.
    pub(super) by_max_size: Vec<usize>,
}

impl NewNodeUsage {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            width: cluster.resources.len(),
            max_remaining: Vec::new(),
            by_template: vec![LimitUsage::default(); cluster.offers.templates.len()],
            by_max_size: vec![0; cluster.offers.max_sizes.len()],
        }
    }

    pub(super) fn clear(&mut self) {
        self.max_remaining.clear();
        self.by_template.fill(LimitUsage::default());
        self.by_max_size.fill(0);
    }

    fn count_toward_limits(&mut self, cluster: &Cluster, node: &NewNode) {
        let template = node.template as usize;
        self.by_template[template].add(cluster, node);
        if let Some(index) = cluster.offers.templates[template].max_size {
            self.by_max_size[index] += 1;
        }
    }

    /// Returns false if one of the requests fits on none of a new node's instance types.
    #[inline]
    fn may_fit(&self, node_index: usize, requests: &[(Resource, i64)]) -> bool {
        let remaining = &self.max_remaining[node_index * self.width..][..self.width];
        requests
            .iter()
            .all(|(resource, amount)| *amount <= remaining[resource.0 as usize])
    }
}

/// One attempt to find a new node for a pod. Each attempt relaxes the pod's constraints further.
#[derive(Clone, Copy)]
struct Stage<'a> {
    /// The position among the pod's attempts.
    index: usize,
    level: &'a Level,
    allows_node_groups: bool,
}

impl Stage<'_> {
    fn allows(self, template: &Template) -> bool {
        self.allows_node_groups || !template.is_node_group
    }
}

impl Scheduler<'_> {
    /// Places a pod on the first new node that accepts it, or launches another. Returns `None` if no pool launches a
    /// node for the pod, or if one of its device selectors just failed to evaluate.
    pub(crate) fn place_on_new_node(&mut self, pod: PodId) -> Option<Assignment> {
        if std::mem::take(&mut self.selector_failed) {
            return None;
        }

        let (node_index, node) = self.as_autoscaler(|this| this.find_or_launch(pod))?;
        self.state.bind_to_new_node(pod, &node);
        self.store_new_node(node_index, node);
        Some(Assignment::NewNode(node_index))
    }

    /// Runs `action` with Karpenter's rules, under which topology spread also counts domains that have no nodes yet.
    pub(super) fn as_autoscaler<T>(&mut self, action: impl FnOnce(&mut Self) -> T) -> T {
        self.rules.component = Component::Karpenter;
        let result = action(self);
        self.rules.component = Component::KubeScheduler;
        result
    }

    /// Returns a new node with the pod added, and its index in `new_nodes`. A launched node has the next unused index.
    fn find_or_launch(&mut self, pod: PodId) -> Option<(usize, NewNode)> {
        let levels = self.state.levels();
        let with_preferences = levels.with_preferences(pod);
        let without_preferences = levels.by_terms(pod);

        for (index, level) in with_preferences
            .iter()
            .chain(without_preferences)
            .enumerate()
        {
            let stage = Stage {
                index,
                level,
                // Cluster Autoscaler ignores preferences, so only the levels without them apply to node groups.
                allows_node_groups: index >= with_preferences.len(),
            };
            if let Some(found) = self.find_new_node(pod, stage) {
                return Some(found);
            }
            if let Some(node) = self.launch(pod, stage) {
                return Some((self.new_nodes.len(), node));
            }
        }
        None
    }

    /// Replaces or appends the new node at this index.
    fn store_new_node(&mut self, node_index: usize, node: NewNode) {
        let remaining = node.max_remaining(self.state.cluster);
        if node_index == self.new_nodes.len() {
            self.usage.max_remaining.extend(remaining);
            self.new_nodes.push(node);
        } else {
            let width = self.usage.width;
            self.usage.max_remaining[node_index * width..][..width].copy_from_slice(&remaining);
            self.new_nodes[node_index] = node;
        }
    }

    /// Returns the index of the first new node that accepts the pod, and a copy of that node with the pod added.
    fn find_new_node(&mut self, pod: PodId, stage: Stage<'_>) -> Option<(usize, NewNode)> {
        let cluster = self.state.cluster;
        let cycle = Cycle::new(&self.state, self.rules, pod, stage.level);
        let requests = &cycle.shape.requests;
        let rivals = host_anti_affinity_counts(&cycle);
        let may_satisfy_topology_later = may_satisfy_topology_later(&cycle);

        let key = RejectionKey::new(cluster, pod, stage.index);
        let first_open = self.rejections.first_open_node.entry(key).or_default();
        let mut devices = DeviceCheck::new(
            &cycle,
            &mut self.rejections.lacks_devices,
            self.new_nodes.len(),
        );

        for (node_index, node) in self.new_nodes.iter().enumerate().skip(*first_open) {
            // Run the cheap checks first, because there can be thousands of nodes for each of thousands of pods.
            let may_fit = self.usage.may_fit(node_index, requests)
                && devices
                    .as_mut()
                    .is_none_or(|devices| devices.passes(cluster, node_index, node))
                && stage.allows(&cluster.offers.templates[node.template as usize])
                && rivals.iter().all(|counts| counts.get(node.name) == 0)
                && cycle.label_obstacle(node.template).is_none();
            if may_fit {
                match cycle.with_pod(node) {
                    Ok(with_pod) => return Some((node_index, with_pod)),
                    Err(NewNodeError::Topology) if may_satisfy_topology_later => continue,
                    Err(_) => {}
                }
            }

            // Nodes only fill up, so this rejection is permanent.
            if *first_open == node_index {
                *first_open += 1;
            }
        }
        None
    }

    /// Launches a node from the first template that accepts the pod. Returns that node with the pod added.
    fn launch(&mut self, pod: PodId, stage: Stage<'_>) -> Option<NewNode> {
        let cluster = self.state.cluster;
        let template_count = cluster.offers.templates.len() as u32;
        let node = (0..template_count).find_map(|index| self.try_template(index, pod, stage))?;

        self.state.count_daemons(&node, 1);
        self.usage.count_toward_limits(cluster, &node);
        self.reserve_for_daemons(&node);
        Some(node)
    }

    /// Returns a template's next node with the pod added, if its autoscaler would launch that node.
    fn try_template(&mut self, index: u32, pod: PodId, stage: Stage<'_>) -> Option<NewNode> {
        let cluster = self.state.cluster;
        let template = &cluster.offers.templates[index as usize];
        let may_launch = stage.allows(template)
            && self.growth.allows(cluster, index)
            && !self.is_ignored_by(template, pod)
            && self.cycle(pod, stage.level).label_obstacle(index).is_none();
        if !may_launch {
            return None;
        }

        self.next_node_with_pod(index, pod, stage.level).ok()
    }

    /// Returns a template's next node with the pod added. Launches nothing.
    pub(super) fn next_node_with_pod(
        &mut self,
        template: u32,
        pod: PodId,
        level: &Level,
    ) -> Result<NewNode, NewNodeError> {
        let node = self.next_node(template).ok_or(NewNodeError::PoolLimits)?;

        self.state.count_daemons(&node, 1);
        let with_pod = self.cycle(pod, level).with_pod(&node);
        self.state.count_daemons(&node, -1);
        with_pod
    }

    /// Returns a template's next node, which has only its DaemonSet and static pods. `None` if the limits allow none.
    pub(super) fn next_node(&self, template: u32) -> Option<NewNode> {
        let cluster = self.state.cluster;
        if self.is_at_max_size(&cluster.offers.templates[template as usize]) {
            return None;
        }

        let used = &self.usage.by_template[template as usize];
        NewNode::within_limits(cluster, template, &[], used, self.next_node_name())
    }

    pub(super) fn next_node_name(&self) -> Name {
        host_name(self.new_nodes.len() as u32)
    }

    /// Reserves the shared ResourceClaims of the DaemonSet pods that run on a launched node's first instance type.
    fn reserve_for_daemons(&mut self, node: &NewNode) {
        let cluster = self.state.cluster;
        let Some(&first_type) = node.types.first() else {
            return;
        };

        for (daemon, outcome) in &node.daemon_overhead(cluster, first_type).pods {
            let (Outcome::Runs(_), Some(claims_index)) = (outcome, daemon.claims) else {
                continue;
            };
            for (claim, claim_index) in cluster.devices.pod_claims[claims_index as usize].shared() {
                let is_reserved = self.state.reserve_claim(claim_index);
                if !is_reserved {
                    self.unreserved.push((node.template, daemon, claim.name));
                }
            }
        }
    }
}

/// Returns the counts of the pod's anti-affinity groups in which each node is its own domain.
fn host_anti_affinity_counts<'a>(cycle: &Cycle<'a>) -> Vec<&'a Counts> {
    let topology = &cycle.cluster.topology;
    cycle
        .level
        .groups
        .iter()
        .filter(|&&group| {
            topology.domains_of(group).is_host && topology.groups[group].kind.is_anti_affinity()
        })
        .map(|&group| cycle.state.counts(group))
        .collect()
}

/// Returns whether later placements can make a new node satisfy the pod's topology groups.
fn may_satisfy_topology_later(cycle: &Cycle<'_>) -> bool {
    let topology = &cycle.cluster.topology;
    cycle
        .level
        .groups
        .iter()
        .any(|&group| match topology.groups[group].kind {
            GroupKind::Affinity => true,
            // For Karpenter, the minimum over all hosts is always zero, so a host's skew only grows.
            GroupKind::Spread { .. } => !topology.domains_of(group).is_host,
            GroupKind::AntiAffinity { .. } | GroupKind::InverseAntiAffinity => false,
        })
}
