//! Builds an inventory from ResourceSlices: selects the newest generation, validates pools and maps devices to nodes.
//! A pool here is a DRA resource pool (the slices that share a driver and a pool name), not a NodePool.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use belay_objects as objects;
use belay_objects::{
    DeviceCapacity, DeviceTaint, DeviceTaintSelector, Quantity, ResourceSliceSpec, SharedMap,
};

use super::consumption::{Consumption, ConsumptionBuilder};
use super::inventory::{Capacities, Counter, Device, NodeDevices, Pool};
use super::node_access::{NodeAccess, NodeAccessResolver};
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
                std::cmp::Reverse(slice.pool.generation),
            )
        });
        let has_shares = catalog.features.consumable_capacity;
        let mut builder = Builder {
            catalog,
            inventory: Self {
                nodes: vec![NodeDevices::default(); nodes.len()],
                has_shares,
                ..Self::default()
            },
            resolver: NodeAccessResolver::new(nodes),
            last_runs: vec![Vec::new(); nodes.len()],
            deferred_pool: vec![None; nodes.len()],
            previous_devices: (&[], 0),
            capacities: HashMap::new(),
            unshared_capacities: 0,
            consumption: ConsumptionBuilder::default(),
        };
        builder
            .inventory
            .devices
            .reserve(slices.iter().map(|slice| slice.devices.len()).sum());
        for pool in slices
            .chunk_by(|one, other| one.driver == other.driver && one.pool.name == other.pool.name)
        {
            let newest =
                pool.partition_point(|slice| slice.pool.generation == pool[0].pool.generation);
            builder.add_pool(&pool[..newest]);
        }
        let Builder {
            mut inventory,
            resolver: places,
            last_runs,
            ..
        } = builder;
        for (node_devices, last) in inventory.nodes.iter_mut().zip(last_runs) {
            node_devices.runs.extend(last);
        }
        inventory.selections = places.selections;
        catalog.selectors.grow();
        inventory
    }
}

struct Builder<'a> {
    catalog: &'a mut Catalog,
    inventory: Inventory,
    resolver: NodeAccessResolver<'a>,
    /// For each node, the devices of pools with binding conditions, which are tried last.
    last_runs: Vec<Vec<Range<u32>>>,
    /// For each node, the most recently added pool with binding conditions.
    deferred_pool: Vec<Option<u32>>,
    /// The devices of the previous non-empty slice and the index of the first. Nodes of one type list similar devices.
    previous_devices: (&'a [objects::Device], usize),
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
    rules: Vec<(Option<String>, DeviceTaint)>,
    /// The first validation error.
    invalid: Option<String>,
}

impl<'a> Builder<'a> {
    /// Adds a pool from the slices of its newest generation.
    fn add_pool(&mut self, slices: &[&'a ResourceSliceSpec]) {
        let Some(first) = slices.first() else { return };
        let previous_driver = self
            .inventory
            .pools
            .last()
            .map(|pool| &pool.driver)
            .filter(|driver| ***driver == *first.driver);
        let mut pool = PoolState {
            index: self.inventory.pools.len() as u32,
            driver: previous_driver.map_or_else(|| first.driver.as_str().into(), Arc::clone),
            counters: BTreeMap::new(),
            rules: self.rules(first),
            invalid: None,
        };
        self.add_counters(&mut pool, slices);
        let start = self.inventory.devices.len() as u32;
        let runs: Vec<_> = slices
            .iter()
            .map(|slice| self.add_slice(&mut pool, slice))
            .collect();
        let devices = start..self.inventory.devices.len() as u32;
        self.index(&mut pool, devices.clone());
        let expected = first.pool.resource_slice_count;
        let unusable = if expected == Some(slices.len() as i64) {
            pool.invalid.map(PoolError::Invalid)
        } else {
            Some(PoolError::Incomplete {
                slices: slices.len(),
                expected,
            })
        };
        self.attach_to_nodes(pool.index, slices, &runs, unusable.is_none());
        self.inventory.pools.push(Pool {
            driver: pool.driver,
            name: first.pool.name.clone(),
            devices,
            unusable,
        });
    }

    fn rules(&self, slice: &ResourceSliceSpec) -> Vec<(Option<String>, DeviceTaint)> {
        let field_matches = |selector: &Option<String>, actual: &str| {
            selector.as_ref().is_none_or(|asked| asked == actual)
        };
        let rules = self.catalog.rules.iter().filter_map(|rule| {
            let DeviceTaintSelector {
                driver,
                pool,
                device,
            } = rule.device_selector.as_ref()?;
            (field_matches(driver, &slice.driver) && field_matches(pool, &slice.pool.name))
                .then(|| (device.clone(), rule.taint.clone()))
        });
        rules.collect()
    }

    fn add_counters(&mut self, pool: &mut PoolState<'a>, slices: &[&'a ResourceSliceSpec]) {
        let is_enabled = self.catalog.features.partitionable_devices;
        for set in slices
            .iter()
            .filter(|_| is_enabled)
            .flat_map(|slice| &slice.shared_counters)
        {
            let counters = &mut self.inventory.counters;
            let indices = set
                .counters
                .keys()
                .map(String::as_str)
                .zip(counters.len() as u32..)
                .collect();
            let set_name: Arc<str> = set.name.as_str().into();
            for (name, counter) in &set.counters {
                counters.push(Counter {
                    set: Arc::clone(&set_name),
                    name: name.clone(),
                    value: counter.value,
                });
            }
            if pool.counters.insert(&set.name, indices).is_some() {
                pool.invalid
                    .get_or_insert_with(|| format!("duplicate counter set name {}", set.name));
            }
        }
    }

    /// Adds a slice's devices. Returns their index range and the node selections that make the slice visible.
    fn add_slice(
        &mut self,
        pool: &mut PoolState<'a>,
        slice: &'a ResourceSliceSpec,
    ) -> (Range<u32>, Vec<NodeAccess>) {
        let start = self.inventory.devices.len() as u32;
        let slice_access = self.resolver.find(
            &slice.node_name,
            slice.all_nodes,
            slice.node_selector.as_ref(),
        );
        let mut accesses = vec![slice_access];
        for (index, device) in slice.devices.iter().enumerate() {
            let access = if slice.per_device_node_selection {
                self.resolver.find(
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
                .0
                .get(index)
                .map(|like| (like, self.previous_devices.1 + index));
            self.add_device(pool, device, access, &slice.devices[..index], similar);
        }
        if !slice.devices.is_empty() {
            self.previous_devices = (slice.devices.as_slice(), start as usize);
        }
        let needs_gate = slice.per_device_node_selection || !slice.shared_counters.is_empty();
        if needs_gate && !self.catalog.features.partitionable_devices {
            accesses.clear();
        }
        (start..self.inventory.devices.len() as u32, accesses)
    }

    /// Adds a device. `preceding` are the earlier devices of its slice, which were added last.
    fn add_device(
        &mut self,
        pool: &mut PoolState<'a>,
        device: &'a objects::Device,
        access: NodeAccess,
        preceding: &[objects::Device],
        similar: Option<(&objects::Device, usize)>,
    ) {
        let features = self.catalog.features;
        let matching_rules = pool
            .rules
            .iter()
            .filter(|(name, _)| name.as_ref().is_none_or(|name| *name == device.name));
        let taints = device
            .taints
            .iter()
            .chain(matching_rules.map(|(_, taint)| taint));
        let taints = taints.filter(|taint| {
            features.device_taints && matches!(&*taint.effect, "NoSchedule" | "NoExecute")
        });
        let taints = taints.cloned().collect();
        let similar_pair = similar.map(|(like, number)| (like, &self.inventory.devices[number]));
        let mut recent = preceding
            .iter()
            .rev()
            .zip(self.inventory.devices.iter().rev())
            .take(MAX_COMPARED_DEVICES);
        let kinds = &mut self.catalog.selectors.kinds;
        let kind = match recent.find(|(other, _)| other.shares_properties_with(device)) {
            Some((_, existing)) => existing.kind,
            None => kinds.add(
                &pool.driver,
                device,
                similar_pair.map(|(like, known)| (like, known.kind)),
            ),
        };
        let capacity = match similar_pair.filter(|(like, _)| like.capacity == device.capacity) {
            Some((_, existing)) => Arc::clone(&existing.capacity),
            None => Arc::clone(self.capacities.entry(&device.capacity).or_insert_with(|| {
                let consumable = device
                    .capacity
                    .iter()
                    .filter(|_| features.consumable_capacity);
                consumable
                    .map(|(name, capacity)| (name.clone(), capacity.clone()))
                    .collect()
            })),
        };
        let is_shared = device.allow_multiple_allocations && features.consumable_capacity;
        let capacity_count = if is_shared {
            &mut self.inventory.shared_capacities
        } else {
            &mut self.unshared_capacities
        };
        let first_capacity = *capacity_count;
        *capacity_count += capacity.len();
        let counters = if features.partitionable_devices {
            pool.consumption(device, &mut self.consumption)
        } else {
            Consumption::default()
        };
        self.inventory.devices.push(Device {
            name: device.name.as_str().into(),
            pool: pool.index,
            kind,
            place: access,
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

    /// Indexes a pool's devices by name.
    fn index(&mut self, pool: &mut PoolState<'a>, devices: Range<u32>) {
        let name = |id: &DeviceId| &self.inventory.get(*id).name;
        let mut by_name: Vec<_> = devices.map(DeviceId).collect();
        by_name.sort_by_key(name);
        if let Some([duplicate, _]) = by_name
            .windows(2)
            .find(|pair| name(&pair[0]) == name(&pair[1]))
        {
            pool.invalid
                .get_or_insert_with(|| format!("duplicate device name {}", name(duplicate)));
        }
        self.inventory.by_name.append(&mut by_name);
    }

    /// Makes a pool's devices visible to its nodes, or records on those nodes that the pool is unusable.
    fn attach_to_nodes(
        &mut self,
        pool: u32,
        slices: &[&ResourceSliceSpec],
        runs: &[(Range<u32>, Vec<NodeAccess>)],
        is_usable: bool,
    ) {
        let nodes_of = |accesses: &[NodeAccess]| {
            let mut nodes = Vec::new();
            for access in accesses {
                self.resolver.list(*access, &mut nodes);
            }
            nodes.sort_unstable();
            nodes.dedup();
            nodes.into_iter().map(|node| node as usize)
        };
        for (slice, (_, places)) in slices.iter().zip(runs) {
            if slice
                .devices
                .iter()
                .any(|device| !device.binding_conditions.is_empty())
            {
                nodes_of(places).for_each(|node| self.deferred_pool[node] = Some(pool));
            }
        }
        for (run, places) in runs {
            for node in nodes_of(places) {
                let node_devices = &mut self.inventory.nodes[node];
                if !is_usable {
                    node_devices.unusable.get_or_insert(pool);
                    continue;
                }
                let runs = if self.deferred_pool[node] == Some(pool) {
                    &mut self.last_runs[node]
                } else {
                    &mut node_devices.runs
                };
                match runs.last_mut() {
                    Some(last) if last.end == run.start => last.end = run.end,
                    _ if run.is_empty() => {}
                    _ => runs.push(run.clone()),
                }
            }
        }
    }
}

impl PoolState<'_> {
    /// Returns the amount that a device consumes of each counter.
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
