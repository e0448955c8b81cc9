//! Projects a cluster into the future: removes nodes, launches nodes and moves pods, and then builds the model again.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use crate::model::PriceSource;
use belay_kube_rules::PodPhase;
use belay_kube_rules::eviction::{Controller, PodState};
use belay_kube_rules::labels::{HOSTNAME, KARPENTER_INITIALIZED, KARPENTER_REGISTERED};
use belay_objects as objects;
use belay_objects::{Meta, NodeClaim, Options, Quantity, Resources};
use jiff::Timestamp;

use super::node::true_condition;
use super::pod::PodEntry;
use super::prices::NodePrice;
use super::source::NodeSource;
use super::{Builder, Purpose, dependent_labels};
use crate::ids::{NodeId, PodId, PoolId};
use crate::model::Cluster;
use crate::model::daemons::Daemon;
use crate::model::prices::PriceInfo;
use crate::names::Name;

/// The prices of the input. Later models reuse them, because what is inferred from nodes would change with the nodes.
#[derive(Clone, Debug)]
pub(super) struct FixedPrices {
    by_node: HashMap<String, (f64, PriceSource)>,
    pub(super) info: PriceInfo,
}

impl FixedPrices {
    fn new(cluster: &Cluster) -> Self {
        let mut by_node = HashMap::new();
        for node in &cluster.nodes {
            if let Some(price) = node.price.zip(node.price_source) {
                by_node.insert(cluster.text(node.name).to_owned(), price);
            }
        }

        Self {
            by_node,
            info: cluster.price_info.clone(),
        }
    }

    pub(super) fn node_prices(&self, sources: &[NodeSource]) -> Vec<NodePrice> {
        sources
            .iter()
            .map(|source| self.by_node.get(&source.node.metadata.name).copied())
            .collect()
    }
}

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
    builder: Builder,
    /// Nodes that received pods with devices. The allocations are not recorded, so their free devices are unknown.
    with_unknown_devices: HashSet<Name>,
}

impl Projection {
    /// Returns the projection and the model of the unchanged cluster.
    pub fn new(mut builder: Builder, now: Timestamp, options: Options) -> (Self, Cluster) {
        builder.review_replacements();
        let (cluster, input) = builder.clone().finish_for(Purpose::Plan, now, options);

        builder.fixed_prices = Some(FixedPrices::new(&cluster));
        builder.types = input.types;
        builder.dedicated = Some(cluster.dedicated.clone());

        let projection = Self {
            builder,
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
        let builder = &mut self.builder;
        // The changes refer to names, resources and DaemonSet shapes that were interned while the model was built.
        builder.names.clone_from(&cluster.names);
        builder.resources.clone_from(&cluster.resources);
        for shape in &cluster.shapes[builder.shapes.len()..] {
            builder
                .shape_indexes
                .insert(Arc::clone(shape), builder.shapes.len() as u32);
            builder.shapes.push(Arc::clone(shape));
        }

        for launch in &changes.launched {
            builder.launch(cluster, launch);
        }

        for (pod, to) in &changes.moved {
            let pod = &cluster.pods[*pod];
            let to = builder.names.intern(to);
            if let Some(index) = builder.pod_indexes.get(&(pod.namespace, pod.name)) {
                let entry = Arc::make_mut(&mut builder.pods[*index]);
                entry.node = to;
                entry.eviction.is_terminating = false;
                entry.eviction.phase = PodPhase::Running;
            }
            if pod.devices.is_some() {
                self.with_unknown_devices.insert(to);
            }
        }

        builder.remove_nodes(cluster, &changes.removed);
    }

    fn into_model(self, now: Timestamp, options: Options) -> Cluster {
        let mut next = self.builder.finish(now, options);
        for (id, node) in next.nodes.iter_enumerated() {
            if self.with_unknown_devices.contains(&node.name) {
                next.devices.unknown.insert(id);
            }
        }
        next
    }
}

impl Builder {
    /// Removes nodes with their NodeClaims and their remaining pods.
    fn remove_nodes(&mut self, cluster: &Cluster, nodes: &[NodeId]) {
        let mut provider_ids = HashSet::new();
        for node in nodes {
            if let Some(removed) = self.nodes.remove(cluster.node_name(*node)) {
                provider_ids.insert(removed.spec.provider_id);
            }
        }
        self.node_claims
            .retain(|_, claim| !provider_ids.contains(&claim.status.provider_id));

        let names: HashSet<Name> = nodes.iter().map(|node| cluster.nodes[*node].name).collect();
        for pod in self.pods.iter_mut().filter(|pod| names.contains(&pod.node)) {
            Arc::make_mut(pod).is_gone = true;
        }
    }

    /// Adds an initialized Karpenter node with its NodeClaim and its DaemonSet pods.
    fn launch(&mut self, cluster: &Cluster, launch: &Launch) {
        let name = &launch.name;
        let node = launched_node(cluster, launch);
        let mut claim = NodeClaim {
            metadata: node.metadata.clone(),
            ..NodeClaim::default()
        };
        claim.status.provider_id.clone_from(name);
        self.nodes.insert(name.clone(), node);
        self.node_claims.insert(name.clone(), claim);

        self.storage
            .copy_csi_node(cluster.node_name(launch.replaces), name);
        if let Some(prices) = &mut self.fixed_prices {
            let source = cluster.nodes[launch.replaces]
                .price_source
                .unwrap_or(PriceSource::Estimate);
            prices.by_node.insert(name.clone(), (launch.price, source));
        }

        let node = self.names.intern(name);
        for daemon in &launch.daemons {
            let pod = self
                .names
                .intern(&format!("{}-{name}", cluster.text(daemon.name)));
            let entry =
                PodEntry::pending(daemon.namespace, pod, daemon.shape, Controller::DaemonSet);
            self.pods.push(Arc::new(PodEntry {
                node,
                owner: daemon.name,
                workload: daemon.name,
                priority: daemon.priority,
                eviction: PodState::running(Controller::DaemonSet),
                ..entry
            }));
        }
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
