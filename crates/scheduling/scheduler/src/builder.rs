//! Builds a [`Cluster`](crate::model::Cluster) from Kubernetes objects that arrive in any order.
//!
//! A [`Builder`] is used in three phases:
//!
//! 1. [`Builder::add_object`] collects the objects. Most are stored as they are. A pod is immediately reduced to a
//!    `PodEntry` of interned names, and pods with the same requirements share one [`Shape`].
//! 2. A command can then change the objects to describe what it simulates. `fit_targets` adds the pods of manifests,
//!    `drain` adds surge nodes, and `projection` applies the steps of a plan.
//! 3. [`Builder::finish`] resolves the references between the objects, and returns the model. `finish.rs` lists its
//!    steps in order, and most other submodules implement one of them.

mod admission;
mod autoscalers;
mod budget_causes;
mod claims;
mod daemons;
mod dedicated;
mod dependent_labels;
mod drain;
mod feature_gates;
mod finish;
mod fit_targets;
mod free_resources;
mod groups;
mod health;
mod inferred_groups;
mod known_types;
mod missing;
mod node;
mod nominations;
mod pod;
mod pod_budgets;
mod prices;
mod projection;
mod replicas;
mod reported_types;
mod requests;
mod rollout;
mod saved_nodes;
mod source;
mod stalls;
mod starting;
#[cfg(test)]
mod tests;
mod volumes;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use belay_kube_rules::labels::is_ignored;
use belay_objects::{
    DaemonSet, DeviceInterner, Event, InputContext, InputSource, InstanceType, KarpenterMetrics,
    Kind, Meta, Node, NodeClaim, NodePool, Object, Pod, PodCondition, PodDisruptionBudget,
    Resources, SecurityPolicy,
};
use foldhash::fast::RandomState;

use crate::model::expression::{Labels, labels};
use crate::model::recreation::Recreation;
use crate::model::shape::{Requests, Shape};
use crate::model::{Resource, WELL_KNOWN_RESOURCES};
use crate::names::{Name, Names};
use crate::new_node::DeviceObjects;
use admission::Admission;
use pod::PodEntry;
use volumes::Storage;

pub(crate) use admission::{Quotas, Replacement, Replacements};
pub use admission::{recreation_of, rejects_another_pod};
pub(crate) use finish::Purpose;
pub(crate) use fit_targets::{Target, Targets};
pub use fit_targets::{WorkloadClaim, WorkloadRequests};
pub use projection::{Changes, Launch, Projection};
pub(crate) use requests::is_extended;
pub use saved_nodes::SavedNodes;
pub(crate) use stalls::Stalls;

/// A builder that accepts objects in any order. If an object is added twice, the last version wins, except that Events
/// and VolumeAttachments accumulate.
#[derive(Clone, Debug, Default)]
pub struct Builder {
    // The interned values, which the model refers to by index.
    names: Names,
    /// The names of the resources, indexed by [`Resource`].
    resources: Vec<Name>,
    shapes: Vec<Arc<Shape>>,
    /// Indexes into `shapes`.
    shape_indexes: HashMap<Arc<Shape>, u32, RandomState>,

    // Nodes, and the autoscalers that add and remove them.
    nodes: BTreeMap<String, Node>,
    node_claims: BTreeMap<String, NodeClaim>,
    node_pools: BTreeMap<String, NodePool>,
    /// The input has a NodePool or a recognized node group. Removing nodes does not change this.
    has_pools: bool,
    /// `NAMESPACE/NAME` of each CapacityBuffer.
    capacity_buffers: BTreeSet<String>,
    /// Only the Events with which Karpenter nominates a node for a pod are used.
    events: Vec<Event>,
    autoscaler_pods: autoscalers::AutoscalerPods,
    /// The `status` key of Cluster Autoscaler's status ConfigMap.
    autoscaler_status: Option<String>,
    group_priorities: Option<BTreeMap<String, i64>>,
    /// The nodes from `--node-template`.
    saved_nodes: Arc<SavedNodes>,
    reports_empty_groups: bool,
    /// Set if the objects are a [`Projection`]. Removing other nodes does not change what a node exists for.
    dedicated: Option<HashMap<String, String>>,

    // Pods, and the objects that create, admit and protect them.
    /// Shared between the copies of the builder, until a copy changes the pod.
    pods: Vec<Arc<PodEntry>>,
    /// Indexes into `pods`, by namespace and name.
    pod_indexes: HashMap<(Name, Name), usize, RandomState>,
    /// The `PodScheduled` conditions that are false, by namespace and name.
    unscheduled: HashMap<(Name, Name), PodCondition>,
    /// The labels of each namespace.
    namespaces: HashMap<Name, Labels>,
    /// The namespaces with the label `belay.dev/ignore=true`.
    ignored_namespaces: BTreeSet<Name>,
    /// Shared, because a plan keeps several copies of the builder.
    budgets: BTreeMap<(String, String), Arc<PodDisruptionBudget>>,
    daemon_sets: BTreeMap<(String, String), DaemonSet>,
    /// New or changed DaemonSets that `fit` evaluates, by namespace and name.
    target_daemon_sets: HashMap<(Name, Name), fit_targets::TargetDaemonSet>,
    admission: Admission,
    /// Set by [`Self::review_replacements`].
    recreations: Arc<[Recreation]>,

    // Volumes and devices.
    storage: Storage,
    devices: DeviceObjects,
    device_interner: DeviceInterner,
    /// The feature gates that the cluster's objects use. Set when the first new object is added.
    used_gates: Option<feature_gates::UsedGates>,

    // Instance types and prices.
    types: Vec<InstanceType>,
    metrics: KarpenterMetrics,
    pricing: prices::Pricing,
    /// Set if the objects are a [`Projection`], whose instance types are already complete.
    fixed_prices: Option<projection::FixedPrices>,

    // How complete the input is.
    /// Kinds that were read, including those with no objects.
    read_kinds: BTreeSet<Kind>,
    source: InputSource,
}

impl Builder {
    /// Adds an object and marks its kind as read.
    pub fn add_object(&mut self, object: Object) {
        self.read_kinds.insert(object.kind());
        self.has_pools = self.has_pools || inferred_groups::shows_pools(&object);

        let namespace = object.metadata().namespace.clone();
        let name = object.metadata().name.clone();
        match object {
            Object::Node(node) => {
                self.nodes.insert(name, *node);
            }
            Object::NodePool(pool) => {
                self.node_pools.insert(name, *pool);
            }
            Object::NodeClaim(claim) => {
                self.node_claims.insert(name, *claim);
            }
            Object::CapacityBuffer(_) => {
                self.capacity_buffers.insert(format!("{namespace}/{name}"));
            }
            Object::Event(event) => self.events.push(*event),

            Object::Pod(pod) => self.add_pod(&pod),
            Object::Namespace(object) => self.add_namespace(&object.metadata),
            Object::PodDisruptionBudget(budget) => {
                self.budgets.insert((namespace, name), budget.into());
            }
            Object::DaemonSet(set) => {
                self.daemon_sets.insert((namespace, name), *set);
            }

            Object::LimitRange(range) => {
                let ranges = self.admission.limit_ranges.entry(namespace).or_default();
                ranges.insert(name, *range);
            }
            Object::ResourceQuota(quota) => {
                let quotas = self.admission.quotas.entry(namespace).or_default();
                quotas.insert(name, *quota);
            }
            Object::RuntimeClass(class) => {
                self.admission.runtime_classes.insert(name, *class);
            }
            Object::PriorityClass(class) => {
                self.admission.priority_classes.insert(name, *class);
            }

            Object::PersistentVolumeClaim(claim) => {
                let key = format!("{namespace}/{name}");
                self.storage.claims.insert(key, *claim);
            }
            Object::PersistentVolume(volume) => {
                self.storage.volumes.insert(name, *volume);
            }
            Object::StorageClass(class) => {
                self.storage.classes.insert(name, *class);
            }
            Object::CsiNode(node) => {
                self.storage.csi_nodes.insert(name, *node);
            }
            Object::CsiDriver(driver) => {
                self.storage.csi_drivers.insert(name, *driver);
            }
            Object::CsiStorageCapacity(capacity) => {
                let key = format!("{namespace}/{name}");
                self.storage.capacities.insert(key, *capacity);
            }
            Object::VolumeAttachment(attachment) => self.storage.attachments.push(*attachment),

            Object::ResourceSlice(slice) => {
                let slice = self.device_interner.intern(*slice);
                self.devices.slices.insert(name, slice);
            }
            Object::ResourceClaim(claim) => {
                self.devices.claims.insert((namespace, name), *claim);
            }
            Object::ResourceClaimTemplate(template) => {
                self.devices.templates.insert((namespace, name), *template);
            }
            Object::DeviceClass(class) => {
                self.devices.classes.insert(name, *class);
            }
            Object::DeviceTaintRule(rule) => {
                self.devices.taint_rules.insert(name, *rule);
            }
        }
    }

    /// Like [`Self::add_object`], for a borrowed pod.
    pub fn add_pod(&mut self, pod: &Pod) {
        self.read_kinds.insert(Kind::Pod);
        self.autoscaler_pods.observe(pod);

        let mut entry = self.pod_entry(pod);
        if let Some(entry) = &mut entry
            && let Some(templates) = &mut self.admission.templates
        {
            entry.template = Some(Arc::make_mut(templates).add(pod));
        }

        let key = (
            self.names.intern(&pod.metadata.namespace),
            self.names.intern(&pod.metadata.name),
        );
        let conditions = &pod.status.conditions;
        match conditions
            .iter()
            .find(|condition| condition.is_unscheduled())
        {
            Some(condition) => self.unscheduled.insert(key, condition.clone()),
            None => self.unscheduled.remove(&key),
        };

        self.store_pod(key, entry);
    }

    /// Adds an object that does not exist in the cluster yet, without marking its kind as read.
    ///
    /// Call this after adding the existing objects.
    pub fn add_new_object(&mut self, object: Object) {
        // These steps read the existing objects, so they run before the new one is among them.
        let object = self.admit_object(object);
        self.storage.record_new(&object);
        self.record_used_gates();

        let previous_read_kinds = self.read_kinds.clone();
        self.add_object(object);
        self.read_kinds = previous_read_kinds;
    }

    /// Sets what the input shows in addition to its objects.
    pub fn set_context(&mut self, context: InputContext) {
        self.read_kinds.extend(context.read_kinds);
        self.source = context.source;
        self.admission.lacks_security_contexts = context.lacks_security_contexts;
        self.metrics = context.karpenter_metrics;
        self.autoscaler_status = context.autoscaler_status;
        self.group_priorities = context.group_priorities;
    }

    /// Records that all objects of this kind were read, even if there are none.
    pub fn mark_read(&mut self, kind: Kind) {
        self.read_kinds.insert(kind);
    }

    /// Sets the instance types that can be launched. By default, only the types of existing nodes are known.
    pub fn set_instance_types(&mut self, types: Vec<InstanceType>) {
        self.types = types;
    }

    /// Sets Karpenter's metrics. Their types and prices are used unless
    /// [instance types](Self::set_instance_types) are set.
    pub fn set_karpenter_metrics(&mut self, metrics: KarpenterMetrics) {
        self.metrics = metrics;
    }

    /// Sets the `status` key of Cluster Autoscaler's status ConfigMap.
    pub fn set_cluster_autoscaler_status(&mut self, status: String) {
        self.autoscaler_status = Some(status);
    }

    /// Stores a namespace's Pod Security level and its labels.
    fn add_namespace(&mut self, meta: &Meta) {
        let policies = &mut self.admission.security_policies;
        match SecurityPolicy::enforced_in(meta) {
            Some(policy) => policies.insert(meta.name.clone(), policy),
            None => policies.remove(&meta.name),
        };

        let labels = labels(&mut self.names, &meta.labels);
        let name = self.names.intern(&meta.name);
        self.namespaces.insert(name, labels);

        if is_ignored(&meta.labels) {
            self.ignored_namespaces.insert(name);
        } else {
            self.ignored_namespaces.remove(&name);
        }
    }

    /// Stores the latest version of the pod with this namespace and name. `entry` is `None` if the pod has finished and
    /// will not be recreated.
    fn store_pod(&mut self, key: (Name, Name), entry: Option<PodEntry>) {
        match (self.pod_indexes.get(&key), entry) {
            (Some(index), Some(entry)) => self.pods[*index] = Arc::new(entry),
            // Removing the entry would shift the indexes of the later pods.
            (Some(index), None) => Arc::make_mut(&mut self.pods[*index]).is_gone = true,
            (None, Some(entry)) => {
                self.pod_indexes.insert(key, self.pods.len());
                self.pods.push(Arc::new(entry));
            }
            (None, None) => {}
        }
    }

    /// Returns the index of a pod, unless it was removed, or has finished and will not be recreated.
    fn pod_index(&self, namespace: &str, name: &str) -> Option<usize> {
        let namespace = self.names.find(namespace)?;
        let name = self.names.find(name)?;
        let index = *self.pod_indexes.get(&(namespace, name))?;
        (!self.pods[index].is_gone).then_some(index)
    }

    /// Converts a pod to an entry. Returns `None` if the pod has finished and will not be recreated.
    fn pod_entry(&mut self, pod: &Pod) -> Option<PodEntry> {
        let meta = &pod.metadata;
        let requests = self.intern_requests(&requests::for_pod(pod));
        let shape = Shape::new(
            &mut self.names,
            &meta.namespace,
            &meta.labels,
            &pod.spec,
            requests,
        );

        let shape_index = self.intern_shape(shape);
        PodEntry::new(&mut self.names, pod, shape_index)
    }

    /// Returns the index of a shape, registering it on first use.
    fn intern_shape(&mut self, shape: Shape) -> u32 {
        if let Some(index) = self.shape_indexes.get(&shape) {
            return *index;
        }

        let index = self.shapes.len() as u32;
        let shape = Arc::new(shape);
        self.shapes.push(Arc::clone(&shape));
        self.shape_indexes.insert(shape, index);
        index
    }

    /// Interns a pod's requests and adds one unit of the `pods` resource. All amounts are in thousandths.
    fn intern_requests(&mut self, requests: &Resources) -> Requests {
        let mut amounts = vec![(self.intern_resource("pods"), 1000)];
        for (name, amount) in requests {
            if amount.milli() > 0 && name != "pods" {
                amounts.push((self.intern_resource(name), amount.milli()));
            }
        }

        amounts.sort_unstable();
        amounts.into()
    }

    /// Returns the index of a resource, registering it on first use.
    fn intern_resource(&mut self, name: &str) -> Resource {
        // The well-known resources come first, because their indexes are fixed.
        if self.resources.is_empty() {
            self.resources = WELL_KNOWN_RESOURCES
                .iter()
                .map(|name| self.names.intern(name))
                .collect();
        }

        let name = self.names.intern(name);
        if let Some(index) = self.resources.iter().position(|other| *other == name) {
            return Resource(index as u16);
        }

        let index = self.resources.len();
        self.resources.push(name);
        Resource(index as u16)
    }
}

/// Returns `NAMESPACE/NAME`.
fn qualified_name(names: &Names, namespace: Name, name: Name) -> String {
    format!("{}/{}", names.text(namespace), names.text(name))
}
