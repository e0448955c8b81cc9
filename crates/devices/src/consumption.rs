//! The shared counters that a device consumes.

use std::collections::HashSet;
use std::sync::Arc;

use belay_objects::Quantity;

/// Counter offsets in ascending order, each with an amount.
type Amounts = Arc<[(u32, Quantity)]>;

/// The amount that a device consumes of each counter.
#[derive(Debug, Default)]
pub(super) struct Consumption {
    /// The inventory's index of the first counter.
    first: u32,
    /// The offsets are relative to `first`, so that the same partition of every GPU shares one list.
    pub(super) amounts: Amounts,
}

impl Consumption {
    pub(super) fn len(&self) -> usize {
        self.amounts.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.amounts.is_empty()
    }

    /// Returns each counter's index in the inventory, with the consumed amount.
    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, Quantity)> {
        let first = self.first;
        self.amounts
            .iter()
            .map(move |(offset, amount)| (first + offset, *amount))
    }
}

/// Builds the consumption of one device after another, and stores equal lists once.
#[derive(Default)]
pub(super) struct ConsumptionBuilder {
    current: Vec<(u32, Quantity)>,
    known: HashSet<Amounts>,
}

impl ConsumptionBuilder {
    /// Adds an amount to what the current device consumes of a counter.
    pub(super) fn add(&mut self, counter: u32, amount: Quantity) {
        self.current.push((counter, amount));
    }

    /// Returns the current device's consumption, and starts the next device.
    pub(super) fn finish(&mut self) -> Consumption {
        let Self { current, known } = self;
        current.sort_unstable();
        current.dedup_by(|later, kept| {
            let is_same_counter = later.0 == kept.0;
            if is_same_counter {
                kept.1 += later.1;
            }
            is_same_counter
        });
        let Some(&(first, _)) = current.first() else {
            return Consumption::default();
        };
        for (counter, _) in &mut *current {
            *counter -= first;
        }
        let amounts = known.get(current.as_slice()).cloned().unwrap_or_else(|| {
            let added = Amounts::from(current.as_slice());
            known.insert(Arc::clone(&added));
            added
        });
        current.clear();
        Consumption { first, amounts }
    }
}
