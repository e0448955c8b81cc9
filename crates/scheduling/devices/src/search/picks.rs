//! Tracks the devices that a search has picked, and checks whether another device is compatible with them.

use std::collections::BTreeMap;
use std::sync::Arc;

use belay_objects::Quantity;

use super::{Choice, WaivedConstraints};
use crate::allocation::AllocationEntry;
use crate::cel::Table;
use crate::cel::kinds::{Field, Member};
use crate::claim::{Alternative, Constraint};
use crate::query::AllocationQuery;
use crate::usage::{amounts, capacity_obstacle, to_milli_i128};
use crate::{Allocation, DeviceId};

/// Whether a device is compatible with the earlier picks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fit {
    Fits,
    /// Another request of the pod uses the device.
    InUse,
    /// The remaining capacity or a shared counter is insufficient.
    TooLittleLeft,
    BreaksConstraint,
}

/// A device that the search has selected for a request.
pub(super) struct Pick<'a> {
    pub(super) device: DeviceId,
    pub(super) claim: usize,
    /// An index into the search's choices.
    pub(super) choice: usize,
    pub(super) alternative: &'a Alternative,
    /// The amount consumed of each capacity of a shared device.
    share: Option<Box<[Quantity]>>,
    /// Whether this pick consumed the device's counters.
    has_consumed_counters: bool,
    /// The device's attribute for each of the request's constraints.
    attributes: Vec<(usize, &'a Field)>,
}

pub(super) struct Picks<'a> {
    query: AllocationQuery<'a>,
    pub(super) all: Vec<Pick<'a>>,
    /// The amount that the picks consume of each counter.
    counters: BTreeMap<u32, i128>,
    /// The number of picks per device index modulo [`REMAINDERS`]. It quickly rules out most devices that are not picked.
    by_remainder: [u16; REMAINDERS],
    waived: Option<WaivedConstraints>,
}

/// The maximum number of devices per slice. A slice's devices have consecutive indexes, so they do not collide.
const REMAINDERS: usize = 128;

impl<'a> Picks<'a> {
    pub(super) fn new(query: AllocationQuery<'a>, waived: Option<WaivedConstraints>) -> Self {
        Self {
            query,
            all: Vec::new(),
            counters: BTreeMap::new(),
            by_remainder: [0; REMAINDERS],
            waived,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns the picks of the claim that is being allocated. Returns none for a later claim.
    pub(super) fn of_claim(&self, claim: usize) -> impl Iterator<Item = &Pick<'a>> + Clone {
        self.all
            .iter()
            .rev()
            .take_while(move |pick| pick.claim == claim)
    }

    pub(super) fn of_device(&self, device: DeviceId) -> impl Iterator<Item = &Pick<'a>> {
        let may_be_picked = self.by_remainder[device.0 as usize % REMAINDERS] != 0;
        let picks = if may_be_picked { &*self.all } else { &[] };
        picks.iter().filter(move |pick| pick.device == device)
    }

    /// Checks a device against the earlier picks. The caller checks whether the request could use it in isolation.
    pub(super) fn fit(&self, choice: &Choice<'a>, id: DeviceId) -> Fit {
        let alternative = choice.alternative;
        let device = self.query.inventory.get(id);

        // Only admin access can reuse an unshared device, and only from another claim. An earlier pick blocks other
        // requests even if that pick has admin access.
        let excludes_request =
            |pick: &Pick<'a>| !alternative.admin_access || pick.claim == choice.claim;
        if !device.is_shared && self.of_device(id).any(excludes_request) {
            return Fit::InUse;
        }

        let is_short =
            |(counter, amount): (u32, Quantity)| to_milli_i128(amount) > self.counter_left(counter);
        if self.must_consume_counters(alternative, id) && device.counters.iter().any(is_short) {
            return Fit::TooLittleLeft;
        }

        let satisfies_constraints = self
            .constraints(choice)
            .all(|constraint_index| self.satisfies_constraint(choice, constraint_index, id));
        if !satisfies_constraints {
            return Fit::BreaksConstraint;
        }

        let is_shared_already = device.is_shared && self.of_device(id).next().is_some();
        let capacity_left = |capacity_index| self.capacity_left(id, capacity_index);
        if is_shared_already
            && capacity_obstacle(self.query.catalog, alternative, device, capacity_left).is_some()
        {
            return Fit::TooLittleLeft;
        }

        Fit::Fits
    }

    pub(super) fn capacity_left(&self, id: DeviceId, capacity_index: usize) -> i128 {
        let picked: i128 = self
            .of_device(id)
            .filter_map(|pick| pick.share.as_ref())
            .map(|share| to_milli_i128(share[capacity_index]))
            .sum();
        let device = self.query.inventory.get(id);
        self.query.usage.capacity_left(device, capacity_index) - picked
    }

    pub(super) fn counter_left(&self, counter: u32) -> i128 {
        self.query.usage.counter_left(counter) - self.counters.get(&counter).unwrap_or(&0)
    }

    /// Returns whether picking the device consumes counters. Admin access and any share after the first do not.
    fn must_consume_counters(&self, alternative: &Alternative, id: DeviceId) -> bool {
        let device = self.query.inventory.get(id);
        !device.counters.is_empty()
            && !alternative.admin_access
            && !self.query.usage.has_consumed_counters(device, id)
            && !self.of_device(id).any(|pick| pick.has_consumed_counters)
    }

    /// Returns the indexes of the constraints that apply to a choice and are not waived.
    pub(super) fn constraints(&self, choice: &Choice<'a>) -> impl Iterator<Item = usize> {
        let waived = self
            .waived
            .as_ref()
            .filter(|waived| waived.claim == choice.claim);
        choice
            .alternative
            .constraints
            .iter()
            .copied()
            .filter(move |index| waived.is_none_or(|waived| !waived.indexes.contains(index)))
    }

    /// Returns the device's attribute that a constraint compares.
    pub(super) fn attribute(&self, constraint: &Constraint, id: DeviceId) -> Option<&'a Field> {
        let device = self.query.inventory.get(id);
        let kind = &self.query.catalog.selectors.kinds.all[device.kind as usize];
        kind.field(Table::Attributes, &constraint.domain, &constraint.id)
    }

    /// Returns the values that a constraint compares. Lists have none if `DRAListTypeAttributes` is disabled.
    pub(super) fn members(&self, field: &'a Field) -> &'a [Member] {
        if field.is_list && !self.query.catalog.features.list_type_attributes {
            &[]
        } else {
            &field.members
        }
    }

    /// Returns whether a constraint still holds with this device: all devices share a value, or no two devices do.
    fn satisfies_constraint(
        &self,
        choice: &Choice<'a>,
        constraint_index: usize,
        id: DeviceId,
    ) -> bool {
        let constraint = &choice.constraints[constraint_index];
        let Some(field) = self.attribute(constraint, id) else {
            return false;
        };
        let values = self.members(field);

        let others = self
            .of_claim(choice.claim)
            .flat_map(|pick| &pick.attributes)
            .filter(|(index, _)| *index == constraint_index)
            .map(|(_, field)| self.members(field));
        let is_first_device = others.clone().next().is_none();
        if is_first_device {
            return true;
        }

        if constraint.is_distinct {
            !values.is_empty() && !others.flatten().any(|value| values.contains(value))
        } else {
            values
                .iter()
                .any(|value| others.clone().all(|other| other.contains(value)))
        }
    }

    pub(super) fn push(&mut self, choice: &Choice<'a>, choice_index: usize, id: DeviceId) {
        let alternative = choice.alternative;
        let device = self.query.inventory.get(id);
        let share = device.is_shared.then(|| {
            amounts(self.query.catalog, alternative, device)
                .map(Option::unwrap_or_default)
                .collect()
        });
        let attributes = self
            .constraints(choice)
            .filter_map(|index| {
                let field = self.attribute(&choice.constraints[index], id)?;
                Some((index, field))
            })
            .collect();

        let has_consumed_counters = self.must_consume_counters(alternative, id);
        if has_consumed_counters {
            self.adjust_counters(id, 1);
        }

        self.by_remainder[id.0 as usize % REMAINDERS] += 1;
        self.all.push(Pick {
            device: id,
            claim: choice.claim,
            choice: choice_index,
            alternative,
            share,
            has_consumed_counters,
            attributes,
        });
    }

    pub(super) fn pop(&mut self) {
        let Some(pick) = self.all.pop() else { return };
        self.by_remainder[pick.device.0 as usize % REMAINDERS] -= 1;
        if pick.has_consumed_counters {
            self.adjust_counters(pick.device, -1);
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.query, self.waived.take());
    }

    fn adjust_counters(&mut self, id: DeviceId, sign: i128) {
        for (counter, amount) in self.query.inventory.get(id).counters.iter() {
            *self.counters.entry(counter).or_default() += sign * to_milli_i128(amount);
        }
    }

    /// Returns one allocation per claim.
    pub(super) fn allocations(self) -> Vec<Allocation> {
        let empty = Allocation {
            entries: Vec::new(),
            node: Some(self.query.node),
        };
        let mut allocations = vec![empty; self.query.claims.len()];

        for pick in self.all {
            allocations[pick.claim].entries.push(AllocationEntry {
                request: Arc::clone(&pick.alternative.name),
                device: pick.device,
                admin_access: pick.alternative.admin_access,
                share: pick.share,
            });
        }
        allocations
    }
}
