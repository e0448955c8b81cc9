//! Field managers, preconditions and timeouts for API calls.

pub mod error;
use std::time::Duration;

use belay_holds::view::ObjectRef;
use kube::api::{DeleteParams, PatchParams, PostParams, Preconditions};

use crate::call::ApplyError;

/// Belay's field manager. A policy can specify another for the writes to a workload or its autoscaler.
pub const FIELD_MANAGER: &str = "belay";

/// The timeout for a write. The API server allows 34s if webhooks are slow, but a decision that old is stale and
/// should be made again.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn patch_params_for(manager: &str) -> PatchParams {
    PatchParams {
        field_manager: Some(manager.to_owned()),
        ..PatchParams::default()
    }
}

/// Returns patch parameters with Belay's field manager.
pub fn belay_patch_params() -> PatchParams {
    patch_params_for(FIELD_MANAGER)
}

/// Returns the parameters for creating an object with Belay's field manager.
pub(super) fn belay_post_params() -> PostParams {
    PostParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PostParams::default()
    }
}

/// Returns delete parameters that require the object's UID and resourceVersion to be unchanged.
pub(super) fn delete_params_if_unchanged(object: &ObjectRef) -> DeleteParams {
    DeleteParams::default().preconditions(Preconditions {
        uid: Some(object.uid.clone()),
        resource_version: Some(object.resource_version.clone()),
    })
}

/// Returns delete parameters that require only the object's UID.
pub(super) fn delete_params_for_uid(uid: &str) -> DeleteParams {
    DeleteParams::default().preconditions(Preconditions {
        uid: Some(uid.to_owned()),
        resource_version: None,
    })
}

/// Awaits an API call with the write timeout.
pub async fn with_timeout<T>(
    object: String,
    call: impl Future<Output = kube::Result<T>>,
) -> Result<T, ApplyError> {
    with_custom_timeout(WRITE_TIMEOUT, object, call).await
}

/// Awaits an API call with the given timeout.
pub async fn with_custom_timeout<T>(
    limit: Duration,
    object: String,
    call: impl Future<Output = kube::Result<T>>,
) -> Result<T, ApplyError> {
    match tokio::time::timeout(limit, call).await {
        Ok(result) => result.map_err(|error| ApplyError::from_kube(error, object)),
        Err(_) => {
            let message = format!("timed out after {}s", limit.as_secs());
            Err(ApplyError::Unreachable { object, message })
        }
    }
}
