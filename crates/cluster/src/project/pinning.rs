//! Applies the webhook's rule for pinned pods to the objects of a snapshot.

use belay_objects::{PersistentVolume, Pod};
use serde_json::json;

use super::template::is_pinned_to_node;
use crate::watch::subset::TemplateSpec;

/// Returns whether the pod's node selector or node affinity specifies one node.
pub fn is_pod_pinned(pod: &Pod) -> bool {
    let spec = &pod.spec;
    is_pinned_to_node(&TemplateSpec {
        node_selector: spec.node_selector.clone(),
        affinity: json!(spec.affinity),
        ..TemplateSpec::default()
    })
}

/// Returns whether the volume's node affinity specifies one node.
pub fn is_volume_pinned(volume: &PersistentVolume) -> bool {
    let required = &volume.spec.node_affinity.required;
    let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": required}});
    is_pinned_to_node(&TemplateSpec { affinity, ..TemplateSpec::default() })
}
