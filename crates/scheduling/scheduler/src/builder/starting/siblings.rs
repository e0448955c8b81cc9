//! Determines what a starting node will have, from the Ready nodes of its pool and instance type.
//!
//! The node gets the extended resources and DRA drivers that at least half of them have, and the hardware labels that
//! all share. If all nodes of a pool are starting, each gets the devices that any of them has.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use belay_devices::{Catalog, Features};
use belay_objects::{Node, Quantity, ResourceSliceSpec, Resources};

use crate::model::machine::{Machine, Origin, reference_pool_name};
use crate::new_node::published::PublishedDevices;

/// The domain of Node Feature Discovery's labels.
const FEATURE_LABELS: &str = "feature.node.kubernetes.io";

/// What device plugins, DRA drivers and their operators add to a node after it registers.
#[derive(Debug, Default)]
pub(super) struct Additions {
    pub(super) resources: Resources,
    /// The ResourceSlices of each driver, as a sibling has them.
    pub(super) slices: BTreeMap<String, Vec<ResourceSliceSpec>>,
    pub(super) labels: BTreeMap<String, String>,
}

impl Additions {
    /// Returns the devices that at least half of the `started` siblings have, and the device labels that all have.
    ///
    /// If no sibling has started, returns the devices that any of the `starting` siblings already has.
    pub(super) fn from_siblings(
        published: &PublishedDevices<'_>,
        started: &[&Node],
        starting: &[&Node],
    ) -> Self {
        let (siblings, quorum) = if started.is_empty() {
            (starting, 1)
        } else {
            (started, started.len().div_ceil(2))
        };
        let mut siblings = siblings.to_vec();
        siblings.sort_by_key(|node| Reverse(node.metadata.creation_timestamp));

        let mut additions = Self {
            resources: common_resources(&siblings, quorum),
            slices: common_slices(published, &siblings, quorum),
            labels: BTreeMap::new(),
        };
        additions.labels = additions.common_device_labels(started);
        additions
    }

    fn common_device_labels(&self, started: &[&Node]) -> BTreeMap<String, String> {
        let Some((first, others)) = started.split_first() else {
            return BTreeMap::new();
        };
        let is_on_others = |key: &str, value: &str| {
            others
                .iter()
                .all(|other| other.metadata.label(key) == Some(value))
        };

        first
            .metadata
            .labels
            .iter()
            .filter(|(key, value)| self.is_device_label(key) && is_on_others(key, value))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    /// Returns whether a label describes hardware: `nvidia.com/gpu.product` for the resource `nvidia.com/gpu` or the
    /// driver `gpu.nvidia.com`, for example.
    fn is_device_label(&self, key: &str) -> bool {
        let Some((domain, _)) = key.split_once('/') else {
            return false;
        };
        let is_in_domain = |driver: &str| {
            driver
                .split_once('.')
                .is_some_and(|(_, parent)| parent == domain)
        };

        let has_resource = self
            .resources
            .keys()
            .any(|name| name.split('/').next() == Some(domain));
        let has_driver = self
            .slices
            .keys()
            .any(|driver| driver == domain || is_in_domain(driver));
        domain == FEATURE_LABELS || has_resource || has_driver
    }
}

/// Returns the extended resources that at least `quorum` siblings have, with the amount of the first that has each.
fn common_resources(siblings: &[&Node], quorum: usize) -> Resources {
    let mut resources: BTreeMap<&str, (Quantity, usize)> = BTreeMap::new();
    for node in siblings {
        for (name, allocatable) in node
            .status
            .allocatable
            .iter()
            .filter(|(name, _)| name.contains('/'))
        {
            // The capacity includes unhealthy devices.
            let amount = node
                .status
                .capacity
                .get(name)
                .map_or(*allocatable, |total| (*total).max(*allocatable));
            if amount.milli() > 0 {
                let (_, count) = resources.entry(name).or_insert((amount, 0));
                *count += 1;
            }
        }
    }

    resources
        .into_iter()
        .filter(|(_, (_, count))| *count >= quorum)
        .map(|(name, (amount, _))| (name.to_owned(), amount))
        .collect()
}

/// Returns the slices of each driver that at least `quorum` siblings have, as the first with that driver has them.
fn common_slices(
    published: &PublishedDevices<'_>,
    siblings: &[&Node],
    quorum: usize,
) -> BTreeMap<String, Vec<ResourceSliceSpec>> {
    let mut drivers: BTreeMap<&str, (&str, usize)> = BTreeMap::new();
    for node in siblings {
        let name = node.metadata.name.as_str();
        for driver in published.drivers_on(name) {
            let (_, count) = drivers.entry(driver).or_insert((name, 0));
            *count += 1;
        }
    }

    drivers
        .into_iter()
        .filter(|(_, (_, count))| *count >= quorum)
        .map(|(driver, (node, _))| (driver.to_owned(), copy_slices(published, node, driver)))
        .collect()
}

/// Copies a driver's slices from a node, without device taints and with other values for attributes such as UUIDs.
fn copy_slices(
    published: &PublishedDevices<'_>,
    node: &str,
    driver: &str,
) -> Vec<ResourceSliceSpec> {
    let mut slices = published.slices_for_node(node);
    slices.retain(|slice| slice.driver == driver);

    let mut catalog = Catalog::new(Features::default(), &[], &[]);
    let mut slices = Machine::from_reference_node(&mut catalog, Origin::Unknown, &[slices]).slices;
    for slice in &mut slices {
        slice.pool.name = String::from(reference_pool_name(&slice.pool.name));
        node.clone_into(&mut slice.node_name);
    }
    slices
}
