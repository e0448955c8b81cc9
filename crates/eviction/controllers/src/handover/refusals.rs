//! Tracks restarts, surges and detachments that the API server rejects because of RBAC, an admission policy or another
//! webhook.
//!
//! Otherwise only the log would show the failure, while the holds report that the change is about to happen. The error
//! is kept while it persists, and appears in the holds' messages and in one Event. A new leader detects it again on its
//! first attempt.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use belay_holds::action::Action;
use belay_holds::view::ScalerKind;
use jiff::Timestamp;
use parking_lot::Mutex;

use belay_cache::index::WorkloadKey;
use belay_cache::project::truncate_message;
use belay_client::call::ApplyError;
use belay_writes::{describe_pod, scaler_display_name};

/// The error for each workload whose last change was rejected.
#[derive(Default)]
pub(super) struct Refusals(Mutex<HashMap<WorkloadKey, Rejection>>);

struct Rejection {
    message: String,
    /// Unset after the first rejection, because the second attempt also writes the error to the holds.
    retry_at: Option<Timestamp>,
}

impl Refusals {
    /// Returns the error if the workload's last change was rejected.
    pub(super) fn get(&self, key: &WorkloadKey) -> Option<String> {
        self.0
            .lock()
            .get(key)
            .map(|rejection| rejection.message.clone())
    }

    /// Returns when to retry, if these actions repeat a rejected change too soon. Otherwise every change to the
    /// workload or its pods would cause another attempt.
    pub(super) fn delayed_until(
        &self,
        key: &WorkloadKey,
        sequence: &[Action],
        now: Timestamp,
    ) -> Option<Timestamp> {
        let retry_at = self.0.lock().get(key)?.retry_at?;
        let is_too_soon = now < retry_at && starts_replacement(sequence);
        is_too_soon.then_some(retry_at)
    }

    /// Drops the workload's error.
    pub(super) fn forget(&self, key: &WorkloadKey) {
        self.0.lock().remove(key);
    }

    /// Clears the error if these successful actions change a replica count or a pod template, or detach a pod.
    pub(super) fn record_success(&self, key: &WorkloadKey, sequence: &[Action]) {
        if starts_replacement(sequence) {
            self.forget(key);
        }
    }

    /// If the error rejects an [`Action::Surge`], an [`Action::PatchTemplate`] or the detachment of a pod, records and
    /// returns its message. If the workload already has a rejection, only sets its retry time and returns `None`.
    pub(super) fn record_failure(
        &self,
        key: &WorkloadKey,
        sequence: &[Action],
        error: &ApplyError,
        retry_at: Timestamp,
    ) -> Option<String> {
        let rejected_object = rejected_object(error)?;
        let is_replacement_rejected = sequence
            .iter()
            .filter_map(changed_object)
            .any(|object| object == rejected_object);
        if !is_replacement_rejected {
            return None;
        }

        // Keep the first message. It may differ on each attempt, and each change would cause a write to the holds.
        match self.0.lock().entry(key.clone()) {
            Entry::Occupied(mut entry) => {
                entry.get_mut().retry_at = Some(retry_at);
                None
            }
            Entry::Vacant(entry) => {
                let message = truncate_message(&error.to_string());
                entry.insert(Rejection {
                    message: message.clone(),
                    retry_at: None,
                });
                Some(message)
            }
        }
    }
}

/// Returns the object whose write the API server has rejected, as opposed to a conflict or an outage.
pub(super) fn rejected_object(error: &ApplyError) -> Option<&str> {
    match error {
        ApplyError::Forbidden { object, .. } | ApplyError::Refused { object, .. } => Some(object),
        // A webhook that fails closed, or that denies with a status code that maps to `Unreachable`.
        ApplyError::Unreachable { object, message } if message.contains("webhook") => Some(object),
        _ => None,
    }
}

fn starts_replacement(sequence: &[Action]) -> bool {
    sequence
        .iter()
        .any(|action| changed_object(action).is_some())
}

/// Returns the object whose replica count, pod template or owner the action changes, named as in [`ApplyError`].
fn changed_object(action: &Action) -> Option<String> {
    match action {
        Action::Surge {
            scaler_kind,
            object,
            ..
        } => Some(scaler_display_name(*scaler_kind, object)),
        Action::PatchTemplate { deployment, .. } => {
            Some(scaler_display_name(ScalerKind::Deployment, deployment))
        }
        Action::MarkPod {
            pod,
            detach: Some(_),
            ..
        } => Some(describe_pod(pod)),
        _ => None,
    }
}
