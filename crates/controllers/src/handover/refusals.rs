//! Restarts and surges that the API server refuses: a right is missing, or a policy or another webhook is against them.
//!
//! Nobody but the log would know, while the holds say that one is about to be made. So the reason is remembered for
//! as long as it lasts, and goes into their messages and into one Event. A new leader finds out by its first try.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use belay_decide::action::Action;
use belay_decide::view::ScalerKind;
use parking_lot::Mutex;

use belay_cluster::apply::{ApplyError, governor_name};
use belay_cluster::cache::index::WorkloadKey;
use belay_cluster::project::quote;

/// Why changes were refused, by the workload they were for.
#[derive(Default)]
pub(super) struct Refusals(Mutex<HashMap<WorkloadKey, String>>);

impl Refusals {
    /// Why the last change was refused; absent where it was not.
    pub(super) fn of(&self, key: &WorkloadKey) -> Option<String> {
        self.0.lock().get(key).cloned()
    }

    /// There is nothing to change any more.
    pub(super) fn forget(&self, key: &WorkloadKey) {
        self.0.lock().remove(key);
    }

    /// These actions were performed.
    pub(super) fn succeeded(&self, key: &WorkloadKey, sequence: &[Action]) {
        if sequence.iter().any(|action| changed_by(action).is_some()) {
            self.forget(key);
        }
    }

    /// One of these actions failed. Says why, where it was such a change, and its refusal is news.
    pub(super) fn failed(&self, key: &WorkloadKey, sequence: &[Action], error: &ApplyError) -> Option<String> {
        let refused = match error {
            ApplyError::Forbidden { object, .. } | ApplyError::Refused { object, .. } => object,
            // A webhook that fails closed, or denies with such a code.
            ApplyError::Unreachable { object, message } if message.contains("webhook") => object,
            _ => return None,
        };
        sequence.iter().filter_map(changed_by).find(|object| object == refused)?;
        // The first words stay: others may differ with each try, and each difference would be a write and another try.
        let mut all = self.0.lock();
        let Entry::Vacant(entry) = all.entry(key.clone()) else { return None };
        Some(entry.insert(quote(&error.to_string())).clone())
    }
}

/// Whose number or template an action changes, as errors name it.
fn changed_by(action: &Action) -> Option<String> {
    match action {
        Action::Surge { scaler_kind, object, .. } => Some(governor_name(*scaler_kind, object)),
        Action::PatchTemplate { deployment, .. } => Some(governor_name(ScalerKind::Deployment, deployment)),
        _ => None,
    }
}
