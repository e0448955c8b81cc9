//! The devices of a set of nodes, in the order in which kube-scheduler tries them.

use std::ops::Range;
use std::sync::Arc;

use belay_objects::{DeviceCapacity, DeviceTaint, Quantity};

use super::claim::{Alternative, Request};
use super::consumption::Consumption;
use super::node_access::{NodeAccess, Selection};
use super::pool_error::PoolError;
use super::selectors::Verdict;
use super::{Catalog, ClaimSpecId};

/// A device's index in its inventory. Devices are ordered by driver, pool, slice and position in the slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DeviceId(pub(super) u32);

/// The name and location of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeviceInfo<'a> {
    pub driver: &'a str,
    pub pool: &'a str,
    pub name: &'a str,
    /// Whether the device or its slice has a `nodeName`.
    pub is_local: bool,
    /// The node that `nodeName` specifies, if it is in the inventory.
    pub node: Option<u32>,
}

/// The devices that a request selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selected<'a> {
    /// The request name, without a subrequest name.
    pub request: &'a str,
    /// In ascending order.
    pub devices: Vec<DeviceId>,
}

/// A pool from which no device can be allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnusablePool<'a> {
    pub driver: &'a str,
    pub pool: &'a str,
    /// The reason, which completes "the pool is".
    pub why: &'a PoolError,
}

/// The devices of a set of nodes. It must be used with the catalog that it was created with.
#[derive(Debug, Default)]
pub struct Inventory {
    pub(super) devices: Vec<Device>,
    /// Sorted by driver and name.
    pub(super) pools: Vec<Pool>,
    /// Each pool's devices sorted by name, stored in the pool's index range.
    pub(super) by_name: Vec<DeviceId>,
    pub(super) nodes: Vec<NodeDevices>,
    pub(super) selections: Vec<Selection>,
    pub(super) counters: Vec<Counter>,
    /// The total number of capacities of the devices that allow multiple allocations.
    pub(super) shared_capacities: usize,
    /// Whether `DRAConsumableCapacity` is enabled. If not, a share is treated as the whole device.
    pub(super) has_shares: bool,
}

#[derive(Debug)]
pub(super) struct Pool {
    pub(super) driver: Arc<str>,
    pub(super) name: String,
    pub(super) devices: Range<u32>,
    pub(super) unusable: Option<PoolError>,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Device {
    pub(super) name: Box<str>,
    pub(super) pool: u32,
    /// An index into the catalog's device kinds.
    pub(super) kind: u32,
    pub(super) access: NodeAccess,
    pub(super) binds_to_node: bool,
    /// Whether the device allows multiple allocations and `DRAConsumableCapacity` is enabled.
    pub(super) is_shared: bool,
    /// Whether the device has binding conditions while their feature gate is disabled. The search skips it.
    pub(super) is_hidden: bool,
    /// Whether the device consumes counters while their feature gate is disabled. It matches but is never allocated.
    pub(super) needs_counters_gate: bool,
    /// The taints that block allocation, from the device and from DeviceTaintRules.
    pub(super) taints: Box<[DeviceTaint]>,
    pub(super) counters: Consumption,
    /// Empty if `DRAConsumableCapacity` is disabled.
    pub(super) capacity: Capacities,
    /// The index of the device's first capacity among those of all devices with the same `is_shared`.
    pub(super) first_capacity: usize,
}

impl Device {
    /// Returns the first capacity name that the request specifies and the device lacks. Names are compared literally,
    /// because upstream does not qualify a short name with the driver's domain here.
    #[inline]
    pub(super) fn missing_capacity<'a>(&self, alternative: &'a Alternative) -> Option<&'a str> {
        alternative
            .capacity
            .keys()
            .find(|name| self.capacity.iter().all(|(present, _)| present != *name))
            .map(String::as_str)
    }
}

/// A device's capacities, sorted by name. Devices with equal capacities share one list.
pub(super) type Capacities = Arc<[(String, DeviceCapacity)]>;

#[derive(Debug)]
pub(super) struct Counter {
    pub(super) set: Arc<str>,
    pub(super) name: String,
    pub(super) value: Quantity,
}

/// The devices visible to one node.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeDevices {
    /// The devices of the node's usable slices, in search order. With `perDeviceNodeSelection`, some can belong to other
    /// nodes.
    pub(super) runs: Vec<Range<u32>>,
    /// The first unusable pool that has a slice for this node.
    pub(super) unusable: Option<u32>,
}

impl Inventory {
    /// Returns all devices, including those in unusable pools.
    pub fn devices(&self) -> impl Iterator<Item = DeviceId> + use<> {
        (0..self.devices.len() as u32).map(DeviceId)
    }

    /// Returns the name and location of a device.
    pub fn device(&self, id: DeviceId) -> DeviceInfo<'_> {
        let device = self.get(id);
        let pool = &self.pools[device.pool as usize];
        let (is_local, node) = match device.access {
            NodeAccess::Local(node) => (true, node),
            _ => (false, None),
        };

        DeviceInfo {
            driver: &pool.driver,
            pool: &pool.name,
            name: &device.name,
            is_local,
            node,
        }
    }

    /// Looks up a device by driver, pool and name.
    pub fn find(&self, driver: &str, pool: &str, name: &str) -> Option<DeviceId> {
        let pool_index = self
            .pools
            .binary_search_by(|other| (&*other.driver, &*other.name).cmp(&(driver, pool)))
            .ok()?;

        let Range { start, end } = self.pools[pool_index].devices;
        let by_name = &self.by_name[start as usize..end as usize];
        let index = by_name
            .binary_search_by(|id| (*self.get(*id).name).cmp(name))
            .ok()?;
        Some(by_name[index])
    }

    /// Returns whether the node can access the device.
    pub fn is_on(&self, device: DeviceId, node: u32) -> bool {
        match self.get(device).access {
            NodeAccess::Local(local_node) => local_node == Some(node),
            NodeAccess::Selected(index) => self.selections[index as usize]
                .nodes
                .binary_search(&node)
                .is_ok(),
            NodeAccess::Everywhere => true,
            NodeAccess::Nowhere => false,
        }
    }

    /// Returns, for each request, the devices that match the DeviceClass and selectors of any of its alternatives. This
    /// includes allocated devices and covers all nodes and pools.
    pub fn selected<'a>(&self, catalog: &'a Catalog, spec: ClaimSpecId) -> Vec<Selected<'a>> {
        catalog
            .get(spec)
            .requests
            .iter()
            .map(|request| Selected {
                request: &request.name,
                devices: self
                    .devices()
                    .filter(|id| self.is_selected(catalog, request, *id))
                    .collect(),
            })
            .collect()
    }

    fn is_selected(&self, catalog: &Catalog, request: &Request, id: DeviceId) -> bool {
        let kind = self.get(id).kind;
        request.alternatives.iter().any(|alternative| {
            catalog.selectors.verdict(alternative.filter, kind) == Verdict::Matches
        })
    }

    /// Returns the pools that are incomplete or invalid.
    pub fn unusable_pools(&self) -> impl Iterator<Item = UnusablePool<'_>> {
        self.pools.iter().filter_map(|pool| {
            Some(UnusablePool {
                driver: &pool.driver,
                pool: &pool.name,
                why: pool.unusable.as_ref()?,
            })
        })
    }

    pub(super) fn get(&self, id: DeviceId) -> &Device {
        &self.devices[id.0 as usize]
    }

    /// Returns the devices that the search considers for a node.
    pub(super) fn visible_devices(&self, node: u32) -> impl Iterator<Item = DeviceId> {
        self.nodes[node as usize]
            .runs
            .iter()
            .cloned()
            .flatten()
            .map(DeviceId)
    }

    /// Returns whether a request selects a device for a node. As in kube-scheduler, selectors are evaluated first, so
    /// they can also fail on another node's device.
    #[inline]
    pub(super) fn verdict(
        &self,
        catalog: &Catalog,
        alternative: &Alternative,
        id: DeviceId,
        node: u32,
    ) -> Verdict {
        let device = self.get(id);
        if device.is_hidden {
            return Verdict::NoMatch;
        }
        match catalog.selectors.verdict(alternative.filter, device.kind) {
            Verdict::Matches if !self.is_on(id, node) => Verdict::NoMatch,
            verdict => verdict,
        }
    }
}
