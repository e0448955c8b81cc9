//! Builds an inventory from ResourceSlices: selects the newest generation, validates pools and maps devices to nodes.
//! A pool here is a DRA resource pool (the slices that share a driver and a pool name), not a NodePool.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use super::inventory::{Counter, Device, NodeDevices, Pool};
use super::node_access::{NodeAccess, NodeAccessResolver};
use super::{Catalog, DeviceId, Inventory};
use crate::objects::{self, DeviceTaint, DeviceTaintSelector, ResourceSliceSpec};
use crate::quantity::Quantity;

/// The reason why no device can be allocated from a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PoolError {
    /// The number of slices in the newest generation does not match `resourceSliceCount`.
    Incomplete {
        slices: usize,
        /// The `resourceSliceCount` of the slices.
        expected: Option<i64>,
    },
    /// The slices are inconsistent or unsupported. Contains the reason.
    Invalid(String),
}

impl fmt::Display for PoolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Incomplete { slices, expected } => {
                write!(f, "incomplete: it has {slices} ResourceSlice{}, but ", if *slices == 1 { "" } else { "s" })?;
                match expected {
                    Some(expected) => write!(f, "resourceSliceCount is {expected}"),
                    None => f.write_str("resourceSliceCount is not set"),
                }
            }
            Self::Invalid(why) => write!(f, "invalid: {why}"),
        }
    }
}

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
        slices.sort_by_key(|slice| (&slice.driver, &slice.pool.name, std::cmp::Reverse(slice.pool.generation)));
        let has_shares = catalog.features.consumable_capacity;
        let mut builder = Builder {
            catalog,
            inventory: Self { nodes: vec![NodeDevices::default(); nodes.len()], has_shares, ..Self::default() },
            places: NodeAccessResolver::new(nodes),
            last_runs: vec![Vec::new(); nodes.len()],
            deferred_pool: vec![None; nodes.len()],
            previous_devices: (&[], 0),
        };
        builder.inventory.devices.reserve(slices.iter().map(|slice| slice.devices.len()).sum());
        for pool in slices.chunk_by(|one, other| one.driver == other.driver && one.pool.name == other.pool.name) {
            let newest = pool.partition_point(|slice| slice.pool.generation == pool[0].pool.generation);
            builder.add_pool(&pool[..newest]);
        }
        let Builder { mut inventory, places, last_runs, .. } = builder;
        for (view, last) in inventory.nodes.iter_mut().zip(last_runs) {
            view.runs.extend(last);
        }
        inventory.selections = places.selections;
        catalog.selectors.grow();
        inventory
    }
}

struct Builder<'a> {
    catalog: &'a mut Catalog,
    inventory: Inventory,
    places: NodeAccessResolver<'a>,
    /// For each node, the devices of pools with binding conditions, which are tried last.
    last_runs: Vec<Vec<Range<u32>>>,
    /// For each node, the most recently added pool with binding conditions.
    deferred_pool: Vec<Option<u32>>,
    /// The devices of the previous non-empty slice and the index of the first. Nodes of one type list similar devices.
    previous_devices: (&'a [objects::Device], usize),
}

/// The state of the pool that is being built.
struct PoolState<'a> {
    number: u32,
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
        let known = self.inventory.pools.last().map(|pool| &pool.driver).filter(|driver| ***driver == *first.driver);
        let mut pool = PoolState {
            number: self.inventory.pools.len() as u32,
            driver: known.map_or_else(|| first.driver.as_str().into(), Arc::clone),
            counters: BTreeMap::new(),
            rules: self.rules(first),
            invalid: None,
        };
        self.add_counters(&mut pool, slices);
        let start = self.inventory.devices.len() as u32;
        let runs: Vec<_> = slices.iter().map(|slice| self.add_slice(&mut pool, slice)).collect();
        let devices = start..self.inventory.devices.len() as u32;
        self.index(&mut pool, devices.clone());
        let expected = first.pool.resource_slice_count;
        let unusable = if expected == Some(slices.len() as i64) {
            pool.invalid.map(PoolError::Invalid)
        } else {
            Some(PoolError::Incomplete { slices: slices.len(), expected })
        };
        self.attach_to_nodes(pool.number, slices, &runs, unusable.is_none());
        self.inventory.pools.push(Pool { driver: pool.driver, name: first.pool.name.clone(), devices, unusable });
    }

    fn rules(&self, slice: &ResourceSliceSpec) -> Vec<(Option<String>, DeviceTaint)> {
        let is = |asked: &Option<String>, has: &str| asked.as_ref().is_none_or(|asked| asked == has);
        let rules = self.catalog.rules.iter().filter_map(|rule| {
            let DeviceTaintSelector { driver, pool, device } = rule.device_selector.as_ref()?;
            (is(driver, &slice.driver) && is(pool, &slice.pool.name)).then(|| (device.clone(), rule.taint.clone()))
        });
        rules.collect()
    }

    fn add_counters(&mut self, pool: &mut PoolState<'a>, slices: &[&'a ResourceSliceSpec]) {
        let is_on = self.catalog.features.partitionable_devices;
        for set in slices.iter().filter(|_| is_on).flat_map(|slice| &slice.shared_counters) {
            let all = &mut self.inventory.counters;
            let numbers = set.counters.keys().map(String::as_str).zip(all.len() as u32..).collect();
            let set_name: Arc<str> = set.name.as_str().into();
            for (name, counter) in &set.counters {
                all.push(Counter { set: Arc::clone(&set_name), name: name.clone(), value: counter.value });
            }
            if pool.counters.insert(&set.name, numbers).is_some() {
                pool.invalid.get_or_insert_with(|| format!("duplicate counter set name {}", set.name));
            }
        }
    }

    /// Adds a slice's devices. Returns their index range and the node selections that make the slice visible.
    fn add_slice(&mut self, pool: &mut PoolState<'a>, slice: &'a ResourceSliceSpec) -> (Range<u32>, Vec<NodeAccess>) {
        let start = self.inventory.devices.len() as u32;
        let of_slice = self.places.find(&slice.node_name, slice.all_nodes, slice.node_selector.as_ref());
        let mut places = vec![of_slice];
        for (index, device) in slice.devices.iter().enumerate() {
            let place = if slice.per_device_node_selection {
                self.places.find(&device.node_name, device.all_nodes, device.node_selector.as_ref())
            } else {
                of_slice
            };
            if !places.contains(&place) {
                places.push(place);
            }
            let like = self.previous_devices.0.get(index).map(|like| (like, self.previous_devices.1 + index));
            self.add_device(pool, device, place, like);
        }
        if !slice.devices.is_empty() {
            self.previous_devices = (&slice.devices, start as usize);
        }
        let needs_gate = slice.per_device_node_selection || !slice.shared_counters.is_empty();
        if needs_gate && !self.catalog.features.partitionable_devices {
            places.clear();
        }
        (start..self.inventory.devices.len() as u32, places)
    }

    fn add_device(
        &mut self,
        pool: &mut PoolState<'a>,
        device: &objects::Device,
        place: NodeAccess,
        like: Option<(&objects::Device, usize)>,
    ) {
        let features = self.catalog.features;
        let of_rules = pool.rules.iter().filter(|(name, _)| name.as_ref().is_none_or(|name| *name == device.name));
        let taints = device.taints.iter().chain(of_rules.map(|(_, taint)| taint));
        let taints =
            taints.filter(|taint| features.device_taints && matches!(&*taint.effect, "NoSchedule" | "NoExecute"));
        let taints = taints.cloned().collect();
        let like = like.map(|(like, number)| (like, &self.inventory.devices[number]));
        let kind = self.catalog.selectors.kinds.add(&pool.driver, device, like.map(|(like, known)| (like, known.kind)));
        let capacity: Arc<[_]> = match like.filter(|(like, _)| like.capacity == device.capacity) {
            Some((_, known)) => Arc::clone(&known.capacity),
            None => device.capacity.clone().into_iter().filter(|_| features.consumable_capacity).collect(),
        };
        let first_capacity = self.inventory.capacities;
        self.inventory.capacities += capacity.len();
        self.inventory.devices.push(Device {
            name: device.name.as_str().into(),
            pool: pool.number,
            kind,
            place,
            binds_to_node: device.binds_to_node,
            is_shared: device.allow_multiple_allocations && features.consumable_capacity,
            is_hidden: !device.binding_conditions.is_empty() && !features.binding_conditions,
            needs_counters_gate: !device.consumes_counters.is_empty() && !features.partitionable_devices,
            taints,
            counters: if features.partitionable_devices { pool.consumption(device) } else { Box::default() },
            capacity,
            first_capacity,
        });
    }

    /// Indexes a pool's devices by name.
    fn index(&mut self, pool: &mut PoolState<'a>, devices: Range<u32>) {
        let name = |id: &DeviceId| &self.inventory.get(*id).name;
        let mut by_name: Vec<_> = devices.map(DeviceId).collect();
        by_name.sort_by_key(name);
        if let Some([twice, _]) = by_name.windows(2).find(|pair| name(&pair[0]) == name(&pair[1])) {
            pool.invalid.get_or_insert_with(|| format!("duplicate device name {}", name(twice)));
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
        let nodes_of = |places: &[NodeAccess]| {
            let mut nodes = Vec::new();
            for place in places {
                self.places.list(*place, &mut nodes);
            }
            nodes.sort_unstable();
            nodes.dedup();
            nodes.into_iter().map(|node| node as usize)
        };
        for (slice, (_, places)) in slices.iter().zip(runs) {
            if slice.devices.iter().any(|device| !device.binding_conditions.is_empty()) {
                nodes_of(places).for_each(|node| self.deferred_pool[node] = Some(pool));
            }
        }
        for (run, places) in runs {
            for node in nodes_of(places) {
                let view = &mut self.inventory.nodes[node];
                if !is_usable {
                    view.unusable.get_or_insert(pool);
                    continue;
                }
                let runs =
                    if self.deferred_pool[node] == Some(pool) { &mut self.last_runs[node] } else { &mut view.runs };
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
    fn consumption(&mut self, device: &objects::Device) -> Box<[(u32, Quantity)]> {
        let mut taken: BTreeMap<u32, Quantity> = BTreeMap::new();
        let mut wrong = |what: String| {
            self.invalid.get_or_insert_with(|| format!("device {} {what}", device.name));
        };
        for consumption in &device.consumes_counters {
            let set = &consumption.counter_set;
            if !consumption.compatibility_groups.is_empty() {
                wrong("has compatibilityGroups, which Belay does not simulate".to_owned());
            }
            let Some(numbers) = self.counters.get(&**set) else {
                wrong(format!("references counter set {set}, which is not in the pool"));
                continue;
            };
            for (name, counter) in &consumption.counters {
                match numbers.get(&**name) {
                    Some(number) => *taken.entry(*number).or_default() += counter.value.max(Quantity::ZERO),
                    None => wrong(format!("references counter {name}, which is not in counter set {set}")),
                }
            }
        }
        taken.into_iter().collect()
    }
}
