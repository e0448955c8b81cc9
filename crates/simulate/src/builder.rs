//! Takes objects in, in any order, and makes a cluster of them.

mod admission;
mod claims;
mod daemons;
mod finish;
mod fit_targets;
mod free_resources;
mod known_types;
mod node;
mod nominations;
mod pod;
mod pod_budgets;
mod reported_types;
mod requests;
mod source;
mod starting;
mod volumes;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

pub(crate) use finish::Purpose;
pub use fit_targets::FitQuery;

use crate::cluster::expression::{Labels, labels};
use crate::cluster::shape::{Requests, Shape};
use crate::cluster::{Resource, WELL_KNOWN_RESOURCES};
use crate::fresh::{DeviceObjects, InstanceType};
use crate::karpenter_metrics::KarpenterMetrics;
use crate::names::{Name, Names};
use crate::objects::{DaemonSet, Event, Kind, Node, NodeClaim, NodePool, Object, Pod, PodDisruptionBudget, Resources};
use admission::Admission;
use pod::Entry;
use volumes::Storage;

/// Takes objects in, one after the other, in any order; the last one of a name counts.
#[derive(Debug, Default)]
pub struct Builder {
    names: Names,
    resources: Vec<Name>,
    nodes: BTreeMap<String, Node>,
    claims: BTreeMap<String, NodeClaim>,
    pools: BTreeMap<String, NodePool>,
    budgets: BTreeMap<(String, String), PodDisruptionBudget>,
    daemon_sets: BTreeMap<(String, String), DaemonSet>,
    namespaces: HashMap<Name, Labels>,
    /// Those that do not exist as they are here, and that `fit` is asked about.
    asked_daemon_sets: Vec<(Name, Name)>,
    storage: Storage,
    admission: Admission,
    devices: DeviceObjects,
    nominations: Vec<Event>,
    pods: Vec<Entry>,
    pod_numbers: HashMap<(Name, Name), usize>,
    shapes: Vec<Arc<Shape>>,
    shape_numbers: HashMap<Arc<Shape>, u32>,
    types: Vec<InstanceType>,
    metrics: KarpenterMetrics,
    /// Kinds of which there was an object, or that were read and are empty.
    seen: std::collections::BTreeSet<Kind>,
}

impl Builder {
    /// Takes an object in.
    pub fn take(&mut self, object: Object) {
        self.seen.insert(object.kind());
        let name = object.metadata().name.clone();
        let of_namespace = (object.metadata().namespace.clone(), name.clone());
        let full_name = format!("{}/{}", of_namespace.0, name);
        match object {
            Object::Node(node) => drop(self.nodes.insert(name, *node)),
            Object::Pod(pod) => self.pod(&pod),
            Object::Namespace(namespace) => {
                let labels = labels(&mut self.names, &namespace.metadata.labels);
                let name = self.names.intern(&name);
                self.namespaces.insert(name, labels);
            }
            Object::NodePool(pool) => drop(self.pools.insert(name, *pool)),
            Object::NodeClaim(claim) => drop(self.claims.insert(name, *claim)),
            Object::PodDisruptionBudget(budget) => drop(self.budgets.insert(of_namespace, *budget)),
            Object::DaemonSet(set) => drop(self.daemon_sets.insert(of_namespace, *set)),
            Object::PersistentVolumeClaim(claim) => drop(self.storage.claims.insert(full_name, *claim)),
            Object::PersistentVolume(volume) => drop(self.storage.volumes.insert(name, *volume)),
            Object::StorageClass(class) => drop(self.storage.classes.insert(name, *class)),
            Object::CsiNode(node) => drop(self.storage.csi_nodes.insert(name, *node)),
            Object::CsiDriver(driver) => drop(self.storage.csi_drivers.insert(name, *driver)),
            Object::VolumeAttachment(attachment) => self.storage.attachments.push(*attachment),
            Object::Event(event) => self.nominations.push(*event),
            Object::LimitRange(range) => {
                drop(self.admission.limit_ranges.entry(of_namespace.0).or_default().insert(name, *range));
            }
            Object::RuntimeClass(class) => drop(self.admission.runtime_classes.insert(name, *class)),
            Object::PriorityClass(class) => drop(self.admission.priority_classes.insert(name, *class)),
            Object::ResourceSlice(slice) => drop(self.devices.slices.insert(name, *slice)),
            Object::ResourceClaim(claim) => drop(self.devices.claims.insert(of_namespace, *claim)),
            Object::ResourceClaimTemplate(template) => drop(self.devices.templates.insert(of_namespace, *template)),
            Object::DeviceClass(class) => drop(self.devices.classes.insert(name, *class)),
            Object::DeviceTaintRule(rule) => drop(self.devices.taint_rules.insert(name, *rule)),
        }
    }

    /// Takes in an object that is not in the cluster yet, after those that are. It says nothing of what was read.
    pub fn take_new(&mut self, mut object: Object) {
        if let Object::PersistentVolumeClaim(claim) = &mut object {
            self.storage.admit(claim);
        }
        let seen = self.seen.clone();
        self.take(object);
        self.seen = seen;
    }

    /// There may be objects of this kind, and none was left out.
    pub fn has_read(&mut self, kind: Kind) {
        self.seen.insert(kind);
    }

    /// What could be launched. Without it only the types of the nodes that exist are known.
    pub fn instance_types(&mut self, types: Vec<InstanceType>) {
        self.types = types;
    }

    /// What Karpenter says of itself. Its types and prices count where no [others](Self::instance_types) are given.
    pub fn karpenter_metrics(&mut self, metrics: KarpenterMetrics) {
        self.metrics = metrics;
    }

    /// The number of a pod that has not ended.
    fn pod_number(&self, namespace: &str, name: &str) -> Option<usize> {
        let number = *self.pod_numbers.get(&self.names.find(namespace).zip(self.names.find(name))?)?;
        (!self.pods[number].is_gone).then_some(number)
    }

    /// Absent for a pod that has ended for good.
    fn entry(&mut self, pod: &Pod) -> Option<Entry> {
        let shape = self.shape(pod, &requests::of_pod(pod));
        Entry::new(&mut self.names, pod, shape)
    }

    fn pod(&mut self, pod: &Pod) {
        let entry = self.entry(pod);
        let key = (self.names.intern(&pod.metadata.namespace), self.names.intern(&pod.metadata.name));
        match (self.pod_numbers.get(&key), entry) {
            (Some(number), Some(entry)) => self.pods[*number] = entry,
            (Some(number), None) => self.pods[*number].is_gone = true,
            (None, Some(entry)) => {
                self.pod_numbers.insert(key, self.pods.len());
                self.pods.push(entry);
            }
            (None, None) => {}
        }
    }

    fn shape(&mut self, pod: &Pod, requests: &Resources) -> u32 {
        let requests = self.requests(requests);
        let meta = &pod.metadata;
        let shape = Shape::new(&mut self.names, &meta.namespace, &meta.labels, &pod.spec, requests);
        self.intern(shape)
    }

    fn intern(&mut self, shape: Shape) -> u32 {
        if let Some(number) = self.shape_numbers.get(&shape) {
            return *number;
        }
        let (shape, number) = (Arc::new(shape), self.shapes.len() as u32);
        self.shapes.push(Arc::clone(&shape));
        self.shape_numbers.insert(shape, number);
        number
    }

    /// The number of a resource.
    fn resource(&mut self, name: &str) -> Resource {
        if self.resources.is_empty() {
            self.resources = WELL_KNOWN_RESOURCES.iter().map(|name| self.names.intern(name)).collect();
        }
        let name = self.names.intern(name);
        let place = self.resources.iter().position(|other| *other == name).unwrap_or_else(|| {
            self.resources.push(name);
            self.resources.len() - 1
        });
        Resource(place as u16)
    }

    /// What a pod asks for, itself among it.
    fn requests(&mut self, requests: &Resources) -> Requests {
        let mut all = vec![(self.resource("pods"), 1000)];
        let asked = requests.iter().filter(|(name, amount)| amount.milli() > 0 && *name != "pods");
        all.extend(asked.map(|(name, amount)| (self.resource(name), amount.milli())));
        all.sort_unstable();
        all.into()
    }
}
