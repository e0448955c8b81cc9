//! The devices of some nodes, in the order in which kube-scheduler tries them.

use std::ops::Range;
use std::sync::Arc;

use super::claim::Alternative;
use super::places::{Place, Selection};
use super::pools::Unusable;
use super::selectors::Verdict;
use super::{Catalog, Spec};
use crate::objects::{DeviceCapacity, DeviceTaint};
use crate::quantity::Quantity;

/// A device, as a number of its inventory. They are in the order of drivers, pools, slices and places in those.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DeviceId(pub(super) u32);

/// What a device is called, and where it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeviceInfo<'a> {
    /// Its driver.
    pub driver: &'a str,
    /// Its pool.
    pub pool: &'a str,
    /// Its name in the pool.
    pub name: &'a str,
    /// It or its slice has a `nodeName`.
    pub is_local: bool,
    /// That node, if the inventory has it.
    pub node: Option<u32>,
}

/// The devices that a request selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selected<'a> {
    /// The name of the request, without that of an alternative.
    pub request: &'a str,
    /// In ascending order.
    pub devices: Vec<DeviceId>,
}

/// A pool of which no device is given out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnusablePool<'a> {
    /// Its driver.
    pub driver: &'a str,
    /// Its name.
    pub pool: &'a str,
    /// Reads on from "the pool is".
    pub why: &'a Unusable,
}

/// The devices of some nodes. It is asked with the catalog that it was made with.
#[derive(Debug, Default)]
pub struct Inventory {
    pub(super) devices: Vec<Device>,
    /// By driver and name.
    pub(super) pools: Vec<Pool>,
    /// The devices of each pool, at the pool's places, by name.
    pub(super) by_name: Vec<DeviceId>,
    pub(super) nodes: Vec<View>,
    pub(super) selections: Vec<Selection>,
    pub(super) counters: Vec<Counter>,
    /// How many capacities all devices have together.
    pub(super) capacities: usize,
    /// The gate for consumable capacity is on. Without it a share counts as the whole device.
    pub(super) has_shares: bool,
}

#[derive(Debug)]
pub(super) struct Pool {
    pub(super) driver: Arc<str>,
    pub(super) name: String,
    pub(super) devices: Range<u32>,
    pub(super) unusable: Option<Unusable>,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they have nothing to do with each other")]
pub(super) struct Device {
    pub(super) name: Box<str>,
    pub(super) pool: u32,
    pub(super) kind: u32,
    pub(super) place: Place,
    pub(super) binds_to_node: bool,
    /// It allows multiple allocations, and the gate for that is on.
    pub(super) is_shared: bool,
    /// It has binding conditions, and the gate for them is off: no selector sees it.
    pub(super) is_hidden: bool,
    /// It consumes counters, and the gate for them is off: it is seen, but not given out.
    pub(super) is_barred: bool,
    /// Those that keep requests off, its own and those of rules.
    pub(super) taints: Box<[DeviceTaint]>,
    /// What it takes of which counter.
    pub(super) counters: Box<[(u32, Quantity)]>,
    /// By name; empty while the gate for consumable capacity is off.
    pub(super) capacity: Arc<[(String, DeviceCapacity)]>,
    /// The place of its first capacity among those of all devices.
    pub(super) first_capacity: usize,
}

#[derive(Debug)]
pub(super) struct Counter {
    pub(super) set: Arc<str>,
    pub(super) name: String,
    pub(super) value: Quantity,
}

/// What one node sees.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    /// The devices of its usable slices in the order in which they are tried. With `perDeviceNodeSelection` some may be
    /// those of other nodes.
    pub(super) runs: Vec<Range<u32>>,
    /// The first pool that has a slice for it and cannot be used.
    pub(super) unusable: Option<u32>,
}

impl Inventory {
    /// All devices, those of unusable pools too.
    pub fn devices(&self) -> impl Iterator<Item = DeviceId> + use<> {
        (0..self.devices.len() as u32).map(DeviceId)
    }

    /// What one of them is called, and where it is.
    pub fn device(&self, id: DeviceId) -> DeviceInfo<'_> {
        let device = self.get(id);
        let pool = &self.pools[device.pool as usize];
        let (is_local, node) = if let Place::Local(node) = device.place { (true, node) } else { (false, None) };
        DeviceInfo { driver: &pool.driver, pool: &pool.name, name: &device.name, is_local, node }
    }

    /// The device of these names.
    pub fn find(&self, driver: &str, pool: &str, name: &str) -> Option<DeviceId> {
        let pool = self.pools.binary_search_by(|one| (&*one.driver, &*one.name).cmp(&(driver, pool))).ok()?;
        let Range { start, end } = self.pools[pool].devices;
        let devices = &self.by_name[start as usize..end as usize];
        Some(devices[devices.binary_search_by(|id| (*self.get(*id).name).cmp(name)).ok()?])
    }

    /// It can be used from that node.
    pub fn is_on(&self, device: DeviceId, node: u32) -> bool {
        match self.get(device).place {
            Place::Local(own) => own == Some(node),
            Place::Selected(number) => self.selections[number as usize].nodes.binary_search(&node).is_ok(),
            Place::Everywhere => true,
            Place::Nowhere => false,
        }
    }

    /// For each request the devices that its class and selectors match, or those of one of its alternatives: free or not,
    /// on any node, in any pool.
    pub fn selected<'a>(&self, catalog: &'a Catalog, spec: Spec) -> Vec<Selected<'a>> {
        let requests = catalog.get(spec).requests.iter().map(|request| {
            let is_selected = |id: &DeviceId| {
                let mut verdicts =
                    request.alternatives.iter().map(|one| catalog.selectors.verdict(one.filter, self.get(*id).kind));
                verdicts.any(|verdict| verdict == Verdict::Matches)
            };
            Selected { request: &request.name, devices: self.devices().filter(is_selected).collect() }
        });
        requests.collect()
    }

    /// The pools that are incomplete or invalid.
    pub fn unusable_pools(&self) -> impl Iterator<Item = UnusablePool<'_>> {
        let pools = self.pools.iter();
        pools.filter_map(|pool| {
            Some(UnusablePool { driver: &pool.driver, pool: &pool.name, why: pool.unusable.as_ref()? })
        })
    }

    pub(super) fn get(&self, id: DeviceId) -> &Device {
        &self.devices[id.0 as usize]
    }

    /// The devices that are tried for a node.
    pub(super) fn seen_from(&self, node: u32) -> impl Iterator<Item = DeviceId> {
        self.nodes[node as usize].runs.iter().cloned().flatten().map(DeviceId)
    }

    /// Whether a request selects a device for a node. Selectors come first, so that they fail on another node's device too,
    /// as in kube-scheduler.
    #[inline]
    pub(super) fn verdict(&self, catalog: &Catalog, alternative: &Alternative, id: DeviceId, node: u32) -> Verdict {
        let device = self.get(id);
        if device.is_hidden {
            return Verdict::Differs;
        }
        match catalog.selectors.verdict(alternative.filter, device.kind) {
            Verdict::Matches if !self.is_on(id, node) => Verdict::Differs,
            verdict => verdict,
        }
    }
}
