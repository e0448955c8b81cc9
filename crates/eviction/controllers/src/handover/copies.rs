//! Limits how often an autoscaler's surge record is copied to a workload if another controller keeps removing the copy.
//!
//! An operator that resets a Deployment's labels on every reconcile would otherwise cause an endless write loop. As with
//! the replica count and the pod template, Belay yields after the second removal. The surge then continues with only the
//! record on the autoscaler.

use std::collections::HashMap;

use belay_holds::action::Action;
use belay_holds::view::surge::RaisedField;
use parking_lot::Mutex;

use belay_cache::index::WorkloadKey;

/// The first write and one retry.
const MAX_WRITES: u8 = 2;

/// The last copy written to each workload.
#[derive(Default)]
pub(super) struct SurgeCopies(Mutex<HashMap<WorkloadKey, WrittenCopy>>);

struct WrittenCopy {
    /// The label's value, or `None` if the write removed the label.
    label: Option<String>,
    writes: u8,
}

impl SurgeCopies {
    /// Returns whether these actions write or remove the copy in the same way as the last [`MAX_WRITES`] writes.
    pub(super) fn exceeds_write_limit(&self, key: &WorkloadKey, sequence: &[Action]) -> bool {
        let copies = self.0.lock();
        copies.get(key).is_some_and(|copy| {
            copy.writes >= MAX_WRITES && label_of(sequence).as_ref() == Some(&copy.label)
        })
    }

    /// Counts the write, if these successful actions write or remove the copy.
    pub(super) fn record_success(&self, key: &WorkloadKey, sequence: &[Action]) {
        let Some(label) = label_of(sequence) else {
            return;
        };

        let mut copies = self.0.lock();
        let writes = match copies.get(key) {
            Some(previous) if previous.label == label => previous.writes.saturating_add(1),
            _ => 1,
        };
        copies.insert(key.clone(), WrittenCopy { label, writes });
    }

    /// Drops the state of a workload whose handover has ended.
    pub(super) fn forget(&self, key: &WorkloadKey) {
        self.0.lock().remove(key);
    }
}

/// Returns the label that these actions write, `Some(None)` if they remove it, or `None` if they do not affect it.
#[allow(
    clippy::option_option,
    reason = "not writing the label differs from removing it"
)]
fn label_of(sequence: &[Action]) -> Option<Option<String>> {
    let [Action::CopySurge { record, .. }] = sequence else {
        return None;
    };
    let label = record
        .as_ref()
        .map(|record| RaisedField::Minimum.label(record));
    Some(label)
}

#[cfg(test)]
mod tests;
