//! Prepares the objects for a drain simulation, in which cordons, budgets and the set of nodes change.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use belay_kube_rules::duration;
use belay_kube_rules::eviction::PodState;
use belay_kube_rules::labels::HOSTNAME;
use belay_kube_rules::taints::UNSCHEDULABLE;
use belay_objects::{Node, Options, PodDisruptionBudget};
use jiff::{SignedDuration, Timestamp};

use super::Builder;
use super::node::true_condition;
use super::pod::PodEntry;
use super::source::NodeSource;
use super::starting::slice_for_node;
use crate::model::Taint;
use crate::names::Name;
use crate::new_node::published::PublishedDevices;
use crate::new_node::reference_node::is_zonal;

impl Builder {
    /// Returns the Node objects by name.
    pub(crate) fn node_objects(&self) -> &BTreeMap<String, Node> {
        &self.nodes
    }

    /// Returns the NodePool or node group of each Node object that has one, by node name.
    pub(crate) fn pools_by_node(&self, options: &Options) -> BTreeMap<String, String> {
        let mut sources: Vec<NodeSource> = self
            .nodes
            .values()
            .cloned()
            .map(NodeSource::from_node)
            .collect();
        self.infer_groups(&mut sources, options);

        sources
            .iter()
            .filter_map(|source| {
                let (pool, _) = source.pool(options)?;
                Some((source.node.metadata.name.clone(), pool))
            })
            .collect()
    }

    /// Returns the PodDisruptionBudgets in the order of the model's table: sorted by namespace and name.
    pub(crate) fn budget_objects(&self) -> Vec<PodDisruptionBudget> {
        self.budgets
            .values()
            .map(|budget| (**budget).clone())
            .collect()
    }

    /// Returns the `terminationGracePeriod` of each Node object whose NodeClaim has one, by node name.
    pub(crate) fn termination_grace_periods(&self) -> Vec<(String, SignedDuration)> {
        let by_provider_id: HashMap<&str, &str> = self
            .node_claims
            .values()
            .filter(|claim| !claim.status.provider_id.is_empty())
            .map(|claim| {
                (
                    &*claim.status.provider_id,
                    &*claim.spec.termination_grace_period,
                )
            })
            .collect();

        let mut periods = Vec::new();
        for (name, node) in &self.nodes {
            if let Some(text) = by_provider_id.get(&*node.spec.provider_id)
                && let Some(period) = duration::parse(text)
            {
                periods.push((name.clone(), period));
            }
        }
        periods
    }

    /// Uncordons all nodes, and returns the names of those that were cordoned.
    pub(crate) fn take_cordons(&mut self) -> Vec<String> {
        let mut cordoned = Vec::new();
        for (name, node) in &mut self.nodes {
            let taint_count = node.spec.taints.len();
            node.spec
                .taints
                .retain(|taint| taint.key != UNSCHEDULABLE || taint.effect != "NoSchedule");
            let was_tainted = node.spec.taints.len() < taint_count;
            let was_unschedulable = std::mem::take(&mut node.spec.unschedulable);

            if was_tainted || was_unschedulable {
                cordoned.push(name.clone());
            }
        }
        cordoned
    }

    /// Adds a surge node for each of these nodes, and returns pairs of the node's name and the surge node's name.
    ///
    /// The surge nodes are marked as deleted, so that they do not count toward a pool's limits and are not used to predict
    /// a pool's next node.
    pub(crate) fn add_surge_nodes(
        &mut self,
        nodes: &[String],
        now: Timestamp,
    ) -> Vec<(String, String)> {
        let mut pairs = Vec::with_capacity(nodes.len());
        for name in nodes {
            if let Some(surge_name) = self.add_surge_node(name, now) {
                pairs.push((name.clone(), surge_name));
            }
        }

        self.copy_devices(&pairs);
        self.copy_daemon_pods(&pairs);
        pairs
    }

    /// Adds a Ready copy of a node, with the same volume limits. Returns its name, or `None` if the node is unknown.
    fn add_surge_node(&mut self, name: &str, now: Timestamp) -> Option<String> {
        let mut node = self.nodes.get(name)?.clone();
        let mut surge_name = format!("{name}-surge");
        while self.nodes.contains_key(&surge_name) {
            surge_name.push_str("-surge");
        }

        rename(&mut node, &surge_name);
        node.metadata.creation_timestamp = None;
        node.metadata.deletion_timestamp = Some(now);
        node.spec.provider_id.clear();
        node.spec
            .taints
            .retain(|taint| !Taint::from_object(&mut self.names, taint).is_ephemeral(&self.names));
        node.status.conditions = vec![true_condition("Ready")];

        self.storage.copy_csi_node(name, &surge_name);
        self.nodes.insert(surge_name.clone(), node);
        Some(surge_name)
    }

    /// Copies the ResourceSlices of each node to its surge node.
    fn copy_devices(&mut self, pairs: &[(String, String)]) {
        let published = PublishedDevices::new(&self.devices);
        let mut slices = Vec::new();
        for (node, surge_node) in pairs {
            let specs = published.slices_for_node(node).into_iter().enumerate();
            slices.extend(specs.map(|(index, spec)| slice_for_node(surge_node, index, spec)));
        }
        self.add_slices(slices);
    }

    /// Copies the DaemonSet and static pods of each node to its surge node, without their volumes and claims. Skips
    /// terminating pods.
    fn copy_daemon_pods(&mut self, pairs: &[(String, String)]) {
        let surge_nodes: HashMap<Name, Name> = pairs
            .iter()
            .map(|(node, surge_node)| (self.names.intern(node), self.names.intern(surge_node)))
            .collect();

        let mut copies = Vec::new();
        for pod in &self.pods {
            let controller = pod.eviction.controller;
            let is_active = !pod.is_gone && !pod.eviction.is_terminating;
            if controller.is_skipped_by_drains()
                && is_active
                && let Some(surge_node) = surge_nodes.get(&pod.node)
            {
                copies.push(Arc::new(PodEntry {
                    node: *surge_node,
                    owner: pod.owner,
                    priority: pod.priority,
                    eviction: PodState::running(controller),
                    ..PodEntry::pending(pod.namespace, pod.name, pod.shape, controller)
                }));
            }
        }
        self.pods.append(&mut copies);
    }
}

/// Changes a node's name, and the labels that identify the node, such as `topology.topolvm.io/node`.
pub(super) fn rename(node: &mut Node, name: &str) {
    let previous = std::mem::replace(&mut node.metadata.name, name.to_owned());
    for (key, value) in &mut node.metadata.labels {
        if key == HOSTNAME || (*value == previous && !is_zonal(key)) {
            name.clone_into(value);
        }
    }
}
