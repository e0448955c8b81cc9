//! Builds an inventory from ResourceSlices: selects the newest generation, validates pools and maps devices to nodes.
//! A pool here is a DRA resource pool (the slices that share a driver and a pool name), not a NodePool.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use belay_objects as objects;
use belay_objects::{DeviceCapacity, DeviceTaint, Quantity, ResourceSliceSpec, SharedMap};

use super::consumption::{Consumption, ConsumptionBuilder};
use super::inventory::{Capacities, Counter, Device, NodeDevices, Pool};
use super::node_access::{Node, NodeAccess, NodeAccessResolver};
use super::pool_error::PoolError;
use super::{Catalog, DeviceId, Inventory};

/// The number of preceding devices in a slice whose kind a device can reuse. The API allows 64 devices in a slice that
/// consumes counters (`k8s.io/api/resource/v1/types.go`, `ResourceSliceMaxDevicesWithAdvancedFeatures`).
const MAX_COMPARED_DEVICES: usize = 64;

impl Inventory {
    /// Builds an inventory from ResourceSlices. A node is identified by its index in `nodes`.
    ///
    /// The slices of a pool are tried in the given order. kube-scheduler sorts them by name.
    pub fn new(
        catalog: &mut Catalog,
        slices: &[&ResourceSliceSpec],
        nodes: &[(&str, &BTreeMap<String, String>)],
    ) -> Self {
        let mut slices = slices.to_vec();
        slices.sort_by_key(|slice| {
            (
                &slice.driver,
                &slice.pool.name,
                Reverse(slice.pool.generation),
            )
        });

        let device_count = slices.iter().map(|slice| slice.devices.len()).sum();
        let mut builder = InventoryBuilder::new(catalog, nodes, device_count);
        for pool in slices.chunk_by(|one, other| is_same_pool(one, other)) {
            let newest = pool[0].pool.generation;
            let newest_count = pool.partition_point(|slice| slice.pool.generation == newest);
            builder.add_pool(&pool[..newest_count]);
        }
        builder.finish()
    }
}

fn is_same_pool(one: &ResourceSliceSpec, other: &ResourceSliceSpec) -> bool {
    one.driver == other.driver && one.pool.name == other.pool.name
}

struct InventoryBuilder<'a> {
    catalog: &'a mut Catalog,
    inventory: Inventory,
    resolver: NodeAccessResolver<'a>,
    /// For each node, the devices of pools with binding conditions, which are tried last.
    last_runs: Vec<Vec<Range<u32>>>,
    /// For each node, the most recently added pool with binding conditions.
    deferred_pool: Vec<Option<u32>>,
    /// The devices of the previous non-empty slice. Nodes of one type list similar devices.
    previous_devices: &'a [objects::Device],
    /// The inventory's index of the first of `previous_devices`.
    previous_start: usize,
    capacities: HashMap<&'a SharedMap<DeviceCapacity>, Capacities>,
    /// The number of capacities of the devices that do not allow multiple allocations.
    unshared_capacities: usize,
    consumption: ConsumptionBuilder,
}

/// The state of the pool that is being built.
struct PoolState<'a> {
    index: u32,
    driver: Arc<str>,
    /// Counter indexes by set and name.
    counters: BTreeMap<&'a str, BTreeMap<&'a str, u32>>,
    /// The DeviceTaintRules that can apply to the pool's devices.
    rules: Vec<PoolTaintRule>,
    /// The first validation error.
    invalid: Option<String>,
}

/// A DeviceTaintRule whose driver and pool match the pool that is being built.
struct PoolTaintRule {
    /// `None` if the rule applies to every device of the pool.
    device: Option<String>,
    taint: DeviceTaint,
}

/// A slice whose devices are in the inventory.
struct AddedSlice {
    devices: Range<u32>,
    /// The node selections that make the slice visible.
    accesses: Vec<NodeAccess>,
}

/// The device at the same position in the previous slice, which probably has the same properties.
#[derive(Clone, Copy)]
struct SimilarDevice<'a> {
    object: &'a objects::Device,
    /// The device's index in the inventory.
    index: usize,
}

impl<'a> InventoryBuilder<'a> {
    fn new(catalog: &'a mut Catalog, nodes: &'a [Node<'a>], device_count: usize) -> Self {
        let inventory = Inventory {
            devices: Vec::with_capacity(device_count),
            nodes: vec![NodeDevices::default(); nodes.len()],
            has_shares: catalog.features.consumable_capacity,
            ..Inventory::default()
        };

        Self {
            catalog,
            inventory,
            resolver: NodeAccessResolver::new(nodes),
            last_runs: vec![Vec::new(); nodes.len()],
            deferred_pool: vec![None; nodes.len()],
            previous_devices: &[],
            previous_start: 0,
            capacities: HashMap::new(),
            unshared_capacities: 0,
            consumption: ConsumptionBuilder::default(),
        }
    }

    fn finish(self) -> Inventory {
        let mut inventory = self.inventory;
        for (node_devices, last_runs) in inventory.nodes.iter_mut().zip(self.last_runs) {
            node_devices.runs.extend(last_runs);
        }
        inventory.selections = self.resolver.selections;

        self.catalog.selectors.grow();
        inventory
    }

    /// Adds a pool from the slices of its newest generation.
    fn add_pool(&mut self, slices: &[&'a ResourceSliceSpec]) {
        let Some(first) = slices.first() else { return };
        let mut pool = PoolState {
            index: self.inventory.pools.len() as u32,
            driver: self.intern_driver(&first.driver),
            counters: BTreeMap::new(),
            rules: self.taint_rules(first),
            invalid: None,
        };
        if self.catalog.features.partitionable_devices {
            self.add_counters(&mut pool, slices);
        }

        let start = self.inventory.devices.len() as u32;
        let mut added_slices = Vec::with_capacity(slices.len());
        for slice in slices {
            added_slices.push(self.add_slice(&mut pool, slice));
        }
        let devices = start..self.inventory.devices.len() as u32;
        self.index_by_name(&mut pool, devices.clone());

        let expected = first.pool.resource_slice_count;
        let unusable = if expected == Some(slices.len() as i64) {
            pool.invalid.map(PoolError::Invalid)
        } else {
            Some(PoolError::Incomplete {
                slices: slices.len(),
                expected,
            })
        };

        self.defer_if_binding_conditions(pool.index, slices, &added_slices);
        self.attach_to_nodes(pool.index, &added_slices, unusable.is_none());
        self.inventory.pools.push(Pool {
            driver: pool.driver,
            name: first.pool.name.clone(),
            devices,
            unusable,
        });
    }

    /// Returns a driver's name, shared with its other pools. Pools are added in order of their drivers.
    fn intern_driver(&self, driver: &str) -> Arc<str> {
        match self.inventory.pools.last() {
            Some(previous) if *previous.driver == *driver => Arc::clone(&previous.driver),
            _ => driver.into(),
        }
    }

    /// Returns the DeviceTaintRules that can apply to the devices of a slice's pool.
    fn taint_rules(&self, slice: &ResourceSliceSpec) -> Vec<PoolTaintRule> {
        let mut rules = Vec::new();
        for rule in &self.catalog.rules {
            if let Some(selector) = &rule.device_selector
                && is_unset_or(selector.driver.as_deref(), &slice.driver)
                && is_unset_or(selector.pool.as_deref(), &slice.pool.name)
            {
                rules.push(PoolTaintRule {
                    device: selector.device.clone(),
                    taint: rule.taint.clone(),
                });
            }
        }
        rules
    }

    fn add_counters(&mut self, pool: &mut PoolState<'a>, slices: &[&'a ResourceSliceSpec]) {
        let counters = &mut self.inventory.counters;
        for set in slices.iter().flat_map(|slice| &slice.shared_counters) {
            let set_name: Arc<str> = set.name.as_str().into();
            let mut indices = BTreeMap::new();
            for (name, counter) in &set.counters {
                indices.insert(name.as_str(), counters.len() as u32);
                counters.push(Counter {
                    set: Arc::clone(&set_name),
                    name: name.clone(),
                    value: counter.value,
                });
            }

            let is_duplicate = pool.counters.insert(&set.name, indices).is_some();
            if is_duplicate {
                pool.invalid
                    .get_or_insert_with(|| format!("duplicate counter set name {}", set.name));
            }
        }
    }

    fn add_slice(&mut self, pool: &mut PoolState<'a>, slice: &'a ResourceSliceSpec) -> AddedSlice {
        let start = self.inventory.devices.len() as u32;
        let slice_access = self.resolver.resolve(
            &slice.node_name,
            slice.all_nodes,
            slice.node_selector.as_ref(),
        );

        let mut accesses = vec![slice_access];
        for (index, device) in slice.devices.iter().enumerate() {
            let access = if slice.per_device_node_selection {
                self.resolver.resolve(
                    &device.node_name,
                    device.all_nodes,
                    device.node_selector.as_ref(),
                )
            } else {
                slice_access
            };
            if !accesses.contains(&access) {
                accesses.push(access);
            }

            let similar = self
                .previous_devices
                .get(index)
                .map(|object| SimilarDevice {
                    object,
                    index: self.previous_start + index,
                });
            self.add_device(pool, device, access, &slice.devices[..index], similar);
        }

        if !slice.devices.is_empty() {
            self.previous_devices = slice.devices.as_slice();
            self.previous_start = start as usize;
        }

        let needs_gate = slice.per_device_node_selection || !slice.shared_counters.is_empty();
        if needs_gate && !self.catalog.features.partitionable_devices {
            accesses.clear();
        }
        AddedSlice {
            devices: start..self.inventory.devices.len() as u32,
            accesses,
        }
    }

    /// Adds a device. `preceding` are the earlier devices of its slice, which were added last.
    fn add_device(
        &mut self,
        pool: &mut PoolState<'a>,
        device: &'a objects::Device,
        access: NodeAccess,
        preceding: &[objects::Device],
        similar: Option<SimilarDevice<'_>>,
    ) {
        let features = self.catalog.features;
        let kind = self.intern_kind(&pool.driver, device, preceding, similar);

        let capacity = self.intern_capacities(device, similar);
        let is_shared = device.allow_multiple_allocations && features.consumable_capacity;
        let capacity_count = if is_shared {
            &mut self.inventory.shared_capacities
        } else {
            &mut self.unshared_capacities
        };
        let first_capacity = *capacity_count;
        *capacity_count += capacity.len();

        let taints = if features.device_taints {
            pool.blocking_taints(device)
        } else {
            Box::default()
        };
        let counters = if features.partitionable_devices {
            pool.consumption(device, &mut self.consumption)
        } else {
            Consumption::default()
        };

        self.inventory.devices.push(Device {
            name: device.name.as_str().into(),
            pool: pool.index,
            kind,
            access,
            binds_to_node: device.binds_to_node,
            is_shared,
            is_hidden: !device.binding_conditions.is_empty() && !features.binding_conditions,
            needs_counters_gate: !device.consumes_counters.is_empty()
                && !features.partitionable_devices,
            taints,
            counters,
            capacity,
            first_capacity,
        });
    }

    /// Returns a device's kind. Reuses the kind of a preceding device that selectors cannot distinguish from it.
    fn intern_kind(
        &mut self,
        driver: &Arc<str>,
        device: &objects::Device,
        preceding: &[objects::Device],
        similar: Option<SimilarDevice<'_>>,
    ) -> u32 {
        let added = &self.inventory.devices;
        let equivalent = preceding
            .iter()
            .rev()
            .zip(added.iter().rev())
            .take(MAX_COMPARED_DEVICES)
            .find(|(other, _)| other.shares_properties_with(device));
        if let Some((_, existing)) = equivalent {
            return existing.kind;
        }

        let similar = similar.map(|similar| (similar.object, added[similar.index].kind));
        self.catalog.selectors.kinds.add(driver, device, similar)
    }

    /// Returns a device's consumable capacities, shared with the devices that have equal capacities.
    fn intern_capacities(
        &mut self,
        device: &'a objects::Device,
        similar: Option<SimilarDevice<'_>>,
    ) -> Capacities {
        if let Some(similar) = similar
            && similar.object.capacity == device.capacity
        {
            return Arc::clone(&self.inventory.devices[similar.index].capacity);
        }

        let capacities = self.capacities.entry(&device.capacity).or_insert_with(|| {
            if !self.catalog.features.consumable_capacity {
                return Capacities::default();
            }
            device
                .capacity
                .iter()
                .map(|(name, capacity)| (name.clone(), capacity.clone()))
                .collect()
        });
        Arc::clone(capacities)
    }

    /// Indexes a pool's devices by name. A duplicate name makes the pool invalid.
    fn index_by_name(&mut self, pool: &mut PoolState<'a>, devices: Range<u32>) {
        let name = |id: &DeviceId| &self.inventory.get(*id).name;
        let mut by_name: Vec<_> = devices.map(DeviceId).collect();
        by_name.sort_by_key(name);

        let duplicates = by_name
            .windows(2)
            .find(|pair| name(&pair[0]) == name(&pair[1]));
        if let Some([duplicate, _]) = duplicates {
            pool.invalid
                .get_or_insert_with(|| format!("duplicate device name {}", name(duplicate)));
        }

        self.inventory.by_name.append(&mut by_name);
    }

    /// Defers a pool on the nodes that see one of its slices with binding conditions, so that they try it last.
    fn defer_if_binding_conditions(
        &mut self,
        pool: u32,
        slices: &[&ResourceSliceSpec],
        added_slices: &[AddedSlice],
    ) {
        for (slice, added) in slices.iter().zip(added_slices) {
            let has_binding_conditions = slice
                .devices
                .iter()
                .any(|device| !device.binding_conditions.is_empty());
            if has_binding_conditions {
                for node in self.resolver.selected_nodes(&added.accesses) {
                    self.deferred_pool[node as usize] = Some(pool);
                }
            }
        }
    }

    /// Makes a pool's devices visible to its nodes, or records on those nodes that the pool is unusable.
    fn attach_to_nodes(&mut self, pool: u32, slices: &[AddedSlice], is_usable: bool) {
        for slice in slices {
            for node in self.resolver.selected_nodes(&slice.accesses) {
                let node = node as usize;
                let node_devices = &mut self.inventory.nodes[node];
                if !is_usable {
                    node_devices.unusable.get_or_insert(pool);
                } else if self.deferred_pool[node] == Some(pool) {
                    append_run(&mut self.last_runs[node], &slice.devices);
                } else {
                    append_run(&mut node_devices.runs, &slice.devices);
                }
            }
        }
    }
}

/// Appends a range of devices, and merges it with the last range if they are adjacent.
fn append_run(runs: &mut Vec<Range<u32>>, run: &Range<u32>) {
    if let Some(last) = runs.last_mut()
        && last.end == run.start
    {
        last.end = run.end;
    } else if !run.is_empty() {
        runs.push(run.clone());
    }
}

/// Returns whether a field of a DeviceTaintRule's selector matches a name.
fn is_unset_or(selected: Option<&str>, name: &str) -> bool {
    selected.is_none_or(|selected| selected == name)
}

impl PoolState<'_> {
    /// Returns the taints that block a device's allocation: its own, followed by those of DeviceTaintRules.
    fn blocking_taints(&self, device: &objects::Device) -> Box<[DeviceTaint]> {
        let from_rules = self
            .rules
            .iter()
            .filter(|rule| is_unset_or(rule.device.as_deref(), &device.name))
            .map(|rule| &rule.taint);

        device
            .taints
            .iter()
            .chain(from_rules)
            .filter(|taint| matches!(&*taint.effect, "NoSchedule" | "NoExecute"))
            .cloned()
            .collect()
    }

    /// Returns the amount that a device consumes of each counter. Marks the pool as invalid if the device references an
    /// unknown counter or counter set, or has `compatibilityGroups`.
    fn consumption(
        &mut self,
        device: &objects::Device,
        consumed: &mut ConsumptionBuilder,
    ) -> Consumption {
        let mut mark_invalid = |problem: String| {
            self.invalid
                .get_or_insert_with(|| format!("device {} {problem}", device.name));
        };

        for consumption in &device.consumes_counters {
            let set = &consumption.counter_set;
            if !consumption.compatibility_groups.is_empty() {
                mark_invalid("has compatibilityGroups, which Belay does not simulate".to_owned());
            }
            let Some(indices) = self.counters.get(&**set) else {
                mark_invalid(format!(
                    "references counter set {set}, which is not in the pool"
                ));
                continue;
            };

            for (name, counter) in &consumption.counters {
                match indices.get(&**name) {
                    Some(index) => consumed.add(*index, counter.value.max(Quantity::ZERO)),
                    None => mark_invalid(format!(
                        "references counter {name}, which is not in counter set {set}"
                    )),
                }
            }
        }

        consumed.finish()
    }
}
