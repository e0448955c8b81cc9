//! Makes a replacement pod's topology spread constraints ignore held pods.
//!
//! After a plain eviction, the scheduler does not count the terminating pod. It does count a held pod, so it could place
//! the replacement in another zone, and the spread would be broken once the held pod is gone.
//!
//! During a handover, each non-empty selector of a new pod's constraints therefore excludes pods with [`HELD_LABEL`].
//! No pod has that label afterward, so the constraint then selects the same pods as the one in the template.

#[cfg(test)]
mod tests;

use json_patch::PatchOperation;
use serde_json::{Value, json};

use crate::handover::marks::HELD_LABEL;
use crate::operation::add;

/// Returns the operations that exclude held pods, given `spec.topologySpreadConstraints` in the admission request.
///
/// The operations only add a missing field or append to an existing list, so they always apply.
pub fn ignore_held_pods(constraints: &[Value]) -> Vec<PatchOperation> {
    let not_held = json!({ "key": HELD_LABEL, "operator": "DoesNotExist" });
    constraints
        .iter()
        .enumerate()
        .filter_map(|(index, constraint)| add_expression(index, constraint, &not_held))
        .collect()
}

/// Returns the operation that adds an expression to the selector of the constraint at `index`, if it needs one.
fn add_expression(index: usize, constraint: &Value, expression: &Value) -> Option<PatchOperation> {
    let selector = &constraint["labelSelector"];
    let has_labels = selector["matchLabels"]
        .as_object()
        .is_some_and(|labels| !labels.is_empty());
    let index = index.to_string();
    let mut path = vec![
        "spec",
        "topologySpreadConstraints",
        &index,
        "labelSelector",
        "matchExpressions",
    ];

    // An empty selector counts no pods, but would count nearly all of them with the expression
    // (`pkg/scheduler/framework/plugins/podtopologyspread/common.go`, `countPodsMatchSelector`).
    let value = match &selector["matchExpressions"] {
        Value::Null if has_labels => json!([expression]),
        // The expression can already be present, because the API server reinvokes the webhook if a later webhook
        // changed the pod.
        Value::Array(terms) if (has_labels || !terms.is_empty()) && !terms.contains(expression) => {
            path.push("-");
            expression.clone()
        }
        _ => return None,
    };
    Some(add(&path, value))
}
