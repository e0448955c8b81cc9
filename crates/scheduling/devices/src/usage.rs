//! Tracks which devices are allocated and what remains available to a request.

use std::collections::BTreeMap;
use std::ops::Range;

use belay_objects::Quantity;

use super::allocation::AllocationEntry;
use super::claim::Alternative;
use super::inventory::Device;
use super::{Allocation, Catalog, DeviceId, Inventory, capacity};

/// The allocation state of one inventory.
///
/// Amounts are 128-bit milli-units, so sums never saturate and a deallocation restores the exact previous value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    holders: Vec<Holders>,
    /// One bit per exclusively allocated device, so that a full node can be rejected with a single check.
    taken: Vec<u64>,
    /// The amount that shares consume of each capacity of the devices that allow multiple allocations.
    consumed: Vec<i128>,
    /// The nonzero amounts for the other devices. They have shares only if their driver no longer allows multiple
    /// allocations.
    consumed_of_unshared: BTreeMap<usize, i128>,
    /// The remaining amount of each counter.
    counters: Vec<i128>,
    /// The number of negative counters per pool. kube-scheduler allocates no partition from a pool that has one.
    overdrawn: Vec<i32>,
}

/// The number of allocation results that reference a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Holders {
    exclusive: i32,
    shares: i32,
}

/// The reason why a matching device cannot be allocated to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    Taken,
    /// The taint at this index is not tolerated.
    Taint(usize),
    /// The device does not have a requested capacity name.
    NoCapacity,
    /// The `requestPolicy` of the capacity at this index does not allow the amount.
    Policy(usize),
    /// The capacity at this index is insufficient.
    Capacity(usize),
    /// The counter at this index is insufficient.
    Counter(u32),
    Overdrawn,
    CountersGateDisabled,
}

impl Usage {
    /// Creates a usage in which all devices are free.
    pub fn new(inventory: &Inventory) -> Self {
        Self {
            holders: vec![Holders::default(); inventory.devices.len()],
            taken: vec![0; inventory.devices.len().div_ceil(64)],
            consumed: vec![0; inventory.shared_capacities],
            consumed_of_unshared: BTreeMap::new(),
            counters: inventory
                .counters
                .iter()
                .map(|counter| to_milli_i128(counter.value).max(0))
                .collect(),
            overdrawn: vec![0; inventory.pools.len()],
        }
    }

    /// Marks an allocation's devices as used, except those with admin access.
    pub fn take(&mut self, inventory: &Inventory, allocation: &Allocation) {
        self.change(inventory, allocation, 1);
    }

    /// Reverts [`Self::take`].
    pub fn release(&mut self, inventory: &Inventory, allocation: &Allocation) {
        self.change(inventory, allocation, -1);
    }

    /// Returns whether no claim uses the device or a share of it. Admin access is ignored.
    pub fn is_free(&self, device: DeviceId) -> bool {
        self.holders[device.0 as usize] == Holders::default()
    }

    /// Returns the remaining capacities of a device that allows multiple allocations. Empty for other devices.
    pub fn remaining_capacity(
        &self,
        inventory: &Inventory,
        id: DeviceId,
    ) -> BTreeMap<String, Quantity> {
        let device = inventory.get(id);
        if !device.is_shared {
            return BTreeMap::new();
        }

        let mut remaining = BTreeMap::new();
        for (index, (name, _)) in device.capacity.iter().enumerate() {
            let left = if self.is_taken(id) {
                0
            } else {
                self.capacity_left(device, index)
            };
            let milli = left.clamp(0, i64::MAX.into()) as i64;
            remaining.insert(name.clone(), Quantity::from_milli(milli));
        }
        remaining
    }

    /// Takes an allocation's devices if `delta` is 1, and releases them if it is -1.
    fn change(&mut self, inventory: &Inventory, allocation: &Allocation, delta: i32) {
        for entry in &allocation.entries {
            if entry.admin_access {
                continue;
            }

            let device = inventory.get(entry.device);
            let was_free = self.is_free(entry.device);
            self.change_holders(device, entry, delta);

            // A device consumes its counters once, regardless of how many claims use it.
            let usage_change = i128::from(was_free) - i128::from(self.is_free(entry.device));
            self.consume_counters(device, usage_change);
        }
    }

    fn change_holders(&mut self, device: &Device, entry: &AllocationEntry, delta: i32) {
        let holders = &mut self.holders[entry.device.0 as usize];
        match &entry.share {
            Some(share) => {
                holders.shares += delta;
                for (capacity_index, amount) in share.iter().enumerate() {
                    let change = i128::from(delta) * to_milli_i128(*amount);
                    self.consume_capacity(device, capacity_index, change);
                }
            }
            None => {
                holders.exclusive += delta;
                let is_taken = holders.exclusive > 0;
                self.set_taken(entry.device, is_taken);
            }
        }
    }

    /// Subtracts a device's consumption from the counters, multiplied by `times`, which is negative for a release.
    fn consume_counters(&mut self, device: &Device, times: i128) {
        for (counter, amount) in device.counters.iter() {
            let left = &mut self.counters[counter as usize];
            let was_overdrawn = *left < 0;
            *left -= times * to_milli_i128(amount);
            let is_overdrawn = *left < 0;
            self.overdrawn[device.pool as usize] +=
                i32::from(is_overdrawn) - i32::from(was_overdrawn);
        }
    }

    /// Adds an amount to what shares consume of the device's capacity at `index`.
    fn consume_capacity(&mut self, device: &Device, index: usize, amount: i128) {
        let slot = device.first_capacity + index;
        if device.is_shared {
            self.consumed[slot] += amount;
            return;
        }

        let total = self.consumed_of_unshared.remove(&slot).unwrap_or(0) + amount;
        if total != 0 {
            self.consumed_of_unshared.insert(slot, total);
        }
    }

    fn set_taken(&mut self, device: DeviceId, is_taken: bool) {
        let word = &mut self.taken[device.0 as usize / 64];
        let bit = 1 << (device.0 % 64);
        if is_taken {
            *word |= bit;
        } else {
            *word &= !bit;
        }
    }

    pub(super) fn is_taken(&self, device: DeviceId) -> bool {
        let word = self.taken[device.0 as usize / 64];
        (word >> (device.0 % 64)) & 1 == 1
    }

    /// Returns the first device in the range that is not allocated exclusively.
    #[inline]
    pub(super) fn first_untaken(&self, Range { mut start, end }: Range<u32>) -> Option<u32> {
        while start < end {
            let untaken = !self.taken[start as usize / 64] >> (start % 64);
            if untaken != 0 {
                let first = start + untaken.trailing_zeros();
                return (first < end).then_some(first);
            }
            start = (start / 64 + 1) * 64;
        }
        None
    }

    pub(super) fn capacity_left(&self, device: &Device, index: usize) -> i128 {
        let slot = device.first_capacity + index;
        let consumed = if device.is_shared {
            self.consumed[slot]
        } else {
            self.consumed_of_unshared.get(&slot).copied().unwrap_or(0)
        };
        to_milli_i128(device.capacity[index].1.value) - consumed
    }

    pub(super) fn counter_left(&self, counter: u32) -> i128 {
        self.counters[counter as usize]
    }

    /// Returns whether an existing share has consumed the device's counters, so that another share does not.
    pub(super) fn has_consumed_counters(&self, device: &Device, id: DeviceId) -> bool {
        device.is_shared && self.holders[id.0 as usize].shares > 0
    }

    /// Returns what blocks a request from using a matching device, ignoring the pod's other requests.
    #[inline]
    pub(super) fn obstacle(
        &self,
        inventory: &Inventory,
        catalog: &Catalog,
        alternative: &Alternative,
        id: DeviceId,
    ) -> Option<Obstacle> {
        let device = inventory.get(id);
        if !alternative.admin_access && self.is_taken(id) {
            return Some(Obstacle::Taken);
        }

        let untolerated_taint = device
            .taints
            .iter()
            .position(|taint| !alternative.tolerates(taint));
        if let Some(taint_index) = untolerated_taint {
            return Some(Obstacle::Taint(taint_index));
        }

        if device.needs_counters_gate {
            return Some(Obstacle::CountersGateDisabled);
        }
        let must_consume_counters = !device.counters.is_empty()
            && !alternative.admin_access
            && !self.has_consumed_counters(device, id);
        if must_consume_counters {
            let is_short = |(counter, amount): &(u32, Quantity)| {
                self.counter_left(*counter) < to_milli_i128(*amount)
            };
            if let Some((counter, _)) = device.counters.iter().find(is_short) {
                return Some(Obstacle::Counter(counter));
            }
            if self.overdrawn[device.pool as usize] > 0 {
                return Some(Obstacle::Overdrawn);
            }
        }

        if !device.is_shared && alternative.capacity.is_empty() && self.is_free(id) {
            return None;
        }
        capacity_obstacle(catalog, alternative, device, |index| {
            self.capacity_left(device, index)
        })
    }
}

pub(super) fn to_milli_i128(amount: Quantity) -> i128 {
    amount.milli().into()
}

/// Returns the amount that a request consumes of each of a device's capacities, or `None` for an invalid amount.
pub(super) fn amounts(
    catalog: &Catalog,
    alternative: &Alternative,
    device: &Device,
) -> impl Iterator<Item = Option<Quantity>> {
    let is_fractional = catalog.features.fractional_capacity_range;
    device.capacity.iter().map(move |(name, device_capacity)| {
        let requested = alternative.capacity.get(name).copied();
        capacity::consumed(device_capacity, requested, is_fractional)
    })
}

/// Returns why a device lacks the capacity for a request, if it does. `remaining` returns the unallocated amount of the
/// capacity at an index.
pub(super) fn capacity_obstacle(
    catalog: &Catalog,
    alternative: &Alternative,
    device: &Device,
    remaining: impl Fn(usize) -> i128,
) -> Option<Obstacle> {
    if device.missing_capacity(alternative).is_some() {
        return Some(Obstacle::NoCapacity);
    }

    for (index, amount) in amounts(catalog, alternative, device).enumerate() {
        let Some(amount) = amount else {
            return Some(Obstacle::Policy(index));
        };
        if to_milli_i128(amount) > remaining(index) {
            return Some(Obstacle::Capacity(index));
        }
    }
    None
}
