//! Counts what a run has covered, and collects its disagreements.

use std::collections::BTreeMap;
use std::fmt;

/// The counts that must be above zero after a run.
const REQUIRED: &[&str] = &[
    "blocked drains",
    "certain findings",
    "drains of spread pods",
    "interrupted Jobs",
    "degraded outages",
    "recovered outages",
    "zone outages",
    "concurrent drains",
    "back-to-back drains",
    "preemptions",
    "stuck pods",
    "drains with surge",
    "clusters fixed",
    // A workload outage is a period without a ready pod.
    "workload outages",
    "workload outages fixed",
];

#[derive(Default)]
pub(super) struct Totals {
    pub(super) drains: usize,
    pub(super) disagreements: Vec<String>,
    counts: BTreeMap<&'static str, usize>,
}

impl Totals {
    pub(super) fn count(&mut self, name: &'static str, amount: impl Into<usize>) {
        *self.counts.entry(name).or_default() += amount.into();
    }

    pub(super) fn add(&mut self, other: Self) {
        self.drains += other.drains;
        self.disagreements.extend(other.disagreements);
        for (name, amount) in other.counts {
            self.count(name, amount);
        }
    }

    pub(super) fn covers_every_rule(&self) -> bool {
        REQUIRED
            .iter()
            .all(|name| self.counts.get(name).is_some_and(|amount| *amount > 0))
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} drains, ", self.drains)?;
        for (name, amount) in &self.counts {
            write!(f, "{amount} {name}, ")?;
        }
        write!(f, "{} seeds with disagreements", self.disagreements.len())
    }
}
