//! Handles a missing permission in the live reads that decide whether a handover's hold continues.

use belay_client::call::ApplyError;

/// Treats a missing permission as no evidence. A retry would not help, and would keep the hold until its timeout.
pub(super) fn unless_forbidden<T: Default>(result: Result<T, ApplyError>) -> Result<T, ApplyError> {
    match result {
        Err(error @ ApplyError::Forbidden { .. }) => {
            // Log filters that select the handover module must also select this warning.
            tracing::warn!(
                target: "belay_cache::live::handover",
                %error,
                "cannot check whether a hold has a reason to continue, so it can end too early"
            );
            Ok(T::default())
        }
        result => result,
    }
}
