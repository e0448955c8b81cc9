//! Compares a pool's existing nodes with its reference node, on which the prediction of a new node is based.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::labels::{HOSTNAME, INSTANCE_TYPE};
use belay_messages::wording::{and_more, list_at_most};
use belay_objects::quantity::humanize;
use belay_objects::{Device, DeviceAttribute};

use super::PredictedNode;
use crate::ids::NodeId;
use crate::model::claims::is_class_backed;
use crate::model::machine::attribute_id;
use crate::model::{Cluster, Resource};
use crate::new_node::published::PublishedDevices;
use crate::new_node::reference_node::{is_zonal, static_name};

/// The maximum number of differing values that one sentence lists.
const MAX_LISTED_VALUES: usize = 3;

/// The maximum number of sentences. The rest are only counted.
const MAX_SENTENCES: usize = 40;

/// The value shown for a property that a node does not have.
const NONE: &str = "none";

/// The kind of a node's property, in display order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Category {
    InstanceType,
    Taint,
    StaticPod,
    DeviceCount,
    DeviceProperty,
    Allocatable,
    DaemonSetPod,
    Label,
}

impl Category {
    fn depends_on_instance_type(self) -> bool {
        !matches!(self, Self::InstanceType | Self::Taint | Self::StaticPod)
    }
}

/// A property of a node, and its name in the output.
type Topic = (Category, String);

/// The value of each property of a node.
type Facts = BTreeMap<Topic, String>;

/// The nodes that have each value of a property.
type NodesByValue = BTreeMap<String, Vec<NodeId>>;

/// Returns one sentence for each property in which an initialized node of the pool differs from the reference node.
/// A node of another instance type is compared only by its type, taints and static pods. After [`MAX_SENTENCES`], a
/// last entry counts the rest.
pub(super) fn differences(
    cluster: &Cluster,
    published: &PublishedDevices<'_>,
    predicted: &PredictedNode,
) -> Vec<String> {
    let Some(reference) = &predicted.reference else {
        return Vec::new();
    };
    let reference_facts = facts(cluster, published, predicted, reference.node, true);

    let mut differing: BTreeMap<Topic, NodesByValue> = BTreeMap::new();
    for (node_id, node) in cluster.nodes.iter_enumerated() {
        let is_in_pool = node.pool.is_some() && node.pool == predicted.pool;
        let is_comparable = node.has_node_object && node.is_initialized && !node.is_saved;
        if !is_in_pool || !is_comparable || node_id == reference.node {
            continue;
        }

        // Nodes of another instance type are expected to differ in all properties that depend on the type.
        let is_same_type = node.instance_type == predicted.instance_type;
        let node_facts = facts(cluster, published, predicted, node_id, is_same_type);
        let reference_topics = reference_facts
            .keys()
            .filter(|(category, _)| is_same_type || !category.depends_on_instance_type());
        let topics: BTreeSet<&Topic> = node_facts.keys().chain(reference_topics).collect();

        for topic in topics {
            if reference_facts.get(topic) != node_facts.get(topic) {
                let value = value_or_none(&node_facts, topic).to_owned();
                let nodes_by_value = differing.entry(topic.clone()).or_default();
                nodes_by_value.entry(value).or_default().push(node_id);
            }
        }
    }

    let reference_name = cluster.node_name(reference.node);
    let mut sentences = Vec::new();
    for (topic, nodes_by_value) in differing.iter().take(MAX_SENTENCES) {
        let (_, name) = topic;
        let value = value_or_none(&reference_facts, topic);
        let others = list_values(cluster, nodes_by_value);
        sentences.push(format!("{name}: {value} on {reference_name}, {others}"));
    }
    if differing.len() > MAX_SENTENCES {
        sentences.push(and_more(differing.len() - MAX_SENTENCES));
    }
    sentences
}

fn value_or_none<'a>(facts: &'a Facts, topic: &Topic) -> &'a str {
    facts.get(topic).map_or(NONE, String::as_str)
}

/// Lists the most common values, each with the nodes that have it.
fn list_values(cluster: &Cluster, nodes_by_value: &NodesByValue) -> String {
    let mut values: Vec<_> = nodes_by_value.iter().collect();
    values.sort_by_key(|(_, nodes)| Reverse(nodes.len()));

    let mut parts = Vec::new();
    for (value, nodes) in values.iter().take(MAX_LISTED_VALUES) {
        let names = nodes.iter().map(|node| cluster.node_name(*node));
        parts.push(format!("{value} on {}", list_at_most(names, 1)));
    }
    if values.len() > MAX_LISTED_VALUES {
        parts.push("and others".to_owned());
    }
    parts.join(", ")
}

/// Returns a node's properties. Those that depend on the instance type are only included with `is_same_type`.
fn facts(
    cluster: &Cluster,
    published: &PublishedDevices<'_>,
    predicted: &PredictedNode,
    node_id: NodeId,
    is_same_type: bool,
) -> Facts {
    let node = &cluster.nodes[node_id];
    let names = &cluster.names;
    let mut facts = Facts::new();

    if let Some(instance_type) = node.instance_type {
        let topic = (Category::InstanceType, "instance type".to_owned());
        facts.insert(topic, cluster.text(instance_type).to_owned());
    }

    for taint in &node.taints {
        if !taint.is_ephemeral(names) {
            let topic = (Category::Taint, format!("taint {}", taint.text(names)));
            facts.insert(topic, "set".to_owned());
        }
    }

    for pod in node.pods.iter().map(|pod| &cluster.pods[*pod]) {
        let namespace = cluster.text(pod.namespace);
        if pod.is_static() {
            let name = format!("static pod {namespace}/{}", static_name(names, pod, node));
            facts.insert((Category::StaticPod, name), "present".to_owned());
        } else if pod.is_daemon() && is_same_type {
            let name = format!("DaemonSet pod {namespace}/{}", cluster.text(pod.owner));
            facts.insert((Category::DaemonSetPod, name), "present".to_owned());
        }
    }

    if is_same_type {
        add_devices(&mut facts, published, predicted, cluster.text(node.name));
        add_allocatable(&mut facts, cluster, node_id);
        add_labels(&mut facts, cluster, node_id);
    }
    facts
}

fn add_allocatable(facts: &mut Facts, cluster: &Cluster, node: NodeId) {
    let allocatable = &cluster.allocatables[node];
    let resources = (0..).map(Resource).zip(&cluster.resources);
    for ((resource, name), amount) in resources.zip(allocatable) {
        if *amount > 0 && !is_class_backed(allocatable, resource) {
            let name = cluster.text(*name);
            let topic = (Category::Allocatable, format!("allocatable {name}"));
            facts.insert(topic, humanize(name, *amount));
        }
    }
}

fn add_labels(facts: &mut Facts, cluster: &Cluster, node: NodeId) {
    let node = &cluster.nodes[node];
    for (key, value) in &node.labels {
        let key = cluster.text(*key);
        let is_node_name = *value == node.name || key == HOSTNAME;
        let is_instance_type = attribute_id(key) == attribute_id(INSTANCE_TYPE);
        // Pools normally span zones, so zonal labels are not reported.
        if is_node_name || is_instance_type || is_zonal(key) {
            continue;
        }

        let topic = (Category::Label, format!("label {key}"));
        facts.insert(topic, format!("{:?}", cluster.text(*value)));
    }
}

fn add_devices(
    facts: &mut Facts,
    published: &PublishedDevices<'_>,
    predicted: &PredictedNode,
    node: &str,
) {
    let slices = published.slices_for_node(node);
    let identifying = &predicted.overhead.machine.identifying;

    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut values: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for slice in &slices {
        let driver = &*slice.driver;
        for device in &slice.devices {
            *counts.entry(driver).or_default() += 1;
            for (property, value) in device_properties(device, identifying) {
                let name = format!("{property} of {driver}");
                values.entry(name).or_default().insert(value);
            }
        }
    }

    for (driver, count) in counts {
        let topic = (Category::DeviceCount, format!("devices of {driver}"));
        facts.insert(topic, count.to_string());
    }
    for (name, values) in values {
        let value = Vec::from_iter(values).join(" and ");
        facts.insert((Category::DeviceProperty, name), value);
    }
}

/// Returns the names and values of a device's properties, except for the attributes that differ on every machine.
fn device_properties(device: &Device, identifying: &BTreeSet<String>) -> Vec<(String, String)> {
    let mut properties = Vec::new();
    for (name, value) in &device.attributes {
        if !identifying.contains(attribute_id(name)) {
            properties.push((format!("attribute {name}"), format_attribute(value)));
        }
    }
    for (name, capacity) in &device.capacity {
        let amount = humanize(name, capacity.value.milli());
        properties.push((format!("capacity {name}"), amount));
    }
    for taint in &device.taints {
        properties.push((format!("device taint {}", taint.key), device.name.clone()));
    }
    properties
}

fn format_attribute(value: &DeviceAttribute) -> String {
    let texts = value
        .string
        .iter()
        .chain(&value.version)
        .chain(&value.strings)
        .chain(&value.versions)
        .cloned();
    let numbers = value.int.iter().chain(&value.ints).map(ToString::to_string);
    let booleans = value
        .bool
        .iter()
        .chain(&value.bools)
        .map(ToString::to_string);

    let parts: Vec<String> = texts.chain(numbers).chain(booleans).collect();
    parts.join("/")
}
