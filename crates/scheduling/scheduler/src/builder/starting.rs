//! Predicts the devices of nodes whose device plugins and DRA drivers have not reported them yet.

mod siblings;

use std::collections::BTreeMap;

use belay_kube_rules::labels::INSTANCE_TYPE;
use belay_kube_rules::node_pool::KARPENTER;
use belay_messages::wording::abbreviated_list;
use belay_messages::{Warning, WarningReason};
use belay_objects::{InstanceType, Node, NodePool, Options, ResourceSlice, ResourceSliceSpec};
use jiff::{SignedDuration, Timestamp};

use super::devices::{DeviceStore, slice_for_node};
use super::source::NodeSource;
use crate::model::machine::with_slice_counts;
use crate::model::{PoolKind, prices};
use crate::new_node::published::PublishedDevices;
use crate::new_node::reference_node::is_startup_taint;
use siblings::Additions;

/// How long Cluster Autoscaler waits for a node to become Ready and to report its GPUs (`MaxNodeStartupTime` in
/// `clusterstate/clusterstate.go`, and `processors/customresources/gpu_processor.go`).
const STARTUP_TIME: SignedDuration = SignedDuration::from_mins(15);

/// The pool and the instance type that sibling nodes share.
type SiblingKey = (Option<(String, PoolKind)>, Option<String>);

impl NodeSource {
    /// Returns whether the node is young enough to be still starting.
    pub(super) fn is_starting(&self, now: Timestamp) -> bool {
        // A node that is created while the cluster is being read can be newer than `now`.
        let is_young = |created| now.duration_since(created).abs() < STARTUP_TIME;
        self.node.metadata.creation_timestamp.is_some_and(is_young) && !self.is_deleting()
    }

    /// Returns `None` if the node is not a worker, or if neither a pool nor an instance type shows which nodes have the
    /// same hardware.
    fn sibling_key(&self, options: &Options) -> Option<SiblingKey> {
        let instance_type = prices::instance_type(|key| self.node.metadata.label(key));
        let pool = self.pool(options);
        let is_known = match &self.inferred_group {
            Some(group) => instance_type == Some(group.as_str()),
            None => pool.is_some() || instance_type.is_some(),
        };
        if !is_known || self.non_worker().is_some() {
            return None;
        }
        Some((pool, instance_type.map(str::to_owned)))
    }
}

/// Changes each starting node to what it will be: it loses its startup taints, and gets the extended resources,
/// ResourceSlices and device labels of its siblings. Returns a warning if any node was changed.
pub(super) fn complete_nodes(
    sources: &mut [NodeSource],
    pools: &BTreeMap<String, NodePool>,
    devices: &mut DeviceStore,
    now: Timestamp,
    options: &Options,
) -> Option<Warning> {
    if !sources.iter().any(|source| source.is_starting(now)) {
        return None;
    }

    let published = PublishedDevices::new(&devices.objects);
    let additions_by_key = additions_by_key(&published, sources, now, options);

    let mut changed = Vec::new();
    let mut slices = Vec::new();
    for source in sources.iter_mut().filter(|source| source.is_starting(now)) {
        let additions = source
            .sibling_key(options)
            .and_then(|key| additions_by_key.get(&key));
        let node = &mut source.node;
        let before = node.clone();

        remove_startup_taints(node, pools);
        let mut new_slices = Vec::new();
        if let Some(additions) = additions {
            add_resources_and_labels(node, additions);
            new_slices = missing_slices(&published, &node.metadata.name, additions);
        }

        if *node != before || !new_slices.is_empty() {
            changed.push(node.metadata.name.clone());
            source.is_predicted = true;
        }
        slices.append(&mut new_slices);
    }
    devices.add_predicted_slices(slices);

    if changed.is_empty() {
        return None;
    }
    let message = format!(
        "Nodes that are younger than 15 minutes are treated as started, without startup taints and with the \
         devices of the other nodes of their pool and instance type: {}.",
        abbreviated_list(&changed)
    );
    Some(Warning::new(WarningReason::NodeNotReady, message).with_objects(changed))
}

fn remove_startup_taints(node: &mut Node, pools: &BTreeMap<String, NodePool>) {
    let pool = node
        .metadata
        .label(KARPENTER)
        .and_then(|name| pools.get(name));
    let declared = pool.map_or(&[][..], |pool| &pool.spec.template.spec.startup_taints);
    node.spec.taints.retain(|taint| {
        !is_startup_taint(&taint.key) && declared.iter().all(|startup| startup.key != taint.key)
    });
}

/// Gives each uninitialized Karpenter node that has no ResourceSlices those of an initialized node of its type, or
/// otherwise those configured for the type. Without them, a pod that waits for the node would get a second new
/// node.
pub(super) fn add_expected_devices(
    sources: &[NodeSource],
    types: &[InstanceType],
    devices: &mut DeviceStore,
) {
    if sources.iter().all(|source| source.is_initialized(false)) {
        return;
    }

    let published = PublishedDevices::new(&devices.objects);
    let mut expected = Vec::new();
    for source in sources
        .iter()
        .filter(|source| !source.is_initialized(false))
    {
        let meta = &source.node.metadata;
        if let Some(instance_type) = meta.label(INSTANCE_TYPE)
            && published.slices_for_node(&meta.name).is_empty()
        {
            let specs = slices_of_type(instance_type, sources, types, &published);
            for (index, spec) in specs.into_iter().enumerate() {
                expected.push(slice_for_node(&meta.name, index, spec));
            }
        }
    }
    devices.add_predicted_slices(expected);
}

/// Returns the slices of the first initialized node of a type. If it has none, returns the configured ones.
fn slices_of_type(
    instance_type: &str,
    sources: &[NodeSource],
    types: &[InstanceType],
    published: &PublishedDevices<'_>,
) -> Vec<ResourceSliceSpec> {
    let initialized = sources
        .iter()
        .filter(|source| source.is_initialized(false))
        .map(|source| &source.node.metadata)
        .find(|meta| meta.label(INSTANCE_TYPE) == Some(instance_type));
    if let Some(meta) = initialized {
        let slices = published.slices_for_node(&meta.name);
        if !slices.is_empty() {
            return slices;
        }
    }

    types
        .iter()
        .find(|configured| configured.name == instance_type)
        .map(|configured| with_slice_counts(&configured.resource_slices))
        .unwrap_or_default()
}

/// Returns what the starting nodes of each pool and instance type will get.
fn additions_by_key(
    published: &PublishedDevices<'_>,
    sources: &[NodeSource],
    now: Timestamp,
    options: &Options,
) -> BTreeMap<SiblingKey, Additions> {
    let mut siblings: BTreeMap<SiblingKey, (Vec<&Node>, Vec<&Node>)> = BTreeMap::new();
    for source in sources {
        let Some(key) = source.sibling_key(options) else {
            continue;
        };
        let (started, starting) = siblings.entry(key).or_default();
        if source.is_starting(now) {
            starting.push(&source.node);
        } else if source.is_ready() {
            started.push(&source.node);
        }
    }

    let has_inferred_groups = sources.iter().any(|source| source.inferred_group.is_some());
    let mut additions = BTreeMap::new();
    for (key, (started, starting)) in siblings {
        let (pool, _) = &key;
        // Young nodes are only evidence for each other if one pool created them.
        let has_evidence = !started.is_empty() || (pool.is_some() && !has_inferred_groups);
        if !starting.is_empty() && has_evidence {
            additions.insert(
                key,
                Additions::from_siblings(published, &started, &starting),
            );
        }
    }
    additions
}

/// Returns a node's slices for the drivers that its siblings have, but that have not published on it yet.
fn missing_slices(
    published: &PublishedDevices<'_>,
    node: &str,
    additions: &Additions,
) -> Vec<ResourceSlice> {
    let drivers = published.drivers_on(node);
    additions
        .slices
        .iter()
        .filter(|(driver, _)| !drivers.contains(driver.as_str()))
        .flat_map(|(_, specs)| specs)
        .enumerate()
        .map(|(index, spec)| slice_for_node(node, index, spec.clone()))
        .collect()
}

fn add_resources_and_labels(node: &mut Node, additions: &Additions) {
    for (name, amount) in &additions.resources {
        let current = node.status.allocatable.get(name);
        if current.is_none_or(|current| current.milli() == 0) {
            node.status.allocatable.insert(name.clone(), *amount);
            node.status.capacity.insert(name.clone(), *amount);
        }
    }

    for (key, value) in &additions.labels {
        node.metadata
            .labels
            .entry(key.clone())
            .or_insert_with(|| value.clone());
    }
}
