//! Chooses a saved node for each node group that has no usable node, and converts it for the model.

mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use belay_core::wording::abbreviated_list;
use belay_objects::{
    AutoscalerGroup, Condition, InputSource, Kind, Meta, Options, Pod, ResourceSlice,
    ResourceSliceSpec,
};
use belay_plan_types::{Warning, WarningReason};

use super::Builder;
use super::drain::rename;
use super::pod::PodEntry;
use super::source::NodeSource;
use crate::model::claims::Devices;
use crate::model::machine::with_slice_counts;
use crate::new_node::DeviceObjects;
use crate::new_node::published::PublishedDevices;
use files::SavedNode;

pub use files::SavedNodes;

/// A pool, and the name of the autoscaler's group if it is known. A pool can have one group for each zone.
type GroupKey<'a> = (String, Option<&'a str>);

/// The saved nodes that are used. Each is renamed to `NODE in FILE`, which shows its origin and differs from the names
/// of existing nodes.
#[derive(Default)]
pub(super) struct ChosenNodes {
    pub(super) sources: Vec<NodeSource>,
    pub(super) pods: Vec<PodEntry>,
    pub(super) devices: DeviceObjects,
    /// The files have ResourceSlices, so a node without any has no devices.
    pub(super) knows_devices: bool,
    pub(super) warnings: Vec<Warning>,
}

impl ChosenNodes {
    /// Accepts a dump without ResourceSlices, which is complete while the groups with devices are empty.
    pub(super) fn excuse_missing_slices(&self, input: &InputSource, devices: &mut Devices) {
        if !self.devices.slices.is_empty() && input.list_error(Kind::ResourceSlice).is_none() {
            devices.unread.retain(|kind| *kind != Kind::ResourceSlice);
        }
    }
}

impl Builder {
    /// Sets the nodes that describe groups without a usable node. Do not call it for a plan.
    pub fn set_saved_nodes(&mut self, nodes: Arc<SavedNodes>) {
        self.saved_nodes = nodes;
    }

    /// Adds a warning that lists the autoscaler's empty groups which no saved node describes.
    pub fn report_empty_groups(&mut self) {
        self.reports_empty_groups = true;
    }

    /// Returns a saved node of a pool, preferably in one of the `zones`.
    pub(super) fn saved_node_of(
        &self,
        pool: &str,
        zones: &[String],
    ) -> Option<&belay_objects::Node> {
        let members = self.saved_nodes.nodes.values();
        let nodes = members
            .filter(|saved| saved.pool == pool)
            .map(|saved| &saved.node);
        nodes.max_by_key(|node| {
            let is_in_zone = zones.iter().any(|zone| node.metadata.zone() == Some(zone));
            (is_in_zone, node.metadata.creation_timestamp)
        })
    }

    /// Chooses the newest saved node of each group that still exists and has no usable node among the `live` nodes.
    pub(super) fn choose_saved_nodes(
        &mut self,
        live: &[NodeSource],
        options: &Options,
    ) -> ChosenNodes {
        let files = Arc::clone(&self.saved_nodes);
        if files.is_empty() {
            return ChosenNodes::default();
        }
        let status = self.autoscaler_status.as_deref();
        let listed = status.map(AutoscalerGroup::from_status).unwrap_or_default();
        let usable = usable_groups(live, &listed, options);

        let mut candidates: BTreeMap<GroupKey<'_>, Vec<&SavedNode>> = BTreeMap::new();
        let mut unlisted = BTreeSet::new();
        for saved in files.nodes.values() {
            let key = group_key(&listed, &saved.node.metadata, saved.pool.clone());
            if has_usable_node(&usable, &key) {
                continue;
            }
            if key.1.is_none() && !listed.is_empty() {
                unlisted.insert(saved.pool.as_str());
            } else {
                candidates.entry(key).or_default().push(saved);
            }
        }

        let mut chosen = ChosenNodes {
            knows_devices: !files.devices.slices.is_empty(),
            warnings: Vec::from_iter(unlisted_warning(unlisted)),
            ..ChosenNodes::default()
        };
        let published = PublishedDevices::new(&files.devices);
        for nodes in candidates.into_values() {
            // A node is Ready before its drivers have published their devices.
            let newest = nodes.into_iter().max_by_key(|saved| {
                let meta = &saved.node.metadata;
                (
                    published.drivers_on(&meta.name).len(),
                    meta.creation_timestamp,
                )
            });
            if let Some(saved) = newest {
                let slices = published.slices_for_node(&saved.node.metadata.name);
                self.copy_saved_node(saved, &slices, files.pods.values(), &mut chosen);
            }
        }

        if !chosen.sources.is_empty() {
            self.has_pools = true;
            chosen
                .warnings
                .extend(listed.is_empty().then(no_status_warning));
        }
        chosen
    }

    /// Adds a node to `chosen` under its new name, with its slices and its share of the `pods`.
    fn copy_saved_node<'a>(
        &mut self,
        saved: &SavedNode,
        slices: &[ResourceSliceSpec],
        pods: impl Iterator<Item = &'a Pod>,
        chosen: &mut ChosenNodes,
    ) {
        let old_name = &saved.node.metadata.name;
        let name = format!("{old_name} in {}", saved.file);

        let mut node = saved.node.clone();
        rename(&mut node, &name);
        chosen.sources.push(NodeSource::from_node(node));

        for (index, mut spec) in with_slice_counts(slices).into_iter().enumerate() {
            spec.node_name.clone_from(&name);
            spec.pool.name = if spec.pool.name.contains(old_name) {
                spec.pool.name.replacen(old_name, &name, 1)
            } else {
                format!("{name}/{}", spec.pool.name)
            };
            let metadata = Meta {
                name: format!("{index:04} of {name}"),
                ..Meta::default()
            };
            let slices = &mut chosen.devices.slices;
            slices.insert(metadata.name.clone(), ResourceSlice { metadata, spec });
        }

        for pod in pods.filter(|pod| pod.spec.node_name == *old_name) {
            let mut pod = pod.clone();
            pod.spec.node_name.clone_from(&name);
            // The name of a static pod ends with that of its node.
            if let Some(stem) = pod.metadata.name.strip_suffix(&format!("-{old_name}")) {
                pod.metadata.name = format!("{stem}-{name}");
            }
            chosen.pods.extend(self.entry(&pod));
        }

        let caveat = if slices.is_empty() && chosen.knows_devices {
            format!(
                " It has no DRA devices, because no ResourceSlice has spec.nodeName {old_name}."
            )
        } else {
            String::new()
        };
        let message = format!(
            "Node group {} has no usable node, so its new nodes are assumed to match {name}.{caveat}",
            saved.pool
        );
        let warning = Warning::new(WarningReason::AssumedSetting, message);
        chosen.warnings.push(warning.with_objects([&*saved.pool]));
    }
}

fn group_key<'a>(listed: &'a [AutoscalerGroup], node: &Meta, pool: String) -> GroupKey<'a> {
    let index = AutoscalerGroup::position(listed, node, node.pool_name().or(Some(&pool)));
    (pool, index.map(|index| listed[index].name.as_str()))
}

/// Returns the groups that have a Ready node which is not being removed.
fn usable_groups<'a>(
    live: &[NodeSource],
    listed: &'a [AutoscalerGroup],
    options: &Options,
) -> BTreeSet<GroupKey<'a>> {
    let usable = live.iter().filter(|source| {
        let is_ready = Condition::find_true(&source.node.status.conditions, "Ready").is_some();
        is_ready && !source.is_deleting()
    });
    usable
        .filter_map(|source| {
            let (pool, _) = source.pool(options)?;
            Some(group_key(listed, &source.node.metadata, pool))
        })
        .collect()
}

/// A node whose group was not identified could be in any group of its pool.
fn has_usable_node(usable: &BTreeSet<GroupKey<'_>>, (pool, group): &GroupKey<'_>) -> bool {
    usable
        .iter()
        .any(|(other_pool, other_group)| match group.zip(*other_group) {
            Some((group, other_group)) => group == other_group,
            None => pool == other_pool,
        })
}

fn unlisted_warning(pools: BTreeSet<&str>) -> Option<Warning> {
    let pools = Vec::from_iter(pools);
    let message = format!(
        "Belay ignores the saved nodes of {}, because Cluster Autoscaler's status lists no such node group.",
        abbreviated_list(&pools)
    );
    (!pools.is_empty())
        .then(|| Warning::new(WarningReason::GroupLimitUnknown, message).with_objects(pools))
}

fn no_status_warning() -> Warning {
    Warning::new(
        WarningReason::GroupLimitUnknown,
        "The input has no status of Cluster Autoscaler, so the groups in --node-template are assumed to still exist. \
         Add the ConfigMap kube-system/cluster-autoscaler-status to the input.",
    )
}
