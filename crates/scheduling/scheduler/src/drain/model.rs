//! The immutable part of a forecast: the cluster, the target nodes, their surge nodes and the budgets.

use std::collections::HashMap;

use belay_kube_rules::drainability::Drainability;
use belay_kube_rules::eviction::PodState;
use belay_kube_rules::taints::UNSCHEDULABLE;
use belay_messages::Warning;
use belay_objects::{Options, PodDisruptionBudget};
use foldhash::fast::RandomState;
use jiff::{SignedDuration, Timestamp};

use super::budget::Budget;
use super::index::{BudgetIndex, NodeIndex, PodIndex};
use super::targets::{Targets, select, zones_by_node};
use crate::assessment::{Answer, Assessment, assess};
use crate::builder::{Builder, Purpose, Replacements};
use crate::ids::NodeId;
use crate::model::recreation::Recreation;
use crate::model::{Cluster, Pod, Taint};
use crate::names::Name;
use crate::not_found::NotFound;
use crate::scheduler::InitialState;

/// A cluster before any node is drained or lost.
#[derive(Debug)]
pub struct DrainModel {
    pub(super) cluster: Cluster,
    pub(super) initial: InitialState,
    pub(super) replacements: Replacements,
    assessment: Assessment,
    targets: Vec<NodeIndex>,
    surge_nodes: HashMap<NodeIndex, NodeIndex>,
    /// The pods of the input, by namespace and name.
    pods: HashMap<(Name, Name), PodIndex, RandomState>,
    budgets: Vec<Budget>,
    budgets_by_shape: Vec<Box<[BudgetIndex]>>,
    grace_periods: HashMap<NodeId, SignedDuration>,
    zones: HashMap<NodeId, String>,
}

/// A StatefulSet's template that is newer than the one of a pod.
#[derive(Clone, Copy, Debug)]
pub struct Update {
    /// A pending pod in the model that has the new template and the old pod's volumes.
    pub pod: PodIndex,
    /// The StatefulSet has pods from the new template, and none of them is ready.
    pub has_failed: bool,
}

impl DrainModel {
    /// Builds the model. With `surge`, adds a surge node for each target, which is absent until it joins.
    ///
    /// The admission of replacement pods is simulated only if the builder is from [`Builder::for_evictions`].
    ///
    /// Fails for an unknown name, for an invalid selector, and if no node is selected.
    pub fn new(
        mut builder: Builder,
        now: Timestamp,
        options: Options,
        targets: Targets<'_>,
        surge: bool,
    ) -> Result<Self, NotFound> {
        let selected = select(&builder, &options, targets)?;

        // Finishing consumes the builder, so read what the cluster model omits first.
        let budget_objects = builder.budgets.to_vec();
        let grace_periods = builder.nodes.termination_grace_periods();
        let zones = zones_by_node(builder.nodes.objects());
        let cordoned = builder.nodes.take_cordons();

        let (mut builder, replacements) = builder.review_replacements();
        builder.add_updated_pods(&replacements);
        let surge_pairs = if surge {
            builder.add_surge_nodes(&selected, now)
        } else {
            Vec::new()
        };

        let (mut cluster, _) = builder.finish_for(Purpose::Fit, now, options);
        // The surge nodes are still marked as deleted, so they are not assessed.
        let assessment = assess(&cluster, Answer::Forecast);

        let nodes = NodesByName::new(&cluster);
        let find = |name: &str| nodes.find(&cluster, name);
        let targets = selected
            .iter()
            .filter_map(|name| find(name))
            .map(NodeIndex::from_id)
            .collect();
        let grace_periods = grace_periods
            .iter()
            .filter_map(|(node, period)| Some((find(node)?, *period)))
            .collect();
        let zones = zones
            .into_iter()
            .filter_map(|(node, zone)| Some((find(&node)?, zone)))
            .collect();
        let cordoned: Vec<NodeId> = cordoned.iter().filter_map(|name| find(name)).collect();
        let surge_pairs: Vec<(NodeId, NodeId)> = surge_pairs
            .iter()
            .filter_map(|(node, surge_node)| find(node).zip(find(surge_node)))
            .collect();

        let initial = initial_state(&mut cluster, &cordoned, &surge_pairs);
        let surge_nodes = surge_pairs
            .into_iter()
            .map(|(node, surge_node)| (NodeIndex::from_id(node), NodeIndex::from_id(surge_node)))
            .collect();

        let pods = pods_by_name(&cluster, &initial);
        let budgets = budgets_with_pods(&cluster, &initial, budget_objects);
        let budgets_by_shape = cluster
            .pod_budgets
            .by_shape
            .iter()
            .map(|budgets| budgets.iter().copied().map(BudgetIndex).collect())
            .collect();

        Ok(Self {
            cluster,
            initial,
            replacements,
            assessment,
            targets,
            surge_nodes,
            pods,
            budgets,
            budgets_by_shape,
            grace_periods,
            zones,
        })
    }

    /// Returns the selected nodes without duplicates. Named nodes are in the given order, and others are sorted by name.
    pub fn targets(&self) -> &[NodeIndex] {
        &self.targets
    }

    /// Returns the names of the nodes that are cordoned in the input.
    pub fn cordoned_nodes(&self) -> impl Iterator<Item = &str> {
        let nodes = self.initial.cordoned.iter();
        nodes.map(|node| self.cluster.node_name(node))
    }

    /// Returns the number of nodes, including surge nodes.
    pub fn node_count(&self) -> usize {
        self.cluster.nodes.len()
    }

    /// Returns the surge node that replaces a target. Its name is `NODE-surge`.
    pub fn surge_node(&self, node: NodeIndex) -> Option<NodeIndex> {
        self.surge_nodes.get(&node).copied()
    }

    pub fn node_label(&self, node: NodeIndex, key: &str) -> Option<&str> {
        let key = self.cluster.names.find(key)?;
        let mut labels = self.cluster.nodes[node.id()].labels.iter();
        let (_, value) = labels.find(|(name, _)| *name == key)?;
        Some(self.cluster.text(*value))
    }

    /// Returns the zone of a node of the input.
    pub fn zone(&self, node: NodeIndex) -> Option<&str> {
        self.zones.get(&node.id()).map(String::as_str)
    }

    /// Returns the number of pod indexes. It includes DaemonSet and static pods that do not exist yet.
    pub fn pod_count(&self) -> usize {
        self.cluster.pods.len()
    }

    /// Looks up a pod of the input. Finished pods that need no replacement, and pods whose node is not in the input,
    /// are not found.
    pub fn find_pod(&self, namespace: &str, name: &str) -> Option<PodIndex> {
        let names = &self.cluster.names;
        let key = (names.find(namespace)?, names.find(name)?);
        self.pods.get(&key).copied()
    }

    /// Returns the node that a pod is bound to in the input.
    pub fn initial_node(&self, pod: PodIndex) -> Option<NodeIndex> {
        self.cluster.pods[pod.id()].node.map(NodeIndex::from_id)
    }

    pub fn labels(&self, pod: PodIndex) -> impl Iterator<Item = (&str, &str)> {
        let shape = self.cluster.shape(&self.cluster.pods[pod.id()]);
        shape
            .labels
            .iter()
            .map(|(key, value)| (self.cluster.text(*key), self.cluster.text(*value)))
    }

    /// Returns whether a pod can be scheduled on a cordoned node.
    pub fn tolerates_cordon(&self, pod: PodIndex) -> bool {
        self.initial.tolerates_cordon(&self.cluster, pod.id())
    }

    /// Returns each claim of the pod that serves one node at a time, once for each pod that uses it. That includes this pod.
    pub fn disk_users(&self, pod: PodIndex) -> impl Iterator<Item = (&str, PodIndex)> {
        let cluster = &self.cluster;
        let volumes = cluster.pods[pod.id()].volumes.into_iter();
        let disks = volumes.flat_map(|index| &cluster.volumes.by_pod[index as usize].disks);
        disks.flat_map(|disk| {
            let users = disk.users.iter();
            users.map(|user| (cluster.text(disk.claim), PodIndex::from_id(*user)))
        })
    }

    /// Returns the name of a bound PersistentVolume that is local to a node of the input, and that no drained pod uses.
    pub fn idle_volume(&self, node: NodeIndex) -> Option<&str> {
        let volume = self.cluster.idle_volume_on(&self.cluster.nodes[node.id()]);
        volume.map(String::as_str)
    }

    /// Returns whether a required pod affinity puts the pods on one node.
    pub fn keeps_together(&self, pod: PodIndex, other: PodIndex) -> bool {
        self.cluster.keeps_together(pod.id(), other.id())
    }

    pub fn has_required_affinity(&self, pod: PodIndex) -> bool {
        let shape = self.cluster.shape(&self.cluster.pods[pod.id()]);
        !shape.affinity.is_empty()
    }

    /// Returns whether a required topology spread or anti-affinity spreads a pod and its replicas over this node label.
    pub fn has_required_spread(&self, pod: PodIndex, topology_key: &str) -> bool {
        let cluster = &self.cluster;
        let info = &cluster.pods[pod.id()];
        let rules = cluster.topology.rules_of(info);

        let has_constraint = cluster
            .shape(info)
            .spread
            .iter()
            .any(|spread| spread.is_required && cluster.text(spread.key) == topology_key);
        let repels_replicas = rules.anti_affinity.iter().any(|group| {
            rules.counted_in.contains(group)
                && cluster.text(cluster.topology.domains_of(*group).key) == topology_key
        });
        has_constraint || repels_replicas
    }

    /// Returns whether a pod has a required topology spread that also counts tainted nodes, such as unreachable ones.
    pub fn spread_counts_tainted_nodes(&self, pod: PodIndex) -> bool {
        let shape = self.cluster.shape(&self.cluster.pods[pod.id()]);
        shape
            .spread
            .iter()
            .any(|spread| spread.is_required && !spread.honors_taints)
    }

    /// Returns the state that decides whether a pod is evicted and recreated, as in the input.
    pub fn eviction_state(&self, pod: PodIndex) -> PodState {
        self.cluster.pods[pod.id()].eviction
    }

    /// Returns the `terminationGracePeriod` of a node's NodeClaim.
    pub fn termination_grace_period(&self, node: NodeIndex) -> Option<SignedDuration> {
        self.grace_periods.get(&node.id()).copied()
    }

    /// Returns what Cluster Autoscaler decides for a pod of the input.
    pub fn drainability(&self, pod: PodIndex) -> Drainability {
        self.cluster
            .drainability(pod.id(), &self.cluster.autoscaler.settings().drainability)
    }

    /// Returns the time at which the forecast starts.
    pub fn start_time(&self) -> Timestamp {
        self.cluster.now
    }

    /// Returns a number that is equal for pods whose replacements admission treats alike.
    pub fn template_of(&self, pod: PodIndex) -> Option<usize> {
        self.cluster.pods[pod.id()]
            .template
            .map(|template| template as usize)
    }

    /// Returns what follows the eviction of a pod, given the quotas of the input.
    pub fn recreation(&self, pod: PodIndex) -> &Recreation {
        self.cluster.recreation(&self.cluster.pods[pod.id()])
    }

    /// Returns the newer template from which a StatefulSet would recreate the pod, if there is one.
    pub fn update(&self, pod: PodIndex) -> Option<Update> {
        let template = &self.replacements.templates[self.template_of(pod)?];
        let update = template.update.as_ref()?;
        let pod = self.find_pod(&update.pod.metadata.namespace, &update.pod.metadata.name)?;
        Some(Update {
            pod,
            has_failed: update.has_failed,
        })
    }

    pub fn priority(&self, pod: PodIndex) -> i32 {
        self.cluster.pods[pod.id()].priority
    }

    /// Returns all budgets, indexed by [`BudgetIndex`] and sorted by namespace and name.
    pub fn budgets(&self) -> &[Budget] {
        &self.budgets
    }

    /// Returns the budgets that select a pod, in ascending order.
    pub fn budgets_of(&self, pod: PodIndex) -> &[BudgetIndex] {
        let pod = &self.cluster.pods[pod.id()];
        if is_in_input(&self.initial, pod) {
            &self.budgets_by_shape[pod.shape as usize][..]
        } else {
            &[]
        }
    }

    /// Returns what the input lacks and what the model assumes.
    pub fn warnings(&self) -> Vec<Warning> {
        let others = super::warnings::warnings(&self.cluster, &self.initial, &self.targets);
        self.assessment
            .warnings()
            .chain(others)
            .chain(self.replacements.warnings.iter().cloned())
            .collect()
    }

    /// See [`Assessment::is_known_incomplete`].
    pub fn is_input_incomplete(&self) -> bool {
        self.assessment.is_known_incomplete
    }
}

/// The nodes of a cluster that have a Node object.
struct NodesByName(HashMap<Name, NodeId>);

impl NodesByName {
    fn new(cluster: &Cluster) -> Self {
        let ids = cluster
            .nodes
            .iter_enumerated()
            .filter(|(_, node)| node.has_node_object)
            .map(|(id, node)| (node.name, id))
            .collect();
        Self(ids)
    }

    fn find(&self, cluster: &Cluster, name: &str) -> Option<NodeId> {
        let name = cluster.names.find(name)?;
        self.0.get(&name).copied()
    }
}

/// Collects the state that a drain changes, and moves the volume attachments out of `cluster`. Each of `surge_pairs` is
/// a target and its surge node.
fn initial_state(
    cluster: &mut Cluster,
    cordoned: &[NodeId],
    surge_pairs: &[(NodeId, NodeId)],
) -> InitialState {
    let mut initial = InitialState {
        cordoned: cluster.selection.none(),
        surge_nodes: cluster.selection.none(),
        attached: std::mem::take(&mut cluster.volumes.on_nodes),
        cordon: Taint::new(&mut cluster.names, UNSCHEDULABLE, "", "NoSchedule"),
    };

    for &node in cordoned {
        initial.cordoned.insert(node);
    }
    for &(_, surge_node) in surge_pairs {
        // The builder marked the surge node as deleted only to exclude it from its pool.
        cluster.nodes[surge_node].is_deleting = false;
        initial.surge_nodes.insert(surge_node);
    }

    initial
}

/// Returns the pods of the input, by namespace and name.
fn pods_by_name(
    cluster: &Cluster,
    initial: &InitialState,
) -> HashMap<(Name, Name), PodIndex, RandomState> {
    let mut pods = HashMap::with_capacity_and_hasher(cluster.pods.len(), RandomState::default());
    for (id, pod) in cluster.pods.iter_enumerated() {
        if is_in_input(initial, pod) {
            pods.insert((pod.namespace, pod.name), PodIndex::from_id(id));
        }
    }
    pods
}

/// Returns each budget with the pods of the input that it selects.
fn budgets_with_pods(
    cluster: &Cluster,
    initial: &InitialState,
    objects: Vec<PodDisruptionBudget>,
) -> Vec<Budget> {
    let mut budgets: Vec<Budget> = objects
        .into_iter()
        .map(|object| Budget {
            object,
            pods: Vec::new(),
        })
        .collect();

    for (id, pod) in cluster.pods.iter_enumerated() {
        if !is_in_input(initial, pod) {
            continue;
        }
        for &budget in &cluster.pod_budgets.by_shape[pod.shape as usize] {
            budgets[budget].pods.push(PodIndex::from_id(id));
        }
    }
    budgets
}

/// Returns false for a missing DaemonSet pod and for a pod of a surge node.
fn is_in_input(initial: &InitialState, pod: &Pod) -> bool {
    pod.only_on.is_none()
        && pod
            .node
            .is_none_or(|node| !initial.surge_nodes.contains(node))
}
