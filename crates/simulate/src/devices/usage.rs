//! Which devices are taken, and what that leaves to a request.

use std::collections::BTreeMap;
use std::ops::Range;

use super::claim::Alternative;
use super::inventory::Device;
use super::{Allocation, Catalog, DeviceId, Inventory, capacity};
use crate::quantity::Quantity;

/// What is taken of one inventory.
///
/// Amounts are thousandths in 128 bits, in which no sum is cut off: giving back is exact whatever was taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    holders: Vec<Holders>,
    /// A bit for each device that somebody has whole: a full node is refused by one look.
    taken: Vec<u64>,
    /// What shares take of each capacity.
    consumed: Vec<i128>,
    /// What is left of each counter.
    counters: Vec<i128>,
    /// For each pool, how many of its counters are below zero. While one is, kube-scheduler gives out none of its partitions.
    overdrawn: Vec<i32>,
}

/// How many results of allocations name a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Holders {
    whole: i32,
    shares: i32,
}

/// Why a device that a request selects cannot be given to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    Taken,
    /// By its place among the device's taints.
    Taint(usize),
    /// It has no capacity of a name that is asked for.
    NoCapacity,
    /// By its place among the device's capacities: its policy gives out no such amount.
    Policy(usize),
    /// Likewise: too little is left.
    Capacity(usize),
    /// By its number: too little is left.
    Counter(u32),
    Overdrawn,
    Barred,
}

impl Usage {
    /// Nothing is taken.
    pub fn new(inventory: &Inventory) -> Self {
        Self {
            holders: vec![Holders::default(); inventory.devices.len()],
            taken: vec![0; inventory.devices.len().div_ceil(64)],
            consumed: vec![0; inventory.capacities],
            counters: inventory.counters.iter().map(|counter| wide(counter.value).max(0)).collect(),
            overdrawn: vec![0; inventory.pools.len()],
        }
    }

    /// A claim holds these devices from now on.
    pub fn take(&mut self, inventory: &Inventory, allocation: &Allocation) {
        self.change(inventory, allocation, 1);
    }

    /// It holds them no longer.
    pub fn release(&mut self, inventory: &Inventory, allocation: &Allocation) {
        self.change(inventory, allocation, -1);
    }

    /// No claim holds it or a share of it.
    pub fn is_free(&self, device: DeviceId) -> bool {
        self.holders[device.0 as usize] == Holders::default()
    }

    /// What is left of each capacity of a device that allows multiple allocations; empty for others.
    pub fn left(&self, inventory: &Inventory, id: DeviceId) -> BTreeMap<String, Quantity> {
        let device = inventory.get(id);
        let left = device.capacity.iter().enumerate().filter(|_| device.is_shared).map(|(place, (name, _))| {
            let left = if self.is_taken(id) { 0 } else { self.capacity_left(device, place) };
            (name.clone(), Quantity::from_milli(left.clamp(0, i64::MAX.into()) as i64))
        });
        left.collect()
    }

    fn change(&mut self, inventory: &Inventory, allocation: &Allocation, by: i32) {
        for hold in allocation.holds.iter().filter(|hold| !hold.admin_access) {
            let (device, place) = (inventory.get(hold.device), hold.device.0 as usize);
            let was_free = self.is_free(hold.device);
            match &hold.share {
                Some(share) => {
                    self.holders[place].shares += by;
                    for (consumed, amount) in self.consumed[device.first_capacity..].iter_mut().zip(share) {
                        *consumed += i128::from(by) * wide(*amount);
                    }
                }
                None => {
                    self.holders[place].whole += by;
                    let word = &mut self.taken[place / 64];
                    *word = *word & !(1 << (place % 64)) | u64::from(self.holders[place].whole > 0) << (place % 64);
                }
            }
            // A device takes its counters once, however many hold it.
            let more = i128::from(was_free) - i128::from(self.is_free(hold.device));
            for (counter, amount) in &device.counters {
                let left = &mut self.counters[*counter as usize];
                let was_overdrawn = *left < 0;
                *left -= more * wide(*amount);
                self.overdrawn[device.pool as usize] += i32::from(*left < 0) - i32::from(was_overdrawn);
            }
        }
    }

    pub(super) fn is_taken(&self, device: DeviceId) -> bool {
        self.taken[device.0 as usize / 64] >> (device.0 % 64) & 1 == 1
    }

    /// The first of these devices that nobody has whole.
    #[inline]
    pub(super) fn first_untaken(&self, Range { mut start, end }: Range<u32>) -> Option<u32> {
        while start < end {
            let untaken = !self.taken[start as usize / 64] >> (start % 64);
            if untaken != 0 {
                return Some(start + untaken.trailing_zeros()).filter(|first| *first < end);
            }
            start = (start / 64 + 1) * 64;
        }
        None
    }

    pub(super) fn capacity_left(&self, device: &Device, place: usize) -> i128 {
        wide(device.capacity[place].1.value) - self.consumed[device.first_capacity + place]
    }

    pub(super) fn counter_left(&self, counter: u32) -> i128 {
        self.counters[counter as usize]
    }

    /// A further share of it takes no counters.
    pub(super) fn has_consumed_counters(&self, device: &Device, id: DeviceId) -> bool {
        device.is_shared && self.holders[id.0 as usize].shares > 0
    }

    /// What keeps a request from a device that it selects, before any other request of its pod is looked at.
    #[inline]
    pub(super) fn obstacle(
        &self,
        inventory: &Inventory,
        catalog: &Catalog,
        asked: &Alternative,
        id: DeviceId,
    ) -> Option<Obstacle> {
        let device = inventory.get(id);
        if !asked.admin_access && self.is_taken(id) {
            return Some(Obstacle::Taken);
        }
        if let Some(taint) = device.taints.iter().position(|taint| !asked.tolerates(taint)) {
            return Some(Obstacle::Taint(taint));
        }
        if device.is_barred {
            return Some(Obstacle::Barred);
        }
        if !device.counters.is_empty() && !asked.admin_access && !self.has_consumed_counters(device, id) {
            let is_short = |(counter, amount): &&(u32, Quantity)| self.counter_left(*counter) < wide(*amount);
            if let Some((counter, _)) = device.counters.iter().find(is_short) {
                return Some(Obstacle::Counter(*counter));
            }
            if self.overdrawn[device.pool as usize] > 0 {
                return Some(Obstacle::Overdrawn);
            }
        }
        if !device.is_shared && asked.capacity.is_empty() && self.is_free(id) {
            return None;
        }
        lack(catalog, asked, device, |place| self.capacity_left(device, place))
    }
}

pub(super) fn wide(amount: Quantity) -> i128 {
    amount.milli().into()
}

/// What a request takes of each of a device's capacities.
pub(super) fn amounts(
    catalog: &Catalog,
    asked: &Alternative,
    device: &Device,
) -> impl Iterator<Item = Option<Quantity>> {
    let is_fractional = catalog.features.fractional_capacity_range;
    let capacities = device.capacity.iter();
    capacities.map(move |(name, has)| capacity::consumed(has, asked.capacity.get(name).copied(), is_fractional))
}

/// Why a device of which so much is left has not the capacity for a request.
pub(super) fn lack(
    catalog: &Catalog,
    asked: &Alternative,
    device: &Device,
    left: impl Fn(usize) -> i128,
) -> Option<Obstacle> {
    // By the name as it is written: here upstream takes no short name for one with the driver's domain.
    if !asked.capacity.keys().all(|name| device.capacity.iter().any(|(has, _)| has == name)) {
        return Some(Obstacle::NoCapacity);
    }
    amounts(catalog, asked, device).enumerate().find_map(|(place, amount)| match amount {
        Some(amount) => (wide(amount) > left(place)).then_some(Obstacle::Capacity(place)),
        None => Some(Obstacle::Policy(place)),
    })
}
