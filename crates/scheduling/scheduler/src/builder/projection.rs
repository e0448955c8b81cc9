//! Projects a cluster into the future: removes nodes, launches nodes and moves pods, and then builds the model again.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use belay_kube_rules::eviction::{Controller, PodState};
use belay_kube_rules::labels::{HOSTNAME, KARPENTER_INITIALIZED, KARPENTER_REGISTERED};
use belay_objects as objects;
use belay_objects::{Meta, Options, Quantity, Resources};
use jiff::Timestamp;

use super::node::true_condition;
use super::pod::PodEntry;
use super::prices::FixedPrices;
use super::{Builder, Purpose, ReviewedBuilder, dependent_labels};
use crate::ids::{NodeId, PodId, PoolId};
use crate::model::Cluster;
use crate::model::daemons::Daemon;
use crate::names::Name;

/// A node to launch, with one value for each label.
#[derive(Debug)]
pub struct Launch {
    pub name: String,
    pub pool: PoolId,
    pub labels: BTreeMap<String, String>,
    /// An index into `Offers::types`.
    pub instance_type: u32,
    pub daemons: Vec<Arc<Daemon>>,
    pub price: f64,
    /// A node that it replaces, whose volume limits it is assumed to have.
    pub replaces: NodeId,
}

/// Changes to a cluster. The IDs refer to its most recent model.
#[derive(Debug, Default)]
pub struct Changes {
    pub removed: Vec<NodeId>,
    pub launched: Vec<Launch>,
    /// Each pod with the name of its new node.
    pub moved: Vec<(PodId, String)>,
}

/// A cluster's objects after the changes so far.
#[derive(Clone, Debug)]
pub struct Projection {
    reviewed: ReviewedBuilder,
    /// Nodes that received pods with devices. The allocations are not recorded, so their free devices are unknown.
    with_unknown_devices: HashSet<Name>,
}

impl Projection {
    /// Returns the projection and the model of the unchanged cluster.
    pub fn new(builder: Builder, now: Timestamp, options: Options) -> (Self, Cluster) {
        let (mut reviewed, _) = builder.review_replacements();
        let (cluster, input) = reviewed.clone().finish_for(Purpose::Plan, now, options);

        let builder = &mut reviewed.builder;
        builder.known_types.fixed_prices = Some(FixedPrices::new(&cluster));
        builder.known_types.types = input.types;
        builder.nodes.dedicated = Some(cluster.dedicated.clone());

        let projection = Self {
            reviewed,
            with_unknown_devices: HashSet::new(),
        };
        (projection, cluster)
    }

    /// Returns a model of the objects after the changes so far.
    pub fn model(&self, now: Timestamp, options: Options) -> Cluster {
        self.clone().into_model(now, options)
    }

    /// Applies the changes to `cluster`, which must be the most recent model, and returns the next model.
    pub fn apply(&mut self, cluster: Cluster, changes: &Changes) -> Cluster {
        self.record(&cluster, changes);

        let now = cluster.now;
        let options = cluster.options.clone();
        // Free the old model first, so that only one is in memory.
        drop(cluster);
        self.model(now, options)
    }

    /// Like [`Self::apply`], but leaves the projection unchanged.
    pub fn preview(&self, cluster: &Cluster, changes: &Changes) -> Cluster {
        let mut copy = self.clone();
        copy.record(cluster, changes);
        copy.into_model(cluster.now, cluster.options.clone())
    }

    /// Updates the builder's nodes and pods, so that the next model has the changes. `cluster` must be the most recent
    /// model.
    fn record(&mut self, cluster: &Cluster, changes: &Changes) {
        // The changes refer to names, resources and DaemonSet shapes that were interned while the model was built.
        self.reviewed.builder.interner.update_from(cluster);

        for launch in &changes.launched {
            self.reviewed.launch(cluster, launch);
        }

        let builder = &mut self.reviewed.builder;
        for (pod, to) in &changes.moved {
            let pod = &cluster.pods[*pod];
            let to = builder.interner.names.intern(to);
            builder.pods.move_to((pod.namespace, pod.name), to);
            if pod.devices.is_some() {
                self.with_unknown_devices.insert(to);
            }
        }

        self.reviewed.remove_nodes(cluster, &changes.removed);
    }

    fn into_model(self, now: Timestamp, options: Options) -> Cluster {
        let (mut next, _) = self.reviewed.finish_for(Purpose::Plan, now, options);
        for (id, node) in next.nodes.iter_enumerated() {
            if self.with_unknown_devices.contains(&node.name) {
                next.devices.unknown.insert(id);
            }
        }
        next
    }
}

impl ReviewedBuilder {
    /// Adds an initialized Karpenter node with its NodeClaim and its DaemonSet pods.
    fn launch(&mut self, cluster: &Cluster, launch: &Launch) {
        let builder = &mut self.builder;
        let name = &launch.name;
        builder.nodes.add_with_claim(launched_node(cluster, launch));
        builder
            .storage
            .copy_csi_node(cluster.node_name(launch.replaces), name);
        if let Some(prices) = &mut builder.known_types.fixed_prices {
            prices.add_node(name, launch.price, &cluster.nodes[launch.replaces]);
        }

        let names = &mut builder.interner.names;
        let node = names.intern(name);
        for daemon in &launch.daemons {
            let pod = names.intern(&format!("{}-{name}", cluster.text(daemon.name)));
            let entry =
                PodEntry::pending(daemon.namespace, pod, daemon.shape, Controller::DaemonSet);
            builder.pods.push(PodEntry {
                node,
                owner: daemon.name,
                workload: daemon.name,
                priority: daemon.priority,
                eviction: PodState::running(Controller::DaemonSet),
                ..entry
            });
        }
    }

    /// Removes nodes with their NodeClaims and their remaining pods.
    fn remove_nodes(&mut self, cluster: &Cluster, nodes: &[NodeId]) {
        let builder = &mut self.builder;
        builder
            .nodes
            .remove(nodes.iter().map(|node| cluster.node_name(*node)));

        let names: HashSet<Name> = nodes.iter().map(|node| cluster.nodes[*node].name).collect();
        builder.pods.remove_from_nodes(&names);
    }
}

/// Returns the Node object of a launch, as it is once Karpenter has initialized it.
fn launched_node(cluster: &Cluster, launch: &Launch) -> objects::Node {
    let name = &launch.name;
    let mut labels = launch.labels.clone();
    let lifecycle = [
        (HOSTNAME, &**name),
        (KARPENTER_REGISTERED, "true"),
        (KARPENTER_INITIALIZED, "true"),
    ];
    labels.extend(lifecycle.map(|(key, value)| (key.to_owned(), value.to_owned())));
    dependent_labels::add_to(cluster, &mut labels);

    let mut node = objects::Node {
        metadata: Meta {
            name: name.clone(),
            labels,
            ..Meta::default()
        },
        ..Default::default()
    };
    node.spec.provider_id.clone_from(name);
    if let Some(pool) = &cluster.pools[launch.pool].object {
        node.spec.taints.clone_from(&pool.spec.template.spec.taints);
    }

    let instance_type = &cluster.offers.types[launch.instance_type as usize];
    node.status.capacity = named_amounts(cluster, &instance_type.capacity);
    node.status.allocatable = named_amounts(cluster, &instance_type.allocatable);
    node.status.conditions = vec![true_condition("Ready")];
    // As in the simulation, a new node is assumed to declare every feature.
    node.status.declared_features = cluster
        .declared_features
        .keys()
        .copied()
        .map(str::to_owned)
        .collect();
    node
}

/// Converts one amount for each resource of the model to the positive amounts by name.
fn named_amounts(cluster: &Cluster, amounts: &[i64]) -> Resources {
    cluster
        .resources
        .iter()
        .zip(amounts)
        .filter(|(_, amount)| **amount > 0)
        .map(|(name, amount)| {
            (
                cluster.text(*name).to_owned(),
                Quantity::from_milli(*amount),
            )
        })
        .collect()
}
