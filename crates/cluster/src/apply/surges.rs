//! Writes of the number that a workload's replicas follow, and of the surge's record beside it.

use belay_decide::view::surge::{self, RaisedField, SURGE_LABEL};
use belay_decide::view::{GroupKind, ObjectRef, ScalerKind};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;
use kube::api::{DynamicObject, Patch};
use serde_json::json;

use super::{FIELD_MANAGER, patch_params_for};
use crate::project;
use crate::watch::discovery::{Resources, Served};

/// KEDA's kind.
pub fn scaled_object() -> GroupKind {
    GroupKind::new("keda.sh", "ScaledObject")
}

/// The kind of what governs replicas, where it is served.
pub fn governor_kind(scaler_kind: ScalerKind, resources: &Resources) -> Option<Served> {
    match scaler_kind {
        ScalerKind::Deployment => Some(Served::built_in::<Deployment>()),
        ScalerKind::HorizontalPodAutoscaler => Some(Served::built_in::<HorizontalPodAutoscaler>()),
        ScalerKind::Rollout => resources.of(&project::rollout::kind()),
        ScalerKind::ScaledObject => resources.of(&scaled_object()),
    }
}

/// What governs replicas, as errors name it.
pub fn governor_name(scaler_kind: ScalerKind, object: &ObjectRef) -> String {
    format!("{} {}/{}", scaler_kind.kind(), object.namespace, object.name)
}

/// Writes the number that replicas follow and the record of the surge, as far as the object is as it was; its metadata
/// from then on.
pub async fn write_surge(
    api: &Api<DynamicObject>,
    scaler_kind: ScalerKind,
    object: &ObjectRef,
    number: Option<i32>,
    record: Option<&surge::SurgeRecord>,
) -> kube::Result<ObjectMeta> {
    patch(api, object, &surge_patch(scaler_kind, object, number, record), None).await
}

pub(super) async fn patch(
    api: &Api<DynamicObject>,
    object: &ObjectRef,
    changes: &serde_json::Value,
    manager: Option<&str>,
) -> kube::Result<ObjectMeta> {
    let params = patch_params_for(manager.unwrap_or(FIELD_MANAGER));
    Ok(api.patch_metadata(&object.name, &params, &Patch::Merge(changes)).await?.metadata)
}

/// One merge patch: the number that replicas follow and the record of the surge, with both preconditions.
pub(super) fn surge_patch(
    scaler_kind: ScalerKind,
    object: &ObjectRef,
    number: Option<i32>,
    record: Option<&surge::SurgeRecord>,
) -> serde_json::Value {
    let mut patch = record_patch(scaler_kind, object, record);
    patch["spec"] = json!({ scaler_kind.field(): number });
    patch
}

/// One merge patch: the record of the surge alone, and on a workload its copy.
pub(super) fn record_patch(
    scaler_kind: ScalerKind,
    object: &ObjectRef,
    record: Option<&surge::SurgeRecord>,
) -> serde_json::Value {
    let mut patch = guarded(object);
    patch["metadata"]["annotations"] = json!({ surge::SURGE_ANNOTATION: record.map(surge::render) });
    if !scaler_kind.is_autoscaler() {
        patch["metadata"]["labels"] = json!({ SURGE_LABEL: record.map(|record| RaisedField::Replicas.label(record)) });
    }
    patch
}

/// One merge patch: a workload's copy of its autoscaler's surge.
pub(super) fn copy_patch(workload: &ObjectRef, record: Option<&surge::SurgeRecord>) -> serde_json::Value {
    let mut patch = guarded(workload);
    patch["metadata"]["labels"] = json!({ SURGE_LABEL: record.map(|record| RaisedField::Minimum.label(record)) });
    patch
}

/// One merge patch: a workload's replicas come down with its autoscaler's minimum, after which the copy is not true.
pub(super) fn replicas_patch(workload: &ObjectRef, replicas: i32) -> serde_json::Value {
    surge_patch(ScalerKind::Deployment, workload, Some(replicas), None)
}

/// A merge patch of nothing but both preconditions.
fn guarded(object: &ObjectRef) -> serde_json::Value {
    json!({ "metadata": { "uid": object.uid, "resourceVersion": object.resource_version } })
}
