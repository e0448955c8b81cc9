//! The patches of workloads and their autoscalers.

use belay_client::call::{ApplyError, FIELD_MANAGER, patch_params_for};
use belay_holds::action::Action;
use belay_holds::handover::min_ready::{MIN_READY_LABEL, PROPAGATION_SECONDS};
use belay_holds::view::{ObjectRef, ScalerKind, handover};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{Api, DynamicObject, Patch};
use serde_json::json;

use super::surges::{
    copy_patch, precondition_patch, record_patch, scaler_display_name, surge_patch,
};

/// A merge patch of a workload or an autoscaler.
pub(super) struct ScalerPatch<'a> {
    pub(super) kind: ScalerKind,
    pub(super) object: &'a ObjectRef,
    changes: serde_json::Value,
}

impl<'a> ScalerPatch<'a> {
    /// Returns the patch of an action, or an error if the action writes another kind of object.
    pub(super) fn of(action: &'a Action) -> Result<Self, ApplyError> {
        let (kind, object, changes) = match action {
            Action::PatchTemplate {
                deployment,
                slot,
                records,
                raise_min_ready_from,
            } => {
                let changes =
                    template_patch(deployment, slot.as_deref(), records, *raise_min_ready_from);
                (ScalerKind::Deployment, deployment, changes)
            }
            Action::RestoreMinReady {
                deployment,
                seconds,
            } => {
                let changes = min_ready_patch(deployment, *seconds);
                (ScalerKind::Deployment, deployment, changes)
            }
            Action::Surge {
                scaler_kind,
                object,
                number,
                record,
            } => {
                let changes = surge_patch(*scaler_kind, object, *number, record.as_ref());
                (*scaler_kind, object, changes)
            }
            Action::UpdateSurgeRecord {
                scaler_kind,
                object,
                record,
            } => {
                let changes = record_patch(*scaler_kind, object, record.as_ref());
                (*scaler_kind, object, changes)
            }
            // The copy of the autoscaler's surge record is stale after this write, which therefore removes it.
            Action::Scale {
                kind,
                deployment,
                replicas,
            } => {
                let changes = surge_patch(kind.scaler_kind(), deployment, Some(*replicas), None);
                (kind.scaler_kind(), deployment, changes)
            }
            Action::CopySurge {
                kind,
                workload,
                record,
            } => (
                kind.scaler_kind(),
                workload,
                copy_patch(workload, record.as_ref()),
            ),
            _ => {
                let object = "a handover".to_owned();
                let message = "this write patches no workload or autoscaler".to_owned();
                return Err(ApplyError::Refused { object, message });
            }
        };
        Ok(Self {
            kind,
            object,
            changes,
        })
    }

    pub(super) fn display_name(&self) -> String {
        scaler_display_name(self.kind, self.object)
    }

    /// Returns the updated metadata. `manager` applies only to a change of the spec.
    pub(super) async fn send(
        &self,
        api: &Api<DynamicObject>,
        manager: Option<&str>,
        is_dry_run: bool,
    ) -> kube::Result<ObjectMeta> {
        let mut params = match manager {
            Some(manager) if self.changes.get("spec").is_some() => patch_params_for(manager),
            _ => patch_params_for(FIELD_MANAGER),
        };
        params.dry_run = is_dry_run;

        let patch = Patch::Merge(&self.changes);
        let written = api
            .patch_metadata(&self.object.name, &params, &patch)
            .await?;
        Ok(written.metadata)
    }
}

/// Builds a merge patch for the restart annotation on the pod template and the handover records on the Deployment,
/// with UID and resourceVersion preconditions. If `raise_min_ready_from` is set, the patch also raises
/// `minReadySeconds` and stores that original value in a label.
fn template_patch(
    deployment: &ObjectRef,
    slot: Option<&str>,
    records: &[handover::HandoverRecord],
    raise_min_ready_from: Option<i32>,
) -> serde_json::Value {
    let mut patch = json!({
        "metadata": {
            "uid": deployment.uid,
            "resourceVersion": deployment.resource_version,
            "annotations": { handover::RECORDS_ANNOTATION: handover::render(records) },
        },
        "spec": { "template": { "metadata": { "annotations": { handover::SLOT_ANNOTATION: slot } } } },
    });
    if let Some(original) = raise_min_ready_from {
        patch["metadata"]["labels"] = json!({ MIN_READY_LABEL: original.to_string() });
        patch["spec"]["minReadySeconds"] = PROPAGATION_SECONDS.into();
    }
    patch
}

/// Builds a merge patch that restores a Deployment's `minReadySeconds` and removes the label with its original value.
pub fn min_ready_patch(deployment: &ObjectRef, seconds: i32) -> serde_json::Value {
    let mut patch = precondition_patch(deployment);
    patch["metadata"]["labels"] = json!({ MIN_READY_LABEL: null });
    // Removing the field also ends Belay's ownership of it.
    patch["spec"] = json!({ "minReadySeconds": (seconds > 0).then_some(seconds) });
    patch
}
