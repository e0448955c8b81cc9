//! Field managers, preconditions and timeouts for API calls.

mod error;
use std::time::Duration;

use belay_kube_rules::object::ObjectRef;
use kube::Api;
use kube::api::{DeleteParams, DynamicObject, PatchParams, PostParams, Preconditions};
use serde::de::DeserializeOwned;

pub use belay_kube_rules::managers::FIELD_MANAGER;
pub use error::{ApplyError, result_label};

/// The timeout for a write. The API server allows 34s if webhooks are slow, but a decision that old is stale and
/// should be made again.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns patch parameters with this field manager.
pub fn patch_params_for(manager: &str) -> PatchParams {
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
pub fn belay_post_params() -> PostParams {
    PostParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PostParams::default()
    }
}

/// Returns delete parameters that require the object's UID and resourceVersion to be unchanged.
pub fn delete_params_if_unchanged(object: &ObjectRef) -> DeleteParams {
    DeleteParams::default().preconditions(Preconditions {
        uid: Some(object.uid.clone()),
        resource_version: Some(object.resource_version.clone()),
    })
}

/// Returns delete parameters that require only the object's UID.
pub fn delete_params_for_uid(uid: &str) -> DeleteParams {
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

/// Converts an object to one of the types in `belay-objects`.
pub fn read<T: DeserializeOwned>(object: &DynamicObject) -> kube::Result<T> {
    serde_json::to_string(object)
        .and_then(|json| serde_json::from_str(&json))
        .map_err(kube::Error::SerdeError)
}

/// Reads an object, and converts it with [`read`]. Returns `None` if it does not exist. Errors include `description`.
pub async fn get_as<T: DeserializeOwned>(
    api: &Api<DynamicObject>,
    name: &str,
    description: String,
) -> Result<Option<T>, ApplyError> {
    let get = async {
        let object = api.get_opt(name).await?;
        object.as_ref().map(read).transpose()
    };
    with_timeout(description, get).await
}
