//! Copies of an autoscaler's surge that somebody keeps taking off the workload.
//!
//! An operator that sets a Deployment's labels at every turn would be answered with the same write at every turn. As with
//! the number and the template, the second time is its word: the surge goes on by the autoscaler's record alone.

use std::collections::HashMap;

use belay_decide::action::Action;
use belay_decide::view::surge::RaisedField;
use parking_lot::Mutex;

use belay_cluster::cache::index::WorkloadKey;

/// Once, and once more.
const MOST_WRITES: u8 = 2;

/// The last copy that was written on each workload, and how often.
#[derive(Default)]
pub(super) struct Copies(Mutex<HashMap<WorkloadKey, (Option<String>, u8)>>);

impl Copies {
    /// These actions write a copy that was taken away too often.
    pub(super) fn is_given_up(&self, key: &WorkloadKey, sequence: &[Action]) -> bool {
        let all = self.0.lock();
        all.get(key).is_some_and(|(label, writes)| *writes >= MOST_WRITES && label_of(sequence).as_ref() == Some(label))
    }

    /// These actions were performed.
    pub(super) fn succeeded(&self, key: &WorkloadKey, sequence: &[Action]) {
        let Some(label) = label_of(sequence) else { return };
        let mut all = self.0.lock();
        let before = all.get(key).filter(|(known, _)| *known == label).map_or(0, |(_, writes)| *writes);
        all.insert(key.clone(), (label, before.saturating_add(1)));
    }

    /// The workload is not being handed over any more.
    pub(super) fn forget(&self, key: &WorkloadKey) {
        self.0.lock().remove(key);
    }
}

/// The label that these actions write, or none where they take it away.
#[allow(clippy::option_option, reason = "writing no label is not writing that there is none")]
fn label_of(sequence: &[Action]) -> Option<Option<String>> {
    let [Action::CopySurge { record, .. }] = sequence else { return None };
    Some(record.as_ref().map(|record| RaisedField::Minimum.label(record)))
}

#[cfg(test)]
mod tests;
