//! One call of the API server: in whose name, on which version of its object, and for how long at most.

use std::time::Duration;

use belay_decide::view::ObjectRef;
use kube::api::{DeleteParams, PatchParams, Preconditions};

use super::ApplyError;

/// Field manager of everything that Belay writes, where a policy names no other.
pub const FIELD_MANAGER: &str = "belay";

/// A write that takes longer than this has failed for our purposes: the API server allows a request 34 s with
/// slow webhooks, but a decision that old is better made anew.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// How a patch is written under this field manager.
pub(super) fn patch_params_for(manager: &str) -> PatchParams {
    PatchParams { field_manager: Some(manager.to_owned()), ..PatchParams::default() }
}

/// How a patch is written under Belay's own name.
pub fn belay_patch_params() -> PatchParams {
    patch_params_for(FIELD_MANAGER)
}

/// How an object is deleted only where it is as it was.
pub(super) fn delete_params_if_unchanged(object: &ObjectRef) -> DeleteParams {
    let (uid, resource_version) = (Some(object.uid.clone()), Some(object.resource_version.clone()));
    DeleteParams { preconditions: Some(Preconditions { uid, resource_version }), ..DeleteParams::default() }
}

/// Awaits a call, for as long as a write may take.
pub async fn with_timeout<T>(object: String, call: impl Future<Output = kube::Result<T>>) -> Result<T, ApplyError> {
    within(WRITE_TIMEOUT, object, call).await
}

/// Awaits a call, for this long.
pub async fn within<T>(
    limit: Duration,
    object: String,
    call: impl Future<Output = kube::Result<T>>,
) -> Result<T, ApplyError> {
    match tokio::time::timeout(limit, call).await {
        Ok(result) => result.map_err(|error| ApplyError::of(error, object)),
        Err(_) => {
            let message = format!("no answer within {} s", limit.as_secs());
            Err(ApplyError::Unreachable { object, message })
        }
    }
}
