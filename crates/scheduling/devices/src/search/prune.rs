//! Prunes branches that cannot succeed, in three ways:
//!
//! - A device is skipped if an equivalent device already failed in the same position.
//! - A request is not retried after equivalent devices were picked in a different order.
//! - An upper bound on the devices that still fit is compared with the number still needed.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::picks::Fit;
use super::{Availability, Candidate, Choice, Position, Search};
use crate::DeviceId;
use crate::claim::Constraint;
use crate::usage::{amounts, to_milli_i128};

pub(super) struct Pruning {
    /// An ID shared by devices that no request of the pod can distinguish.
    equivalence_classes: BTreeMap<DeviceId, u32>,
    failed: HashSet<SearchState>,
}

/// A request and the relevant state of the earlier picks.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct SearchState {
    demand: usize,
    /// Each picked device's equivalence class and the choices that use it, sorted.
    devices: Vec<(u32, Vec<usize>)>,
}

/// The steps charged per pick in a [`SearchState`]. A pick uses about 64 bytes, so a search stores at most 32 MB.
const STEPS_OF_REMEMBERED_PICK: usize = 4;

/// A placeholder for any request of an earlier claim that uses a device exclusively.
const EARLIER: usize = usize::MAX;

/// The same placeholder for admin access.
const EARLIER_ADMIN: usize = usize::MAX - 1;

impl Pruning {
    pub(super) fn new(search: &Search<'_>) -> Self {
        // The length of each part follows from the values before it, so only equivalent devices have equal traits.
        let mut traits: BTreeMap<DeviceId, Vec<i128>> = BTreeMap::new();
        for (choice_index, choice) in search.choices.iter().enumerate() {
            for candidate in &search.candidates[choice.candidates.clone()] {
                let device_traits = traits
                    .entry(candidate.device)
                    .or_insert_with(|| search.device_traits(candidate.device));
                search.append_choice_traits(choice_index, *candidate, device_traits);
            }
        }

        let mut class_ids = HashMap::new();
        let mut equivalence_classes = BTreeMap::new();
        for (device, device_traits) in traits {
            let next_id = class_ids.len() as u32;
            let class = *class_ids.entry(device_traits).or_insert(next_id);
            equivalence_classes.insert(device, class);
        }

        Self {
            equivalence_classes,
            failed: HashSet::new(),
        }
    }
}

impl<'a> Search<'a> {
    /// Encodes the properties of a device that are the same for every request: its remaining capacity and its counters.
    fn device_traits(&self, id: DeviceId) -> Vec<i128> {
        let usage = self.query.usage;
        let device = self.query.inventory.get(id);
        let shared_capacities = if device.is_shared {
            device.capacity.len()
        } else {
            0
        };

        let mut traits = vec![
            device.is_shared.into(),
            usage.has_consumed_counters(device, id).into(),
            shared_capacities as i128,
            device.counters.len() as i128,
        ];
        traits.extend((0..shared_capacities).map(|index| usage.capacity_left(device, index)));
        for (counter, amount) in device.counters.iter() {
            traits.extend([counter.into(), to_milli_i128(amount)]);
        }
        traits
    }

    /// Encodes what matters about a candidate to one choice: its availability, its constrained attributes, and the
    /// share that the choice would consume.
    fn append_choice_traits(
        &self,
        choice_index: usize,
        candidate: Candidate,
        traits: &mut Vec<i128>,
    ) {
        let choice = &self.choices[choice_index];
        let is_available = candidate.availability == Availability::Available;
        traits.extend([choice_index as i128, is_available.into()]);

        for constraint_index in self.picks.constraints(choice) {
            let constraint = &choice.constraints[constraint_index];
            let field = self.picks.attribute(constraint, candidate.device);
            traits.push(field.map_or(0, |field| i128::from(field.number)));
        }

        let device = self.query.inventory.get(candidate.device);
        if device.is_shared {
            let share = amounts(self.query.catalog, choice.alternative, device);
            traits.extend(share.map(|amount| amount.map_or(-1, to_milli_i128)));
        }
    }

    /// Returns a device's equivalence class. Returns `None` if the search does not prune, or if the device is already
    /// picked and therefore unique.
    pub(super) fn equivalence_class(&self, device: DeviceId) -> Option<u32> {
        let pruning = self.pruning.as_ref()?;
        if self.picks.of_device(device).next().is_some() {
            return None;
        }
        pruning.equivalence_classes.get(&device).copied()
    }

    /// Returns the key under which a failure of this request is remembered, or `None` if the search does not prune.
    pub(super) fn state_key(&mut self, demand: usize) -> Option<SearchState> {
        let classes = &self.pruning.as_ref()?.equivalence_classes;
        self.steps += STEPS_OF_REMEMBERED_PICK * self.picks.len();

        let mut holders: BTreeMap<DeviceId, Vec<usize>> = BTreeMap::new();
        for pick in &self.picks.all {
            let still_matters = pick.claim == self.demands[demand].claim
                || self.query.inventory.get(pick.device).is_shared;
            let holder = if still_matters {
                pick.choice
            } else if pick.alternative.admin_access {
                EARLIER_ADMIN
            } else {
                EARLIER
            };
            holders.entry(pick.device).or_default().push(holder);
        }

        let mut devices = Vec::new();
        for (device, choices) in holders {
            let class = *classes.get(&device)?;
            devices.push((class, choices));
        }
        devices.sort_unstable();
        Some(SearchState { demand, devices })
    }

    pub(super) fn has_failed(&self, state: Option<&SearchState>) -> bool {
        match (&self.pruning, state) {
            (Some(pruning), Some(state)) => pruning.failed.contains(state),
            _ => false,
        }
    }

    pub(super) fn note_failure(&mut self, state: Option<SearchState>) {
        if let Some(pruning) = &mut self.pruning
            && let Some(state) = state
        {
            pruning.failed.insert(state);
        }
    }

    /// Returns false only if the remaining requests cannot be satisfied, because one or all together lack devices.
    pub(super) fn is_promising(&mut self, position: Position) -> bool {
        if self.pruning.is_none() {
            return true;
        }

        // For requests without admin access: the number of devices needed, and which choice can use which device.
        let mut needed = 0;
        let mut wanted = Vec::new();
        for demand in position.demand..self.demands.len() {
            let Some(demand_needs) = self.min_devices_needed(position, demand, &mut wanted) else {
                return false;
            };
            needed += demand_needs;
        }

        wanted.sort_unstable();
        self.max_picks(&wanted) >= needed
    }

    /// Returns a lower bound on the devices that a request still needs, or `None` if it certainly fails. For the
    /// request at `position`, only the current choice is considered. Appends the usable device-choice pairs to
    /// `wanted`. A choice with admin access can reuse another claim's devices, so it adds no pairs and counts as zero.
    fn min_devices_needed(
        &mut self,
        position: Position,
        demand: usize,
        wanted: &mut Vec<(DeviceId, usize)>,
    ) -> Option<usize> {
        let is_current = demand == position.demand;
        let choices = if is_current {
            position.choice..position.choice + 1
        } else {
            self.demands[demand].choices.clone()
        };

        let mut min_needed: Option<usize> = None;
        for choice_index in choices {
            let choice = &self.choices[choice_index];
            let (count, from) = if is_current {
                (choice.count - position.picked, position.from)
            } else {
                (choice.count, choice.candidates.start)
            };
            self.steps += choice.candidates.end - from;

            let fitting: Vec<_> = self.candidates[from..choice.candidates.end]
                .iter()
                .filter(|candidate| {
                    candidate.availability == Availability::Available
                        && self.picks.fit(choice, candidate.device) == Fit::Fits
                })
                .map(|candidate| (candidate.device, choice_index))
                .collect();
            if count == 0 || !self.may_satisfy(choice, count, &fitting) {
                continue;
            }

            if choice.alternative.admin_access {
                min_needed = Some(0);
            } else {
                min_needed = Some(min_needed.map_or(count, |least| least.min(count)));
                wanted.extend(fitting);
            }
        }
        min_needed
    }

    /// Returns whether `count` of these devices might be usable together.
    fn may_satisfy(
        &self,
        choice: &Choice<'a>,
        count: usize,
        fitting: &[(DeviceId, usize)],
    ) -> bool {
        if fitting.len() < count {
            return false;
        }
        if count == 1 {
            return true;
        }

        let may_meet_constraints = self
            .picks
            .constraints(choice)
            .all(|index| self.may_meet_constraint(&choice.constraints[index], count, fitting));
        may_meet_constraints
            && (choice.alternative.admin_access || self.max_picks(fitting) >= count)
    }

    /// Returns whether these devices have `count` distinct values, or `count` equal ones, as the constraint requires.
    fn may_meet_constraint(
        &self,
        constraint: &Constraint,
        count: usize,
        fitting: &[(DeviceId, usize)],
    ) -> bool {
        let mut values = Vec::new();
        for (device, _) in fitting {
            let Some(field) = self.picks.attribute(constraint, *device) else {
                continue;
            };
            match self.picks.members(field) {
                // Without `DRAListTypeAttributes`, a list is accepted only on the first device, so all lists together
                // count as one value.
                [] => values.push(None),
                members => values.extend(members.iter().map(Some)),
            }
        }

        values.sort_unstable();
        let mut groups = values.chunk_by(|one, other| one == other);
        if constraint.is_distinct {
            groups.count() >= count
        } else {
            groups.any(|devices| devices.len() >= count)
        }
    }

    /// Returns an upper bound on the picks that these devices allow. `wanted` has device-choice pairs, grouped by device.
    fn max_picks(&self, wanted: &[(DeviceId, usize)]) -> usize {
        let mut pick_count = 0;
        // Count each partition only against its scarcest counter. Values: partition count and smallest consumption.
        let mut by_counter: BTreeMap<u32, (usize, i128)> = BTreeMap::new();
        for same_device in wanted.chunk_by(|(one, _), (other, _)| one == other) {
            let (id, _) = same_device[0];
            if self.query.inventory.get(id).is_shared {
                pick_count += self.max_shares(same_device);
            } else if let Some((counter, amount)) = self.scarcest_counter(id) {
                let (partitions, min_amount) = by_counter.entry(counter).or_insert((0, amount));
                *partitions += 1;
                *min_amount = amount.min(*min_amount);
            } else {
                pick_count += 1;
            }
        }

        for (counter, (partitions, min_amount)) in by_counter {
            pick_count += times(self.picks.counter_left(counter), min_amount).min(partitions);
        }
        pick_count
    }

    /// Returns the counter that allows the fewest devices like this one, with the amount that the device consumes.
    fn scarcest_counter(&self, id: DeviceId) -> Option<(u32, i128)> {
        let device = self.query.inventory.get(id);
        device
            .counters
            .iter()
            .map(|(counter, amount)| (counter, to_milli_i128(amount)))
            .filter(|(_, amount)| *amount > 0)
            .min_by_key(|(counter, amount)| self.picks.counter_left(*counter) / amount)
    }

    /// Returns an upper bound on how many of these choices can share their common device.
    fn max_shares(&self, wanted: &[(DeviceId, usize)]) -> usize {
        let (id, _) = wanted[0];
        let device = self.query.inventory.get(id);

        let mut min_amounts = vec![i128::MAX; device.capacity.len()];
        for (_, choice) in wanted {
            let alternative = self.choices[*choice].alternative;
            let share = amounts(self.query.catalog, alternative, device);
            for (min_amount, amount) in min_amounts.iter_mut().zip(share) {
                *min_amount = amount.map_or(0, to_milli_i128).min(*min_amount);
            }
        }

        min_amounts
            .into_iter()
            .enumerate()
            .map(|(index, min_amount)| times(self.picks.capacity_left(id, index), min_amount))
            .fold(wanted.len(), usize::min)
    }
}

/// Returns how many times `amount` fits into `left`, or `usize::MAX` if `amount` is zero.
fn times(left: i128, amount: i128) -> usize {
    left.max(0)
        .checked_div(amount)
        .and_then(|times| usize::try_from(times).ok())
        .unwrap_or(usize::MAX)
}
