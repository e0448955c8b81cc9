//! Deletes the pre-pull pods of a `belay drain` that crashed.

use belay_client::call::{ApplyError, with_timeout};
use belay_forecast_input::pre_pull_pod::is_pre_pull;
use belay_holds::view::ObjectRef;
use belay_writes::describe_pod;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ObjectMeta, Preconditions};
use kube::{Api, Client};

pub(super) fn is_leftover(pod: &ObjectMeta) -> bool {
    let (Some(name), Some(labels)) = (&pod.name, &pod.labels) else {
        return false;
    };
    is_pre_pull(name, labels) && pod.deletion_timestamp.is_none()
}

pub(super) async fn delete(client: &Client, pod: &ObjectRef) -> Result<(), ApplyError> {
    let api = Api::<Pod>::namespaced(client.clone(), &pod.namespace);
    let params = DeleteParams::default().preconditions(Preconditions {
        uid: Some(pod.uid.clone()),
        resource_version: None,
    });
    with_timeout(describe_pod(pod), api.delete(&pod.name, &params))
        .await
        .map(drop)
}
