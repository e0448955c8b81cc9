//! Stores the equal parts of devices once.
//!
//! With dynamic MIG, a driver publishes every possible partition of a GPU as a device. These devices differ in little
//! more than their name and their GPU's UUID.

use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

use super::shared::{Entry, SharedMap, SharedVec};
use super::{
    Counter, Device, DeviceAttribute, DeviceCapacity, DeviceCounterConsumption, ResourceSlice,
};

/// The distinct attributes, capacities and counters of the slices that were interned.
#[derive(Clone, Debug, Default)]
pub struct DeviceInterner {
    attributes: MapInterner<DeviceAttribute>,
    capacities: MapInterner<DeviceCapacity>,
    counters: MapInterner<Counter>,
    consumptions: HashSet<SharedVec<DeviceCounterConsumption>>,
}

impl DeviceInterner {
    /// Returns an equal slice that shares memory with the slices that were interned earlier.
    pub fn intern(&mut self, mut slice: ResourceSlice) -> ResourceSlice {
        slice.spec.devices = slice
            .spec
            .devices
            .iter()
            .map(|device| self.intern_device(device))
            .collect();
        for set in &mut slice.spec.shared_counters {
            set.counters = self.counters.intern(&set.counters);
        }
        slice
    }

    fn intern_device(&mut self, device: &Device) -> Device {
        let consumes_counters = self.intern_consumptions(&device.consumes_counters);
        Device {
            attributes: self.attributes.intern(&device.attributes),
            capacity: self.capacities.intern(&device.capacity),
            consumes_counters,
            ..device.clone()
        }
    }

    fn intern_consumptions(
        &mut self,
        consumptions: &SharedVec<DeviceCounterConsumption>,
    ) -> SharedVec<DeviceCounterConsumption> {
        get_or_insert(&mut self.consumptions, consumptions, || {
            consumptions
                .iter()
                .map(|consumption| DeviceCounterConsumption {
                    counters: self.counters.intern(&consumption.counters),
                    ..consumption.clone()
                })
                .collect()
        })
    }
}

/// Distinct maps and their distinct entries.
#[derive(Clone, Debug, Default)]
struct MapInterner<V> {
    maps: HashSet<SharedMap<V>>,
    entries: HashSet<Entry<V>>,
    /// The most recent result. The next device often has an equal map, and comparing is faster than hashing.
    last: SharedMap<V>,
}

impl<V: Clone + Eq + Hash> MapInterner<V> {
    fn intern(&mut self, map: &SharedMap<V>) -> SharedMap<V> {
        if self.last != *map {
            self.last = get_or_insert(&mut self.maps, map, || {
                with_shared_entries(map, &mut self.entries)
            });
        }
        self.last.clone()
    }
}

/// Returns a copy of `map` that uses the `known` entries, and adds its other entries to them.
fn with_shared_entries<V: Eq + Hash>(
    map: &SharedMap<V>,
    known: &mut HashSet<Entry<V>>,
) -> SharedMap<V> {
    let entries = map
        .0
        .iter()
        .map(|entry| get_or_insert(known, entry, || Arc::clone(entry)));
    SharedMap(entries.collect())
}

/// Returns the element of `known` that equals `value`. If there is none, adds the result of `copy`.
fn get_or_insert<T: Clone + Eq + Hash>(
    known: &mut HashSet<T>,
    value: &T,
    copy: impl FnOnce() -> T,
) -> T {
    if let Some(existing) = known.get(value) {
        return existing.clone();
    }
    let added = copy();
    known.insert(added.clone());
    added
}
