//! Converts the collected objects into the integer-based cluster model.

mod nodes;
mod pods;

use std::collections::{BTreeSet, HashMap};
use std::mem;
use std::sync::Arc;

use belay_kube_rules::labels::HOSTNAME;
use belay_messages::Warning;
use belay_objects::{Kind, Options};
use jiff::Timestamp;

use super::claims::DevicesBuilder;
use super::prices::NodePrice;
use super::saved_nodes::ChosenNodes;
use super::source::NodeSource;
use super::{Builder, dedicated, dependent_labels};
use crate::ids::{Id, IdVec, NodeId, PodId, PoolId};
use crate::model::autoscaler::Autoscaler;
use crate::model::claims::mark_class_backed;
use crate::model::expression::Labels;
use crate::model::offers::Offers;
use crate::model::pod_budget::PodBudgets;
use crate::model::prices::PriceInfo;
use crate::model::saved_nodes::SavedRows;
use crate::model::topology::{Topology, TopologyBuilder};
use crate::model::{Cluster, Node, Pod, Pool, PoolKind, Selection, declared_features};
use crate::names::Name;
use crate::new_node::PredictorInput;
use crate::new_node::predictor::Predictor;
use crate::node_set::NodeSet;
use crate::scheduler::daemon_refusal;
use pods::{TakenPods, convert_pod};

/// The use that a cluster model is built for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// `plan`: free capacity is computed as Karpenter does.
    Plan,
    /// `fit` and `template`: free capacity is computed as kube-scheduler does, and node groups can also add nodes.
    Fit,
}

/// The converted objects, before anything is derived from them.
struct Draft {
    /// Has no offers, topology, free resources or group limits yet.
    cluster: Cluster,
    saved_rows: SavedRows,
}

impl Builder {
    /// Builds the cluster model for planning, as of `now`.
    pub fn finish(self, now: Timestamp, options: Options) -> Cluster {
        self.finish_for(Purpose::Plan, now, options).0
    }

    /// Builds the cluster model, and also returns what the prediction of new nodes reads.
    ///
    /// Completes the input, converts the objects, and then derives the rest of the model from the result.
    pub(crate) fn finish_for(
        mut self,
        purpose: Purpose,
        now: Timestamp,
        mut options: Options,
    ) -> (Cluster, PredictorInput) {
        self.review_replacements();

        let mut sources = self.take_node_sources();
        let saved = self.choose_saved_nodes(&sources, &options);
        self.infer_groups(&mut sources, &options);
        self.complete_options(&sources, &mut options);
        let assumptions = match purpose {
            // A plan skips these assumptions, because it must not move pods to devices that may not exist.
            Purpose::Plan => Vec::new(),
            Purpose::Fit => self.make_assumptions(&mut sources, &saved, now, &mut options),
        };

        let draft = self.convert_objects(&sources, &saved, purpose, now, options);
        let mut cluster = draft.cluster;
        cluster.assumptions = assumptions;
        if purpose == Purpose::Fit {
            let warnings =
                cluster.with_saved_nodes(&draft.saved_rows, |cluster| saved.warnings(cluster));
            cluster.assumptions.extend(warnings);
        }

        // The inventory of existing devices is already built, so only new nodes get the saved slices.
        self.devices.slices.extend(saved.devices.slices);
        let predictor_input = PredictorInput {
            saved: draft.saved_rows,
            knows_saved_devices: saved.knows_devices,
            devices: self.devices,
            types: self.types,
            daemon_refusal,
        };
        cluster.with_saved_nodes(&predictor_input.saved, |cluster| {
            cluster.build_offers(purpose, &predictor_input);
        });

        cluster.build_topology(purpose, &self.namespaces);
        cluster.compute_free_resources(purpose);
        cluster.close_virtual_nodes(&sources, purpose);

        sources.extend(saved.sources);
        let status = self.autoscaler_status.as_deref();
        cluster.with_saved_nodes(&predictor_input.saved, |cluster| {
            cluster.add_group_limits(&sources, &self.autoscaler_pods, status);
        });
        if self.reports_empty_groups {
            let warning = cluster.autoscaler.empty_groups_warning();
            cluster.assumptions.extend(warning);
        }

        if purpose == Purpose::Plan {
            cluster.add_device_pools(&predictor_input.devices);
            cluster.dedicated = self.dedicated.unwrap_or_else(|| dedicated::find(&cluster));
        }

        cluster.merge_target_shapes();
        (cluster, predictor_input)
    }

    /// Fills in the omitted options: Karpenter's settings from its pod, and the Kubernetes version from the kubelets.
    fn complete_options(&self, sources: &[NodeSource], options: &mut Options) {
        self.autoscaler_pods
            .complete(options, self.node_pools.values());

        let newest_kubelet = sources
            .iter()
            .filter_map(|source| source.node.status.node_info.kubelet_version.parse().ok())
            .max();
        options.kubernetes_version = options.kubernetes_version.or(newest_kubelet);
    }

    /// Infers feature gates and completes starting nodes. Returns the warnings about them.
    fn make_assumptions(
        &mut self,
        sources: &mut [NodeSource],
        saved: &ChosenNodes,
        now: Timestamp,
        options: &mut Options,
    ) -> Vec<Warning> {
        let gate_warnings = self.infer_feature_gates(&saved.devices, options);
        let starting_warning = self.complete_starting_nodes(sources, now, options);

        starting_warning.into_iter().chain(gate_warnings).collect()
    }

    /// Converts the pools, nodes, pods, volumes and devices, and moves the interned values into the model.
    fn convert_objects(
        &mut self,
        sources: &[NodeSource],
        saved: &ChosenNodes,
        purpose: Purpose,
        now: Timestamp,
        options: Options,
    ) -> Draft {
        let pools = self.take_pools(sources.iter().chain(&saved.sources), &options);
        // The DaemonSets come before the instance types, which only get the provider labels that are already in use.
        let mut daemons = self.daemons(sources);
        let (prices, price_info) = self.complete_prices(sources, &pools, purpose);
        self.register_resources(sources.iter().chain(&saved.sources));
        self.add_expected_devices(sources);

        let mut nodes = self.convert_nodes(sources, &pools, now, &options, &prices, purpose);
        let selection = Selection::new(
            nodes
                .iter()
                .map(|node| (node.name, &*node.labels, &*node.taints)),
        );

        match purpose {
            Purpose::Fit => {
                self.add_missing_daemon_pods(&daemons, &nodes, &selection);
                daemons.retain(|daemon| !self.is_invalid_daemon_set(daemon));
            }
            Purpose::Plan => self.bind_nominated_pods(&mut nodes),
        }
        let TakenPods {
            mut pods,
            pod_budgets,
            pods_of_unknown_nodes,
        } = self.take_pods(&nodes, now);
        for (pod_id, pod) in pods.iter_enumerated() {
            if let Some(node) = pod.node {
                nodes[node].pods.push(pod_id);
            }
        }

        // `all_volumes` removes the claims from the pods, so `idle_local_volumes` has to read them first.
        let idle_volumes = self.idle_local_volumes(&pods);
        let volumes = self.all_volumes(&selection, &nodes, &mut pods);

        let first_ids = (nodes.len(), pods.len());
        let mut saved_rows = self.saved_rows(saved, first_ids, &pools, &pod_budgets, now, &options);
        let capacities = self.all_amounts(sources, |status| &status.capacity);
        let mut allocatables = self.all_amounts(sources, |status| &status.allocatable);

        let devices_builder = DevicesBuilder {
            objects: &self.devices,
            names: &mut self.names,
            read_kinds: &self.read_kinds,
            selection: &selection,
            shapes: &self.shapes,
            resources: &self.resources,
        };
        let mut devices = devices_builder.build(&options, sources, &mut pods, &mut daemons);
        saved.excuse_missing_slices(&self.source, &mut devices);
        for allocatable in allocatables.iter_mut().chain(&mut saved_rows.allocatables) {
            mark_class_backed(allocatable, &devices);
        }

        let cluster = Cluster {
            now,
            options,
            host: Some(self.names.intern(HOSTNAME)),
            names: mem::take(&mut self.names),
            resources: mem::take(&mut self.resources),
            shapes: mem::take(&mut self.shapes),

            pools,
            price_info,
            daemons: daemons.into_iter().map(Arc::new).collect(),
            overcommitted: NodeSet::none(nodes.len()),
            cordoned: NodeSet::from_fn(nodes.len(), |node| nodes[node].is_cordoned),
            declared_features: declared_features::index(sources.iter().map(|source| &source.node)),
            nodes,
            selection,
            capacities,
            allocatables,
            pods,
            pods_of_unknown_nodes,
            pod_budgets,
            recreations: mem::take(&mut self.recreations),
            volumes,
            devices,

            capacity_buffer: self.capacity_buffers.first().cloned(),
            autoscaler: Autoscaler {
                priorities: self.group_priorities.take(),
                ..Autoscaler::default()
            },
            has_inferred_groups: sources.iter().any(|source| source.inferred_group.is_some()),
            karpenter_failures: mem::take(&mut self.metrics.failures),
            read_kinds: mem::take(&mut self.read_kinds),
            source: mem::take(&mut self.source),
            namespaces: self.namespaces.keys().copied().collect(),
            ignored_namespaces: self.ignored_namespaces.clone(),
            admission_kinds: mem::take(&mut self.admission.needed),

            // Later steps set these fields if the command needs them.
            assumptions: Vec::new(),
            offers: Offers::default(),
            topology: Topology::default(),
            free: Vec::new(),
            min_sizes: Vec::new(),
            dedicated: HashMap::new(),
            idle_volumes,
            real_names: Vec::new(),
        };
        Draft {
            cluster,
            saved_rows,
        }
    }

    /// Returns the NodePools and the pools of the nodes, sorted by name.
    fn take_pools<'a>(
        &mut self,
        sources: impl Iterator<Item = &'a NodeSource>,
        options: &Options,
    ) -> IdVec<PoolId, Pool> {
        let mut node_pools = mem::take(&mut self.node_pools);
        let keys: BTreeSet<(String, PoolKind)> = node_pools
            .keys()
            .map(|name| (name.clone(), PoolKind::NodePool))
            .chain(sources.filter_map(|source| source.pool(options)))
            .collect();

        let mut pools = Vec::with_capacity(keys.len());
        for (name, kind) in keys {
            let object = match kind {
                PoolKind::NodePool => node_pools.remove(&name).map(Box::new),
                PoolKind::NodeGroup => None,
            };
            pools.push(Pool {
                name: self.names.intern(&name),
                object,
                kind,
            });
        }
        pools.into()
    }

    /// Returns the price of each node, and completes the instance types. A projection reuses its first results.
    fn complete_prices(
        &mut self,
        sources: &[NodeSource],
        pools: &IdVec<PoolId, Pool>,
        purpose: Purpose,
    ) -> (Vec<NodePrice>, PriceInfo) {
        if let Some(fixed) = self.fixed_prices.take() {
            return (fixed.node_prices(sources), fixed.info);
        }

        let prices = self.node_prices(sources);
        let info = self.complete_types(sources, pools, purpose);
        (prices, info)
    }

    /// Assigns an index to every resource of the nodes and instance types.
    fn register_resources<'a>(&mut self, sources: impl Iterator<Item = &'a NodeSource>) {
        let mut names: BTreeSet<String> = BTreeSet::new();
        for instance_type in &self.types {
            names.extend(instance_type.capacity.keys().cloned());
            if let Some(allocatable) = &instance_type.allocatable {
                names.extend(allocatable.keys().cloned());
            }
        }
        for source in sources {
            names.extend(source.node.status.allocatable.keys().cloned());
        }

        for name in &names {
            self.intern_resource(name);
        }
        self.intern_resource("pods");
    }

    /// Converts the chosen nodes and their pods, which get IDs from `first_ids` on.
    fn saved_rows(
        &mut self,
        chosen: &ChosenNodes,
        first_ids: (usize, usize),
        pools: &IdVec<PoolId, Pool>,
        budgets: &PodBudgets,
        now: Timestamp,
        options: &Options,
    ) -> SavedRows {
        let (first_node, first_pod) = first_ids;
        let sources = &chosen.sources;
        let mut rows = SavedRows::default();
        if sources.is_empty() {
            return rows;
        }

        let prices = self.node_prices(sources);
        let nodes = self.convert_nodes(sources, pools, now, options, &prices, Purpose::Fit);
        for (node, source) in nodes.iter().zip(sources) {
            let id = NodeId::from_index(first_node + rows.nodes.len());
            let node_ids = HashMap::from([(node.name, id)]);

            let mut pod_ids = Vec::new();
            for pod in chosen.pods.iter().filter(|pod| pod.node == node.name) {
                pod_ids.push(PodId::from_index(first_pod + rows.pods.len()));
                rows.pods.push(convert_pod(pod, &node_ids, budgets, now));
            }

            rows.nodes.push(Node {
                is_saved: true,
                is_ready: true,
                pods: pod_ids,
                ..node.clone()
            });
            rows.capacities
                .push(self.amounts(source, |status| &status.capacity));
            rows.allocatables
                .push(self.amounts(source, |status| &status.allocatable));
        }
        rows
    }
}

impl Cluster {
    /// Predicts the nodes that each pool can add.
    fn build_offers(&mut self, purpose: Purpose, predictor_input: &PredictorInput) {
        let knows_pools = self.read_kinds.contains(&Kind::NodePool);
        // No autoscaler is known to add nodes to a group that was formed by instance type.
        let can_grow = purpose == Purpose::Fit && !self.has_inferred_groups;
        let is_inferred_from_nodes =
            |pool: &Pool| can_grow && (pool.kind == PoolKind::NodeGroup || !knows_pools);
        let groups: Vec<PoolId> = self
            .pools
            .iter_enumerated()
            .filter(|(_, pool)| is_inferred_from_nodes(pool))
            .map(|(pool_id, _)| pool_id)
            .collect();
        self.offers = Predictor::new(self, predictor_input).offers(&groups);

        // Only a plan uses dependent labels. `fit` reports a pod that needs an unseen label value as unknown, and also
        // predicts nodes without a capacity type.
        if purpose == Purpose::Plan {
            self.offers.dependent_labels = dependent_labels::find(self);
        }
    }

    fn build_topology(&mut self, purpose: Purpose, namespaces: &HashMap<Name, Labels>) {
        let topology_builder = TopologyBuilder {
            names: &self.names,
            nodes: &self.nodes,
            namespaces,
            host: self.host.unwrap_or(Name::NONE),
            selection: &self.selection,
            offers: &self.offers,
        };

        let is_on_deleting_node =
            |pod: &Pod| pod.node.is_some_and(|node| self.nodes[node].is_deleting);
        self.topology = topology_builder.build(&self.shapes, &self.pods, |pod| {
            purpose == Purpose::Plan && pod.moves_on_drain && is_on_deleting_node(pod)
        });
    }
}
