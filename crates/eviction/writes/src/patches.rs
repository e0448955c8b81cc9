//! Patches for a Deployment's pod template and `minReadySeconds`.

use belay_holds::handover::min_ready::{MIN_READY_LABEL, PROPAGATION_SECONDS};
use belay_holds::view::{ObjectRef, handover};
use serde_json::json;

use super::surges::precondition_patch;

/// Builds a merge patch for the restart annotation on the pod template and the handover records on the Deployment,
/// with UID and resourceVersion preconditions. If `raise_min_ready_from` is set, the patch also raises
/// `minReadySeconds` and stores that original value in a label.
pub(super) fn template_patch(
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
