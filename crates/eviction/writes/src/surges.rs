//! Writes for surges, which are the replicas that a Scale handover adds.
//!
//! A surge raises one field of a scaler: the workload's replica count, or the minimum of its autoscaler. The surge
//! record, an annotation on the scaler, lets Belay undo the change.

use belay_holds::view::surge::{self, RaisedField, SURGE_LABEL};
use belay_holds::view::{ObjectRef, ScalerKind};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;
use kube::api::{DynamicObject, Patch};
use serde_json::json;

use belay_cache::project;
use belay_client::call::belay_patch_params;
use belay_client::watch::discovery::{Resources, ServedKind};

/// Returns the API resource for a scaler kind, or `None` if the API server does not serve it.
pub fn scaler_resource(scaler_kind: ScalerKind, resources: &Resources) -> Option<ServedKind> {
    match scaler_kind {
        ScalerKind::Deployment => Some(ServedKind::built_in::<Deployment>()),
        ScalerKind::HorizontalPodAutoscaler => {
            Some(ServedKind::built_in::<HorizontalPodAutoscaler>())
        }
        ScalerKind::Rollout => resources.get(&project::rollout::kind()),
        ScalerKind::ScaledObject => resources.get(&project::autoscaler::scaled_object_kind()),
    }
}

/// Returns how error messages refer to a scaler.
pub fn scaler_display_name(scaler_kind: ScalerKind, object: &ObjectRef) -> String {
    format!(
        "{} {}/{}",
        scaler_kind.kind(),
        object.namespace,
        object.name
    )
}

/// Writes the scaler's replica field and the surge record if the object is unchanged. Returns the updated metadata.
pub async fn write_surge(
    api: &Api<DynamicObject>,
    scaler_kind: ScalerKind,
    object: &ObjectRef,
    replicas: Option<i32>,
    record: Option<&surge::SurgeRecord>,
) -> kube::Result<ObjectMeta> {
    let changes = surge_patch(scaler_kind, object, replicas, record);
    let written = api
        .patch_metadata(&object.name, &belay_patch_params(), &Patch::Merge(changes))
        .await?;
    Ok(written.metadata)
}

/// Builds a merge patch for the scaler's replica field and the surge record, with preconditions.
pub(super) fn surge_patch(
    scaler_kind: ScalerKind,
    object: &ObjectRef,
    replicas: Option<i32>,
    record: Option<&surge::SurgeRecord>,
) -> serde_json::Value {
    let mut patch = record_patch(scaler_kind, object, record);
    patch["spec"] = json!({ scaler_kind.field(): replicas });
    patch
}

/// Builds a merge patch that sets or removes the surge record and, on a workload, the label that copies it.
pub(super) fn record_patch(
    scaler_kind: ScalerKind,
    object: &ObjectRef,
    record: Option<&surge::SurgeRecord>,
) -> serde_json::Value {
    let mut patch = precondition_patch(object);
    patch["metadata"]["annotations"] =
        json!({ surge::SURGE_ANNOTATION: record.map(surge::render) });
    if !scaler_kind.is_autoscaler() {
        patch["metadata"]["labels"] =
            json!({ SURGE_LABEL: record.map(|record| RaisedField::Replicas.label(record)) });
    }
    patch
}

/// Builds a merge patch for the workload label that copies its autoscaler's surge record.
pub(super) fn copy_patch(
    workload: &ObjectRef,
    record: Option<&surge::SurgeRecord>,
) -> serde_json::Value {
    let mut patch = precondition_patch(workload);
    patch["metadata"]["labels"] =
        json!({ SURGE_LABEL: record.map(|record| RaisedField::Minimum.label(record)) });
    patch
}

/// Builds a merge patch that contains only the UID and resourceVersion preconditions.
pub(super) fn precondition_patch(object: &ObjectRef) -> serde_json::Value {
    json!({ "metadata": { "uid": object.uid, "resourceVersion": object.resource_version } })
}
