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
        self.sort_and_merge();
        let Some(&(first, _)) = self.current.first() else {
            return Consumption::default();
        };

        for (counter, _) in &mut self.current {
            *counter -= first;
        }
        let amounts = self.intern_current();

        self.current.clear();
        Consumption { first, amounts }
    }

    /// Sorts the current device's amounts by counter, and sums those of the same counter.
    fn sort_and_merge(&mut self) {
        self.current.sort_unstable();
        self.current
            .dedup_by(|(counter, amount), (kept_counter, total)| {
                let is_same_counter = counter == kept_counter;
                if is_same_counter {
                    *total += *amount;
                }
                is_same_counter
            });
    }

    fn intern_current(&mut self) -> Amounts {
        if let Some(known) = self.known.get(self.current.as_slice()) {
            return Arc::clone(known);
        }

        let amounts = Amounts::from(self.current.as_slice());
        self.known.insert(Arc::clone(&amounts));
        amounts
    }
}
