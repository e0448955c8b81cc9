//! Computes the utilization of DRA devices as Cluster Autoscaler does
//! (`simulator/dynamicresources/utils/utilization.go`).

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_objects::{CounterSet, Device, ResourceSliceSpec};

use crate::ids::NodeId;
use crate::model::Cluster;
use crate::model::autoscaler::DevicePool;
use crate::new_node::DeviceObjects;

/// A driver and the name of one of its resource pools.
type PoolKey<'a> = (&'a str, &'a str);

impl Cluster {
    /// Fills in `Autoscaler::device_pools`.
    pub(in crate::builder) fn add_device_pools(&mut self, objects: &DeviceObjects) {
        let mut by_node: HashMap<&str, BTreeMap<PoolKey<'_>, Vec<&ResourceSliceSpec>>> =
            HashMap::new();
        for slice in objects.slices.values().map(|slice| &slice.spec) {
            by_node
                .entry(&slice.node_name)
                .or_default()
                .entry((&slice.driver, &slice.pool.name))
                .or_default()
                .push(slice);
        }
        let most_used = |node: NodeId| {
            let pools = by_node.get(self.node_name(node))?;
            let allocated = self.allocated_devices(node, objects);
            let pools = pools.iter().map(|(key, slices)| DevicePool {
                driver: key.0.to_owned(),
                utilization: utilization(slices, |device| {
                    allocated.contains(&(*key, &*device.name))
                }),
            });
            Some((
                node,
                pools.max_by(|one, other| one.utilization.total_cmp(&other.utilization))?,
            ))
        };
        self.autoscaler.device_pools = self.nodes.ids().filter_map(most_used).collect();
    }

    /// Returns the devices of a node's pods, except those with admin access.
    fn allocated_devices<'a>(
        &self,
        node: NodeId,
        objects: &'a DeviceObjects,
    ) -> BTreeSet<(PoolKey<'a>, &'a str)> {
        let pods = self.nodes[node].pods.iter().map(|pod| &self.pods[*pod]);
        let names = pods.flat_map(|pod| {
            pod.claim_names
                .iter()
                .map(|name| (pod.namespace, name.claim))
        });
        let claims = names.filter_map(|(namespace, name)| {
            objects
                .claims
                .get(&(self.text(namespace).to_owned(), self.text(name).to_owned()))
        });
        let results = claims
            .flat_map(|claim| &claim.status.allocation)
            .flat_map(|one| &one.devices.results);
        results
            .filter(|one| !one.admin_access)
            .map(|one| ((&*one.driver, &*one.pool), &*one.device))
            .collect()
    }
}

/// Returns the allocated share of a pool. For partitions, that is the mean over the physical devices.
fn utilization(slices: &[&ResourceSliceSpec], is_allocated: impl Fn(&Device) -> bool) -> f64 {
    let generation = slices.iter().map(|slice| slice.pool.generation).max();
    let current = || {
        slices
            .iter()
            .filter(|slice| Some(slice.pool.generation) == generation)
    };
    let devices = || current().flat_map(|slice| slice.devices.iter());
    let allocated: Vec<&Device> = devices().filter(|device| is_allocated(device)).collect();
    if current().all(|slice| slice.shared_counters.is_empty()) {
        return allocated.len() as f64 / devices().count().max(1) as f64;
    }
    let physical: BTreeSet<&str> = devices()
        .flat_map(|device| device.consumes_counters.iter())
        .map(|one| &*one.counter_set)
        .collect();
    let used: f64 = current()
        .flat_map(|slice| &slice.shared_counters)
        .map(|set| most_used_counter(set, &allocated))
        .sum();
    used / physical.len().max(1) as f64
}

fn most_used_counter(set: &CounterSet, allocated: &[&Device]) -> f64 {
    let shares = set
        .counters
        .iter()
        .filter(|(_, total)| total.value.milli() > 0)
        .map(|(name, total)| {
            let uses = allocated
                .iter()
                .flat_map(|device| device.consumes_counters.iter());
            let amounts = uses
                .filter(|one| one.counter_set == set.name)
                .filter_map(|one| one.counters.get(name));
            amounts
                .map(|amount| amount.value.milli() as f64)
                .sum::<f64>()
                / total.value.milli() as f64
        });
    shares.fold(0.0, f64::max)
}
