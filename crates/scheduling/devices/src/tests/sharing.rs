//! Tests that devices store their equal parts once, by counting distinct addresses.

use std::collections::BTreeSet;
use std::ptr;

use belay_objects::{Device, DeviceInterner, ResourceSlice};

use super::*;

const GPUS: usize = 2;

/// The size and the first memory slice of each partition of a GPU. There are three sizes.
const PARTITIONS: [(usize, usize); 7] = [(1, 0), (2, 0), (4, 0), (1, 1), (1, 2), (2, 2), (1, 3)];

fn counters(size: usize, first: usize) -> Value {
    let memory =
        (first..first + size).map(|index| (format!("memory-{index}"), json!({"value": 1})));
    with(memory.collect(), json!({"cores": {"value": size}}))
}

/// Returns a slice with the partitions of one GPU. Each GPU lists them in a different order.
fn gpu_slice(node: &str, gpu: usize) -> Value {
    let mut devices = PARTITIONS.map(|(size, first)| {
        json!({"name": format!("gpu-{gpu}-{size}g-{first}"),
            "attributes": {"model": {"string": "H100"}, "parentUUID": {"string": format!("GPU-{node}-{gpu}")},
                "profile": {"string": format!("{size}g")}},
            "capacity": {"memory": {"value": size}},
            "consumesCounters": [{"counterSet": format!("gpu-{gpu}"), "counters": counters(size, first)}]})
    });
    devices.rotate_left(gpu);
    json!({"kind": "ResourceSlice", "metadata": {"name": format!("{node}-{gpu}")}, "spec": {
        "driver": "gpu.example.com", "nodeName": node, "pool": {"name": node, "resourceSliceCount": GPUS},
        "devices": devices, "sharedCounters": [{"name": format!("gpu-{gpu}"), "counters": counters(4, 0)}]}})
}

fn interned_slices(nodes: usize) -> Vec<ResourceSliceSpec> {
    let mut interner = DeviceInterner::default();
    let slices = (0..nodes)
        .flat_map(|node| (0..GPUS).map(move |gpu| gpu_slice(&format!("node-{node}"), gpu)));
    slices
        .map(|slice| interner.intern(read::<ResourceSlice>(slice)).spec)
        .collect()
}

fn distinct<T: Ord>(items: impl Iterator<Item = T>) -> usize {
    items.collect::<BTreeSet<_>>().len()
}

#[test]
fn only_uuids_and_kinds_grow_with_the_number_of_gpus() {
    for nodes in [1, 5] {
        let specs = interned_slices(nodes);
        let slices = || specs.iter();
        let objects: Vec<&Device> = slices().flat_map(|slice| &slice.devices).collect();
        let gpus = nodes * GPUS;
        let inventory = World::new(nodes, &specs).inventory;
        let attributes = objects.iter().flat_map(|device| device.attributes.values());
        let capacities = objects.iter().flat_map(|device| device.capacity.values());
        let consumed = objects
            .iter()
            .flat_map(|device| &device.consumes_counters)
            .flat_map(|one| one.counters.values());
        let offered = slices()
            .flat_map(|slice| &slice.shared_counters)
            .flat_map(|set| set.counters.values());
        let indexed = || inventory.devices.iter();
        let table = [
            ("devices", objects.len(), 7 * gpus),
            (
                "attributes",
                distinct(attributes.map(ptr::from_ref)),
                1 + 3 + gpus,
            ),
            ("capacities", distinct(capacities.map(ptr::from_ref)), 3),
            (
                "counters",
                distinct(consumed.chain(offered).map(ptr::from_ref)),
                3 + 4,
            ),
            (
                "consumesCounters",
                distinct(
                    objects
                        .iter()
                        .map(|device| device.consumes_counters.as_ptr()),
                ),
                7 * GPUS,
            ),
            (
                "kinds",
                distinct(indexed().map(|device| device.kind)),
                3 * gpus,
            ),
            (
                "indexed capacities",
                distinct(indexed().map(|device| device.capacity.as_ptr())),
                3,
            ),
            (
                "indexed consumption",
                distinct(indexed().map(|device| device.counters.amounts.as_ptr())),
                7,
            ),
            ("capacities in each usage", inventory.shared_capacities, 0),
        ];
        for (what, actual, expected) in table {
            assert_eq!(actual, expected, "{what} on {nodes} nodes");
        }
    }
}

#[test]
fn repeated_counter_set_is_consumed_once_with_the_sum() {
    let once = json!({"counterSet": "set-0", "counters": {"cores": {"value": 1}}});
    for (cores, fits) in [(1, false), (2, true)] {
        let mut pool = partitioned(1, 1, cores);
        pool["devices"][0]["consumesCounters"] = json!([once, once]);
        assert_eq!(
            World::from_slice(pool).allocate(&[count(1)]).is_ok(),
            fits,
            "{cores} cores"
        );
    }
}

#[test]
fn share_counts_after_device_stops_allowing_multiple_allocations() {
    let devices = gpus(
        2,
        |index| json!({"allowMultipleAllocations": index == 0, "capacity": {"memory": {"value": 10}}}),
    );
    let mut world = World::from_slice(slice(0, devices));
    world.mark_allocated(
        &["gpu-0"],
        &json!({"shareID": "a", "consumedCapacity": {"memory": 9}}),
    );
    let before = world.usage.clone();
    let stale = world.mark_allocated(
        &["gpu-1"],
        &json!({"shareID": "b", "consumedCapacity": {"memory": 6}}),
    );
    assert_eq!(world.describe_allocation(&[share(4)]), "gpu-1");
    assert!(world.allocate(&[share(5)]).is_err());
    world.usage.release(&world.inventory, &stale);
    assert_eq!(world.usage, before);
}
