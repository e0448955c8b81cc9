//! The node-local devices of each existing node, including allocated devices that drivers omit from their slices.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use belay_objects::{
    Device, DeviceRequestAllocationResult, ResourceClaim, ResourcePool, ResourceSliceSpec,
    SharedVec,
};

use super::DeviceObjects;

/// A device pool's driver and name.
type PoolKey<'a> = (&'a str, &'a str);

/// A device allocated to a claim.
type Allocated<'a> = (&'a ResourceClaim, &'a DeviceRequestAllocationResult);

type SlicesByPool<'a> = HashMap<PoolKey<'a>, Vec<&'a ResourceSliceSpec>>;

type PoolsByNode<'a> = HashMap<&'a str, BTreeSet<PoolKey<'a>>>;

/// An index of ResourceSlices and ResourceClaims by node.
#[derive(Debug)]
pub(crate) struct PublishedDevices<'a> {
    objects: &'a DeviceObjects,
    /// The slices of each pool's newest generation.
    pools: SlicesByPool<'a>,
    /// The pools in which each node has local devices or slices.
    pools_by_node: PoolsByNode<'a>,
    /// The devices that are allocated on each node but appear in no slice.
    hidden: HashMap<&'a str, Vec<Allocated<'a>>>,
}

impl<'a> PublishedDevices<'a> {
    pub(crate) fn new(objects: &'a DeviceObjects) -> Self {
        let pools = newest_slices(objects);
        let pools_by_node = pools_by_node(&pools);
        let hidden = hidden_devices(objects, &pools, &pools_by_node);
        Self {
            objects,
            pools,
            pools_by_node,
            hidden,
        }
    }

    /// Returns the slices that a node would publish with no other nodes and no allocations, sorted by driver and pool.
    pub(crate) fn slices_for_node(&self, node: &str) -> Vec<ResourceSliceSpec> {
        let mut pools: BTreeMap<PoolKey<'_>, Vec<ResourceSliceSpec>> = BTreeMap::new();
        for key in self.pools_on(node) {
            pools.insert(key, node_local_slices(&self.pools[&key], node));
        }

        for (claim, result) in self.hidden_on(node) {
            let slices = pools
                .entry((&result.driver, &result.pool))
                .or_insert_with(|| vec![empty_slice(result, node)]);
            if let Some(slice) = slices.last_mut() {
                slice.devices.push(Device {
                    name: result.device.clone(),
                    inferred_by: Some(self.selectors(claim, &result.request)),
                    ..Device::default()
                });
            }
        }

        pools.into_values().flatten().collect()
    }

    /// Returns the drivers of the slices that [`Self::slices_for_node`] returns.
    pub(crate) fn drivers_on(&self, node: &str) -> BTreeSet<&'a str> {
        let published = self.pools_on(node).map(|(driver, _)| driver);
        let hidden = self
            .hidden_on(node)
            .map(|(_, result)| result.driver.as_str());
        published.chain(hidden).collect()
    }

    /// Returns whether the driver of any of these slices publishes a slice or a device for this node.
    pub(crate) fn has_driver_of(&self, node: &str, slices: &[ResourceSliceSpec]) -> bool {
        slices.iter().any(|slice| {
            self.pools_on(node)
                .any(|(driver, _)| driver == slice.driver)
        })
    }

    fn pools_on(&self, node: &str) -> impl Iterator<Item = PoolKey<'a>> {
        self.pools_by_node.get(node).into_iter().flatten().copied()
    }

    fn hidden_on(&self, node: &str) -> impl Iterator<Item = Allocated<'a>> {
        self.hidden.get(node).into_iter().flatten().copied()
    }

    /// Returns the selector expressions that the device allocated to this request is known to match.
    fn selectors(&self, claim: &ResourceClaim, request: &str) -> BTreeSet<String> {
        let (request_name, alternative) = request.split_once('/').unwrap_or((request, ""));
        let requests = claim.spec.devices.requests.iter();

        let mut classes_and_selectors = Vec::new();
        for request in requests.filter(|request| request.name == request_name) {
            if let Some(exactly) = &request.exactly {
                classes_and_selectors.push((&exactly.device_class_name, &exactly.selectors));
            }
            for subrequest in &request.first_available {
                if subrequest.name == alternative {
                    classes_and_selectors
                        .push((&subrequest.device_class_name, &subrequest.selectors));
                }
            }
        }

        let mut selectors = Vec::new();
        for (class_name, own_selectors) in classes_and_selectors {
            if let Some(class) = self.objects.classes.get(class_name) {
                selectors.extend(&class.spec.selectors);
            }
            selectors.extend(own_selectors);
        }

        selectors
            .into_iter()
            .filter_map(|selector| selector.cel.as_ref())
            .map(|cel| cel.expression.clone())
            .collect()
    }
}

/// Returns the slices of each pool's newest generation.
fn newest_slices(objects: &DeviceObjects) -> SlicesByPool<'_> {
    let mut pools = SlicesByPool::new();
    for slice in objects.slices.values().map(|slice| &slice.spec) {
        let slices = pools.entry((&slice.driver, &slice.pool.name)).or_default();
        let newest = slices.first().map(|other| other.pool.generation);
        match newest {
            Some(newest) if slice.pool.generation < newest => {}
            Some(newest) if slice.pool.generation > newest => *slices = vec![slice],
            _ => slices.push(slice),
        }
    }
    pools
}

fn pools_by_node<'a>(pools: &SlicesByPool<'a>) -> PoolsByNode<'a> {
    let mut by_node = PoolsByNode::new();
    for (key, slices) in pools {
        for slice in slices {
            let nodes = slice
                .devices
                .iter()
                .map(|device| &device.node_name)
                .chain([&slice.node_name]);
            for node in nodes.filter(|node| !node.is_empty()) {
                by_node.entry(node).or_default().insert(*key);
            }
        }
    }
    by_node
}

/// Returns the devices that are allocated on each node but appear in no slice, each with its first claim. If a device's
/// pool has any slice, the device counts only if that pool is complete and has a slice for the node.
fn hidden_devices<'a>(
    objects: &'a DeviceObjects,
    pools: &SlicesByPool<'a>,
    pools_by_node: &PoolsByNode<'a>,
) -> HashMap<&'a str, Vec<Allocated<'a>>> {
    let mut unpublished = unpublished_devices(objects, pools);

    let mut hidden: HashMap<&str, Vec<Allocated<'a>>> = HashMap::new();
    for claim in objects.claims.values() {
        let Some((allocation, node)) = claim.status.allocation.as_ref().zip(node_of(claim)) else {
            continue;
        };

        for result in &allocation.devices.results {
            let key = (&*result.driver, &*result.pool);
            let is_pool_on_node = || {
                pools_by_node
                    .get(node)
                    .is_some_and(|node_pools| node_pools.contains(&key))
            };
            // If the pool is incomplete, the device could be in a missing slice.
            let could_be_hidden = pools
                .get(&key)
                .is_none_or(|slices| is_pool_on_node() && is_complete(slices));
            if could_be_hidden && unpublished.remove(&(key, &*result.device)) {
                hidden.entry(node).or_default().push((claim, result));
            }
        }
    }
    hidden
}

/// Returns the pool and the name of each allocated device that appears in no slice.
fn unpublished_devices<'a>(
    objects: &'a DeviceObjects,
    pools: &SlicesByPool<'a>,
) -> HashSet<(PoolKey<'a>, &'a str)> {
    let mut devices: HashSet<_> = objects
        .claims
        .values()
        .filter_map(|claim| claim.status.allocation.as_ref())
        .flat_map(|allocation| &allocation.devices.results)
        .map(|result| ((&*result.driver, &*result.pool), &*result.device))
        .collect();

    for (key, slices) in pools {
        for device in slices.iter().flat_map(|slice| &slice.devices) {
            devices.remove(&(*key, &*device.name));
        }
    }
    devices
}

fn is_complete(slices: &[&ResourceSliceSpec]) -> bool {
    slices
        .iter()
        .all(|slice| slice.pool.resource_slice_count == Some(slices.len() as i64))
}

/// Returns a slice without devices, for an allocated device whose pool has no slice.
fn empty_slice(result: &DeviceRequestAllocationResult, node: &str) -> ResourceSliceSpec {
    ResourceSliceSpec {
        driver: result.driver.clone(),
        pool: ResourcePool {
            name: result.pool.clone(),
            generation: 0,
            resource_slice_count: Some(1),
        },
        node_name: node.to_owned(),
        ..ResourceSliceSpec::default()
    }
}

/// Extracts a node's part of a pool.
fn node_local_slices(slices: &[&ResourceSliceSpec], node: &str) -> Vec<ResourceSliceSpec> {
    let mut local_slices: Vec<ResourceSliceSpec> = slices
        .iter()
        .filter_map(|slice| node_local_slice(slice, node))
        .collect();

    // Do not count other nodes' slices as missing.
    let others = (slices.len() - local_slices.len()) as i64;
    for slice in &mut local_slices {
        if let Some(count) = &mut slice.pool.resource_slice_count {
            *count -= others;
        }
    }
    local_slices
}

/// Extracts a node's part of a slice as a node-local slice.
fn node_local_slice(slice: &ResourceSliceSpec, node: &str) -> Option<ResourceSliceSpec> {
    if !slice.node_name.is_empty() {
        return (slice.node_name == node).then(|| slice.clone());
    }

    let devices: SharedVec<Device> = slice
        .devices
        .iter()
        .filter(|device| device.node_name == node)
        .map(|device| Device {
            node_name: String::new(),
            ..device.clone()
        })
        .collect();
    if devices.is_empty() && slice.shared_counters.is_empty() {
        return None;
    }

    Some(ResourceSliceSpec {
        driver: slice.driver.clone(),
        pool: slice.pool.clone(),
        node_name: node.to_owned(),
        devices,
        shared_counters: slice.shared_counters.clone(),
        ..ResourceSliceSpec::default()
    })
}

/// Returns the node that a claim's allocation is bound to, if it is bound to exactly one.
fn node_of(claim: &ResourceClaim) -> Option<&str> {
    let allocation = claim.status.allocation.as_ref()?;
    let selector = allocation.node_selector.as_ref()?;
    let [term] = &*selector.node_selector_terms else {
        return None;
    };
    let [field] = &*term.match_fields else {
        return None;
    };
    let [node] = &*field.values else { return None };
    (field.operator == "In").then_some(node)
}
