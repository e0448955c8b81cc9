//! Prunes branches that cannot succeed, in three ways:
//!
//! - A device is skipped if an equivalent device already failed in the same position.
//! - A request is not retried after equivalent devices were picked in a different order.
//! - An upper bound on the devices that still fit is compared with the number still needed.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::picks::Fit;
use super::{Availability, Choice, Position, Search};
use crate::devices::DeviceId;
use crate::devices::usage::{amounts, to_milli_i128};

pub(super) struct Pruning {
    /// An ID shared by devices that no request of the pod can distinguish.
    equivalence_classes: BTreeMap<DeviceId, u32>,
    failed: HashSet<SearchState>,
}

/// A request and the relevant state of the earlier picks: each device's equivalence class and the choices that use it.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct SearchState(usize, Vec<(u32, Vec<usize>)>);

/// The steps charged per pick in a [`SearchState`]. A pick uses about 64 bytes, so a search stores at most 32 MB.
const STEPS_OF_REMEMBERED_PICK: usize = 4;

/// A placeholder for any request of an earlier claim that uses a device exclusively.
const EARLIER: usize = usize::MAX;

/// The same placeholder for admin access.
const EARLIER_ADMIN: usize = usize::MAX - 1;

impl Pruning {
    pub(super) fn new(search: &Search<'_>) -> Self {
        let question = search.query;
        // Each list encodes its own length, so two devices have equal traits only if they are equivalent.
        let mut traits: BTreeMap<DeviceId, Vec<i128>> = BTreeMap::new();
        for (number, choice) in search.choices.iter().enumerate() {
            for candidate in &search.candidates[choice.candidates.clone()] {
                let (id, device) = (candidate.device, question.inventory.get(candidate.device));
                let traits = traits.entry(id).or_insert_with(|| {
                    let shared = if device.is_shared { device.capacity.len() } else { 0 };
                    let mut traits =
                        vec![device.is_shared.into(), question.usage.has_consumed_counters(device, id).into()];
                    traits.extend([shared as i128, device.counters.len() as i128]);
                    traits.extend((0..shared).map(|place| question.usage.capacity_left(device, place)));
                    traits.extend(
                        device
                            .counters
                            .iter()
                            .flat_map(|(counter, amount)| [(*counter).into(), to_milli_i128(*amount)]),
                    );
                    traits
                });
                traits.extend([number as i128, (candidate.availability == Availability::Available).into()]);
                let attributes = search
                    .picks
                    .constraints(choice)
                    .map(|place| search.picks.attribute(&choice.constraints[place], id));
                traits.extend(attributes.map(|field| field.map_or(0, |field| i128::from(field.number))));
                if device.is_shared {
                    traits.extend(
                        amounts(question.catalog, choice.alternative, device)
                            .map(|amount| amount.map_or(-1, to_milli_i128)),
                    );
                }
            }
        }
        let mut numbers = HashMap::new();
        let likeness = traits.into_iter().map(|(device, traits)| {
            let next = numbers.len() as u32;
            (device, *numbers.entry(traits).or_insert(next))
        });
        Self { equivalence_classes: likeness.collect(), failed: HashSet::new() }
    }
}

impl<'a> Search<'a> {
    /// Returns a device's equivalence class, or `None` if the device is already picked and therefore unique.
    pub(super) fn equivalence_class(&self, device: DeviceId) -> Option<u32> {
        let likeness = self.pruning.as_ref()?.equivalence_classes.get(&device).copied();
        likeness.filter(|_| self.picks.of_device(device).next().is_none())
    }

    pub(super) fn state_key(&mut self, demand: usize) -> Option<SearchState> {
        let likeness = &self.pruning.as_ref()?.equivalence_classes;
        self.steps += STEPS_OF_REMEMBERED_PICK * self.picks.len();
        let mut holders: BTreeMap<DeviceId, Vec<usize>> = BTreeMap::new();
        for pick in &self.picks.all {
            let still_matters =
                pick.claim == self.demands[demand].claim || self.query.inventory.get(pick.device).is_shared;
            let earlier = if pick.alternative.admin_access { EARLIER_ADMIN } else { EARLIER };
            holders.entry(pick.device).or_default().push(if still_matters { pick.choice } else { earlier });
        }
        let mut devices: Vec<_> = holders
            .into_iter()
            .map(|(device, holders)| Some((*likeness.get(&device)?, holders)))
            .collect::<Option<_>>()?;
        devices.sort_unstable();
        Some(SearchState(demand, devices))
    }

    pub(super) fn has_failed(&self, situation: Option<&SearchState>) -> bool {
        self.pruning.as_ref().zip(situation).is_some_and(|(pruning, situation)| pruning.failed.contains(situation))
    }

    pub(super) fn note_failure(&mut self, situation: Option<SearchState>) {
        if let Some((pruning, situation)) = self.pruning.as_mut().zip(situation) {
            pruning.failed.insert(situation);
        }
    }

    /// Returns false only if the remaining requests cannot be satisfied, because one or all together lack devices.
    pub(super) fn is_promising(&mut self, at: Position) -> bool {
        if self.pruning.is_none() {
            return true;
        }
        // For requests without admin access: the number of devices needed, and which choice can use which device.
        let (mut needed, mut wanted) = (0, Vec::new());
        for demand in at.demand..self.demands.len() {
            let is_begun = demand == at.demand;
            let mut least: Option<usize> = None;
            for number in if is_begun { at.choice..at.choice + 1 } else { self.demands[demand].choices.clone() } {
                let choice = &self.choices[number];
                let (count, from) = if is_begun {
                    (choice.count - at.picked, at.from)
                } else {
                    (choice.count, choice.candidates.start)
                };
                self.steps += choice.candidates.end - from;
                let candidates = self.candidates[from..choice.candidates.end].iter();
                let fitting = candidates.filter(|one| {
                    one.availability == Availability::Available && self.picks.fit(choice, one.device) == Fit::Fits
                });
                let fitting: Vec<_> = fitting.map(|one| (one.device, number)).collect();
                if count == 0 || !self.may_satisfy(choice, count, &fitting) {
                    continue;
                }
                let taken = if choice.alternative.admin_access { 0 } else { count };
                least = Some(least.map_or(taken, |least| least.min(taken)));
                wanted.extend(fitting.into_iter().filter(|_| taken > 0));
            }
            let Some(least) = least else { return false };
            needed += least;
        }
        wanted.sort_unstable();
        self.max_picks(&wanted) >= needed
    }

    /// Returns whether `count` of these devices might be usable together.
    fn may_satisfy(&self, choice: &Choice<'a>, count: usize, fitting: &[(DeviceId, usize)]) -> bool {
        if count == 1 || fitting.len() < count {
            return fitting.len() >= count;
        }
        let keeps = |place: usize| {
            let constraint = &choice.constraints[place];
            let fields = fitting.iter().filter_map(|(device, _)| self.picks.attribute(constraint, *device));
            // Without its feature gate, a list is accepted on the first device and matches no other, like a unique value.
            let values = fields.map(|field| self.picks.members(field));
            let mut values: Vec<_> =
                values.flat_map(|all| all.iter().map(Some).chain(all.is_empty().then_some(None))).collect();
            values.sort_unstable();
            let mut alike = values.chunk_by(|one, other| one == other);
            if constraint.is_distinct { alike.count() >= count } else { alike.any(|devices| devices.len() >= count) }
        };
        self.picks.constraints(choice).all(keeps)
            && (choice.alternative.admin_access || self.max_picks(fitting) >= count)
    }

    /// Returns an upper bound on the picks that these devices allow. `wanted` has device-choice pairs, grouped by device.
    fn max_picks(&self, wanted: &[(DeviceId, usize)]) -> usize {
        let mut room = 0;
        // Count each partition only against its scarcest counter. Values: partition count and smallest consumption.
        let mut by_counter: BTreeMap<u32, (usize, i128)> = BTreeMap::new();
        for wanted in wanted.chunk_by(|one, other| one.0 == other.0) {
            let device = self.query.inventory.get(wanted[0].0);
            let counters = device.counters.iter().map(|(counter, amount)| (*counter, to_milli_i128(*amount)));
            let scarcest = counters
                .filter(|(_, amount)| *amount > 0)
                .min_by_key(|(counter, amount)| self.picks.counter_left(*counter) / amount);
            match scarcest {
                _ if device.is_shared => room += self.max_shares(wanted),
                Some((counter, amount)) => {
                    let (devices, least) = by_counter.entry(counter).or_insert((0, amount));
                    (*devices, *least) = (*devices + 1, amount.min(*least));
                }
                None => room += 1,
            }
        }
        let partitions = by_counter
            .into_iter()
            .map(|(counter, (devices, least))| times(self.picks.counter_left(counter), least).min(devices));
        room + partitions.sum::<usize>()
    }

    /// Returns an upper bound on how many of these choices can share their common device.
    fn max_shares(&self, wanted: &[(DeviceId, usize)]) -> usize {
        let (id, question) = (wanted[0].0, self.query);
        let device = question.inventory.get(id);
        let mut least = vec![i128::MAX; device.capacity.len()];
        for (_, choice) in wanted {
            for (least, amount) in
                least.iter_mut().zip(amounts(question.catalog, self.choices[*choice].alternative, device))
            {
                *least = amount.map_or(0, to_milli_i128).min(*least);
            }
        }
        let each =
            least.into_iter().enumerate().map(|(place, least)| times(self.picks.capacity_left(id, place), least));
        each.fold(wanted.len(), usize::min)
    }
}

/// Returns how many times `amount` fits into `left`.
fn times(left: i128, amount: i128) -> usize {
    left.max(0).checked_div(amount).and_then(|times| usize::try_from(times).ok()).unwrap_or(usize::MAX)
}
