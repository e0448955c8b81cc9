//! Adds Belay to the responders of a new pod.
//!
//! The entry must be added at creation, because `spec.evictionResponders` is immutable. Existing pods, and pods that
//! Belay did not know to be protected, have no entry. They are still protected, because the last responder calls the
//! eviction API and therefore Belay's webhook.

use json_patch::AddOperation;
use json_patch::jsonptr::PointerBuf;
use serde_json::{Value, json};

use super::{PRIORITY, RESPONDER};

/// Maximum number of responders of a pod (`pkg/apis/core/validation/validation.go`, `MaxPodEvictionResponders`).
const MAX_RESPONDERS: usize = 10;

/// Returns the patch operation that adds Belay to a pod with this `spec.evictionResponders` and `spec.schedulingGroup`.
/// Returns `None` if Belay is already listed or cannot be added.
///
/// The operation only adds a missing list or appends to a list that is not full, so the API server cannot reject it. A
/// rejected patch would block the pod's creation even with `failurePolicy: Ignore`. A pod in a PodGroup cannot have
/// responders (`dependentForbidden("schedulingGroup")` on the field).
pub fn entry(responders: Option<&Value>, scheduling_group: Option<&Value>) -> Option<AddOperation> {
    if scheduling_group.is_some_and(|group| !group.is_null()) {
        return None;
    }

    let path = PointerBuf::from_tokens(["spec", "evictionResponders"]);
    let belay_entry = json!({ "name": RESPONDER, "priority": PRIORITY });
    match responders {
        None | Some(Value::Null) => Some(AddOperation {
            path,
            value: json!([belay_entry]),
        }),
        Some(Value::Array(others)) => {
            let is_listed = others.iter().any(|other| other["name"] == *RESPONDER);
            if is_listed || others.len() >= MAX_RESPONDERS {
                return None;
            }
            Some(AddOperation {
                path: path.with_trailing_token("-"),
                value: belay_entry,
            })
        }
        // The API server rejects such a pod anyway.
        Some(_) => None,
    }
}
