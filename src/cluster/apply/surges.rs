//! Writes of the number that a workload's replicas follow, and of the surge's record beside it.

use belay_decide::view::surge::{self, Raised, SURGE_LABEL};
use belay_decide::view::{Governor, GroupKind, ObjectRef};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;
use kube::api::{DynamicObject, Patch};
use serde_json::json;

use super::{FIELD_MANAGER, written_as};
use crate::cluster::project;
use crate::cluster::watch::discovery::{Resources, Served};

/// KEDA's kind.
pub fn scaled_object() -> GroupKind {
    GroupKind::new("keda.sh", "ScaledObject")
}

/// The kind of what governs replicas, where it is served.
pub fn governor_kind(governor: Governor, resources: &Resources) -> Option<Served> {
    match governor {
        Governor::Deployment => Some(Served::built_in::<Deployment>()),
        Governor::HorizontalPodAutoscaler => Some(Served::built_in::<HorizontalPodAutoscaler>()),
        Governor::Rollout => resources.of(&project::rollout::kind()),
        Governor::ScaledObject => resources.of(&scaled_object()),
    }
}

/// What governs replicas, as errors name it.
pub fn governor_name(governor: Governor, object: &ObjectRef) -> String {
    format!("{} {}/{}", governor.kind(), object.namespace, object.name)
}

/// Writes the number that replicas follow and the record of the surge, as far as the object is as it was; its metadata
/// from then on.
pub async fn write_surge(
    api: &Api<DynamicObject>,
    governor: Governor,
    object: &ObjectRef,
    number: Option<i32>,
    record: Option<&surge::SurgeRecord>,
) -> kube::Result<ObjectMeta> {
    patch(api, object, &surge_patch(governor, object, number, record), None).await
}

pub(super) async fn patch(
    api: &Api<DynamicObject>,
    object: &ObjectRef,
    changes: &serde_json::Value,
    manager: Option<&str>,
) -> kube::Result<ObjectMeta> {
    let params = written_as(manager.unwrap_or(FIELD_MANAGER));
    Ok(api.patch_metadata(&object.name, &params, &Patch::Merge(changes)).await?.metadata)
}

/// One merge patch: the number that replicas follow and the record of the surge, with both preconditions.
pub(super) fn surge_patch(
    governor: Governor,
    object: &ObjectRef,
    number: Option<i32>,
    record: Option<&surge::SurgeRecord>,
) -> serde_json::Value {
    let mut patch = record_patch(governor, object, record);
    patch["spec"] = json!({ governor.field(): number });
    patch
}

/// One merge patch: the record of the surge alone, and on a workload its copy.
pub(super) fn record_patch(
    governor: Governor,
    object: &ObjectRef,
    record: Option<&surge::SurgeRecord>,
) -> serde_json::Value {
    let mut patch = guarded(object);
    patch["metadata"]["annotations"] = json!({ surge::SURGE_ANNOTATION: record.map(surge::render) });
    if !governor.is_autoscaler() {
        patch["metadata"]["labels"] = json!({ SURGE_LABEL: record.map(|record| Raised::Replicas.label(record)) });
    }
    patch
}

/// One merge patch: a workload's copy of its autoscaler's surge.
pub(super) fn copy_patch(workload: &ObjectRef, record: Option<&surge::SurgeRecord>) -> serde_json::Value {
    let mut patch = guarded(workload);
    patch["metadata"]["labels"] = json!({ SURGE_LABEL: record.map(|record| Raised::Minimum.label(record)) });
    patch
}

/// One merge patch: a workload's replicas come down with its autoscaler's minimum, after which the copy is not true.
pub(super) fn replicas_patch(workload: &ObjectRef, replicas: i32) -> serde_json::Value {
    surge_patch(Governor::Deployment, workload, Some(replicas), None)
}

/// A merge patch of nothing but both preconditions.
fn guarded(object: &ObjectRef) -> serde_json::Value {
    json!({ "metadata": { "uid": object.uid, "resourceVersion": object.resource_version } })
}
