//! Converts a predicted node into a [`NodeTemplate`].

use std::collections::{BTreeMap, HashMap};

use belay_devices::{Allocation, Features};
use belay_objects::quantity::format_exact;
use belay_objects::{Device, DeviceTaint};

use super::{NoRoom, NodeTemplate, PredictedNode, TemplateDevice, TemplatePod, TemplateTaint};
use crate::ids::NodeId;
use crate::model::claims::{AllocatedDevices, is_class_backed};
use crate::model::daemons::{Daemon, PodSource};
use crate::model::machine::Machine;
use crate::model::overhead::Outcome;
use crate::model::{Cluster, Pod, Resource};
use crate::new_node::PredictorInput;
use crate::new_node::output::{AllocatedDevice, allocated};
use crate::new_node::reference_node::static_name;

pub(super) fn describe(
    cluster: &Cluster,
    input: &PredictorInput,
    predicted: &PredictedNode,
) -> NodeTemplate {
    let text = |name| cluster.text(name).to_owned();
    let node_pool = predicted
        .pool
        .map(|pool| cluster.pool_name(pool).to_owned());
    let from = match &predicted.reference {
        Some(reference) => cluster.node_name(reference.node).to_owned(),
        None => format!("NodePool {}", node_pool.as_deref().unwrap_or_default()),
    };

    let varying = &predicted.varying_labels;
    let labels = predicted
        .node_spec
        .labels
        .iter()
        .filter(|(key, _)| varying.iter().all(|label| label.key != *key))
        .map(|(key, value)| (text(*key), text(*value)))
        .collect();

    let taints = predicted
        .node_spec
        .taints
        .iter()
        .map(|taint| TemplateTaint {
            key: text(taint.key),
            value: text(taint.value),
            effect: text(taint.effect),
        })
        .collect();

    let pods: Vec<TemplatePod> = predicted
        .overhead
        .pods
        .iter()
        .map(|(daemon, outcome)| pod(cluster, predicted, daemon, outcome))
        .collect();

    NodeTemplate {
        node_pool,
        from,
        instance_type: predicted.instance_type.map(text),
        labels,
        unpredictable_labels: varying.iter().map(|label| text(label.key)).collect(),
        taints,
        free: free_resources(cluster, predicted),
        devices: devices(cluster, input, predicted, &pods),
        pods,
        differences: Vec::new(),
    }
}

/// Returns what the DaemonSet and static pods leave of each resource that the node advertises.
fn free_resources(cluster: &Cluster, predicted: &PredictedNode) -> BTreeMap<String, String> {
    let Some(allocatable) = &predicted.allocatable else {
        return BTreeMap::new();
    };

    let mut free = Vec::new();
    for (resource, &amount) in (0..).map(Resource).zip(allocatable) {
        if amount > 0 && !is_class_backed(allocatable, resource) {
            let requested = predicted.overhead.requests[resource.0 as usize];
            free.push((resource, amount - requested));
        }
    }
    format_amounts(cluster, free)
}

fn format_amounts(
    cluster: &Cluster,
    amounts: impl IntoIterator<Item = (Resource, i64)>,
) -> BTreeMap<String, String> {
    amounts
        .into_iter()
        .map(|(resource, amount)| {
            let name = cluster.text(cluster.resources[resource.0 as usize]);
            (name.to_owned(), format_exact(name, amount))
        })
        .collect()
}

fn pod(
    cluster: &Cluster,
    predicted: &PredictedNode,
    daemon: &Daemon,
    outcome: &Outcome,
) -> TemplatePod {
    let requests = cluster.shapes[daemon.shape as usize]
        .requests
        .iter()
        .copied()
        .filter(|(resource, _)| *resource != Resource::PODS);
    let runs_on_reference = predicted
        .reference
        .as_ref()
        .is_some_and(|reference| runs_on(cluster, daemon, reference.node));

    let devices = match outcome {
        Outcome::Runs(allocations) => claimed_devices(cluster, predicted, daemon, allocations),
        Outcome::NoRoom(_) | Outcome::Unpredictable(_) => Vec::new(),
    };
    let because = match outcome {
        Outcome::NoRoom(why) => Some(NoRoom {
            reason: why.reason,
            message: why.message.clone(),
        }),
        Outcome::Runs(_) | Outcome::Unpredictable(_) => None,
    };

    TemplatePod {
        pod: daemon.full_name(&cluster.names),
        source: daemon.source,
        missing: !runs_on_reference,
        requests: format_amounts(cluster, requests),
        devices,
        because,
    }
}

/// Returns whether an existing node runs a pod of this DaemonSet, or this static pod.
fn runs_on(cluster: &Cluster, daemon: &Daemon, node: NodeId) -> bool {
    let node = &cluster.nodes[node];
    let is_same_static_pod = |pod: &Pod| {
        pod.is_static()
            && pod.namespace == daemon.namespace
            && static_name(&cluster.names, pod, node) == cluster.text(daemon.name)
    };

    let mut pods = node.pods.iter().map(|pod| &cluster.pods[*pod]);
    match daemon.source {
        PodSource::DaemonSet => pods.any(|pod| daemon.owns(pod)),
        PodSource::Static => pods.any(is_same_static_pod),
    }
}

/// Returns the devices of a pod's own and shared ResourceClaims.
fn claimed_devices(
    cluster: &Cluster,
    predicted: &PredictedNode,
    daemon: &Daemon,
    own_allocations: &[(usize, Allocation)],
) -> Vec<AllocatedDevice> {
    let Some(index) = daemon.claims else {
        return Vec::new();
    };
    let claims = &cluster.devices.pod_claims[index as usize];
    let mut devices = Vec::new();

    let node_name = cluster.text(predicted.node_spec.name);
    let new_node = Some((&*predicted.overhead.machine, node_name));
    for (place, allocation) in own_allocations {
        let claim = &claims.all[*place];
        devices.extend(allocated(cluster, claim.name, allocation, new_node));
    }

    for (claim, claim_index) in claims.shared() {
        if let Some(held) = &cluster.devices.claims[claim_index].held
            && let AllocatedDevices::Live(allocation) = &held.devices
        {
            devices.extend(allocated(cluster, claim.name, allocation, None));
        }
    }

    devices
}

/// Describes the new node's devices, after its DaemonSet pods have got theirs.
fn devices(
    cluster: &Cluster,
    input: &PredictorInput,
    predicted: &PredictedNode,
    pods: &[TemplatePod],
) -> Vec<TemplateDevice> {
    let machine = &predicted.overhead.machine;
    let usage = &predicted.overhead.usage;
    let inventory = &machine.inventory;
    let node_name = cluster.text(predicted.node_spec.name);
    let published = index_devices(machine);
    let unusable: Vec<_> = inventory
        .unusable_pools()
        .map(|pool| (pool.driver, pool.pool))
        .collect();

    let mut devices = Vec::new();
    for id in inventory.devices() {
        let info = inventory.device(id);
        let Some(device) = published.get(&(info.driver, info.pool, info.name)) else {
            continue;
        };
        let pool = machine.pool_on(info.pool, node_name);

        let remaining = usage.remaining_capacity(inventory, id);
        let has_capacity = if remaining.is_empty() {
            usage.is_free(id) || device.allow_multiple_allocations
        } else {
            remaining.values().all(|left| left.milli() > 0)
        };
        let left = remaining
            .iter()
            .map(|(name, amount)| (name.clone(), format_exact(name, amount.milli())))
            .collect();

        let rule_taints = taints_from_rules(cluster, input, info.driver, info.name);
        let taints = device.taints.iter().chain(rule_taints);

        devices.push(TemplateDevice {
            driver: info.driver.to_owned(),
            device: info.name.to_owned(),
            free: has_capacity && !unusable.contains(&(info.driver, info.pool)),
            left,
            taints: taints.map(device_taint).collect(),
            inferred: device.inferred_by.is_some(),
            taken_by: pods_using(pods, info.driver, &pool, info.name),
            pool,
        });
    }
    devices
}

/// Indexes a machine's devices by driver, pool and name.
fn index_devices(machine: &Machine) -> HashMap<(&str, &str, &str), &Device> {
    let mut devices = HashMap::new();
    for slice in &machine.slices {
        for device in &slice.devices {
            devices.insert((&*slice.driver, &*slice.pool.name, &*device.name), device);
        }
    }
    devices
}

/// Returns the pods to which a device is allocated, other than for admin access.
fn pods_using(pods: &[TemplatePod], driver: &str, pool: &str, device: &str) -> Vec<String> {
    let is_this_device = |other: &AllocatedDevice| {
        other.driver == driver
            && other.pool == pool
            && other.device == device
            && !other.admin_access
    };
    pods.iter()
        .filter(|pod| pod.devices.iter().any(is_this_device))
        .map(|pod| pod.pod.clone())
        .collect()
}

fn device_taint(taint: &DeviceTaint) -> TemplateTaint {
    TemplateTaint {
        key: taint.key.clone(),
        value: taint.value.clone(),
        effect: taint.effect.clone(),
    }
}

/// Returns the taints that DeviceTaintRules apply to this device regardless of its pool.
fn taints_from_rules<'a>(
    cluster: &Cluster,
    input: &'a PredictorInput,
    driver: &str,
    device: &str,
) -> Vec<&'a DeviceTaint> {
    if !Features::from_options(&cluster.options).device_taint_rules {
        return Vec::new();
    }

    let mut taints = Vec::new();
    for rule in input.devices.taint_rules.values() {
        if let Some(selector) = &rule.spec.device_selector
            && selector.pool.is_none()
            && selector.driver.as_deref().is_none_or(|name| name == driver)
            && selector.device.as_deref().is_none_or(|name| name == device)
        {
            taints.push(&rule.spec.taint);
        }
    }
    taints
}
