//! Prepares the objects for a drain simulation, in which cordons, budgets and the set of nodes change.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use belay_core::duration;
use belay_core::eviction::PodState;
use belay_core::labels::HOSTNAME;
use belay_core::taints::UNSCHEDULABLE;
use belay_objects::{Condition, Node, Options, PodDisruptionBudget};
use jiff::{SignedDuration, Timestamp};

use super::Builder;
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
        let sources = self.nodes.values().cloned().map(NodeSource::from_node);
        let mut sources: Vec<NodeSource> = sources.collect();
        self.infer_groups(&mut sources, options);
        sources
            .iter()
            .filter_map(|source| Some((source.node.metadata.name.clone(), source.pool(options)?.0)))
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
        let claims = self
            .claims
            .values()
            .filter(|claim| !claim.status.provider_id.is_empty());
        let by_provider_id: HashMap<&str, &str> = claims
            .map(|claim| {
                (
                    &*claim.status.provider_id,
                    &*claim.spec.termination_grace_period,
                )
            })
            .collect();
        let period = |node: &Node| duration::parse(by_provider_id.get(&*node.spec.provider_id)?);
        self.nodes
            .iter()
            .filter_map(|(name, node)| Some((name.clone(), period(node)?)))
            .collect()
    }

    /// Uncordons all nodes, and returns the names of those that were cordoned.
    pub(crate) fn take_cordons(&mut self) -> Vec<String> {
        let mut cordoned = Vec::new();
        for (name, node) in &mut self.nodes {
            let taint_count = node.spec.taints.len();
            node.spec
                .taints
                .retain(|taint| taint.key != UNSCHEDULABLE || taint.effect != "NoSchedule");
            if std::mem::take(&mut node.spec.unschedulable) || node.spec.taints.len() < taint_count
            {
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
            let Some(mut surge_node) = self.nodes.get(name).cloned() else {
                continue;
            };
            let mut surge_node_name = format!("{name}-surge");
            while self.nodes.contains_key(&surge_node_name) {
                surge_node_name.push_str("-surge");
            }
            rename(&mut surge_node, &surge_node_name);
            surge_node.metadata.creation_timestamp = None;
            surge_node.metadata.deletion_timestamp = Some(now);
            surge_node.spec.provider_id.clear();
            let interner = &mut self.names;
            surge_node
                .spec
                .taints
                .retain(|taint| !Taint::from_object(interner, taint).is_ephemeral(interner));
            surge_node.status.conditions = vec![Condition {
                type_: "Ready".into(),
                status: "True".into(),
                ..Condition::default()
            }];
            if let Some(limits) = self.storage.csi_nodes.get(name).cloned() {
                self.storage
                    .csi_nodes
                    .insert(surge_node_name.clone(), limits);
            }
            self.nodes.insert(surge_node_name.clone(), surge_node);
            pairs.push((name.clone(), surge_node_name));
        }
        self.copy_devices(&pairs);
        self.copy_daemon_pods(&pairs);
        pairs
    }

    fn copy_devices(&mut self, pairs: &[(String, String)]) {
        let published = PublishedDevices::new(&self.devices);
        let mut slices = Vec::new();
        for (node, surge_node) in pairs {
            let specs = published.slices_for_node(node).into_iter().enumerate();
            slices.extend(specs.map(|(index, spec)| slice_for_node(surge_node, index, spec)));
        }
        self.devices.slices.extend(
            slices
                .into_iter()
                .map(|slice| (slice.metadata.name.clone(), slice)),
        );
    }

    /// Copies the DaemonSet and static pods of each node to its surge node, without their volumes and claims.
    fn copy_daemon_pods(&mut self, pairs: &[(String, String)]) {
        let surge_nodes: HashMap<Name, Name> = pairs
            .iter()
            .map(|(node, surge_node)| (self.names.intern(node), self.names.intern(surge_node)))
            .collect();
        let daemons = self
            .pods
            .iter()
            .filter(|pod| pod.eviction.controller.is_skipped_by_drains());
        let copies = daemons
            .filter(|pod| !pod.is_gone && !pod.eviction.is_terminating)
            .filter_map(|pod| {
                Some(PodEntry {
                    node: *surge_nodes.get(&pod.node)?,
                    owner: pod.owner,
                    priority: pod.priority,
                    eviction: PodState::running(pod.eviction.controller),
                    ..PodEntry::pending(pod.namespace, pod.name, pod.shape, pod.eviction.controller)
                })
            });
        let mut copies: Vec<_> = copies.map(Arc::new).collect();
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
