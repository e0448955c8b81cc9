//! Projects a StatefulSet.

use std::collections::BTreeMap;

use belay_busy_rules::members::{self, POD_COUNT_FIELD};
use belay_holds::policy::{HANDOVER_ANNOTATION, may_be_opted_out, stateful_set_annotation_error};
use belay_holds::view::{ObjectRef, PackedLabels};
use jiff::Timestamp;

use super::{annotation, busy, object_ref, template};
use crate::subset::StatefulSetSubset;

#[derive(Clone, Debug)]
pub struct StatefulSet {
    pub object: ObjectRef,
    /// The warning to report if the StatefulSet has the opt-in annotation.
    pub annotation_error: Option<String>,
    /// Whether that annotation is `Off` or invalid, on the StatefulSet or its pod template.
    pub is_opted_out: bool,
    pub desired: members::StatefulSet,
    labels: PackedLabels,
    /// The labels of the pod template.
    pub pod_labels: PackedLabels,
    /// How long the probes of the pod template allow a pod to start.
    pub declared_startup_seconds: u32,
}

impl StatefulSet {
    /// Returns the labels that `exclude` is matched against. The StatefulSet's own override those of its template.
    pub fn all_labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.pod_labels.to_map();
        labels.extend(self.labels.to_map());
        labels
    }
}

pub fn stateful_set(set: &StatefulSetSubset) -> StatefulSet {
    let meta = &set.metadata;
    let spec = &set.spec;
    let template = &spec.template;
    let object = object_ref(meta);
    let first = spec.ordinals.start;

    StatefulSet {
        annotation_error: annotation(meta, HANDOVER_ANNOTATION)
            .and_then(|value| stateful_set_annotation_error(&object.name, value)),
        is_opted_out: may_be_opted_out(template::handover(meta, &template.metadata)),
        desired: members::StatefulSet {
            name: object.name.as_str().into(),
            ordinals: first..first.saturating_add(spec.replicas.unwrap_or(1)),
            min_ready_seconds: spec.min_ready_seconds.unwrap_or(0).into(),
            is_parallel: spec.pod_management_policy == "Parallel",
            is_terminating: meta.deletion_timestamp.is_some(),
            pod_count: pod_count(set),
        },
        labels: PackedLabels::new(meta.labels.iter().flatten()),
        pod_labels: PackedLabels::new(&template.metadata.labels),
        declared_startup_seconds: template::view(&template.metadata, &template.spec)
            .declared_startup_seconds,
        object,
    }
}

fn pod_count(set: &StatefulSetSubset) -> Option<(usize, Timestamp)> {
    if set.status.observed_generation() != set.metadata.generation {
        return None;
    }
    let counted_at = busy::last_written(set.metadata.managed_fields.as_ref()?, POD_COUNT_FIELD)?;
    Some((set.status.replicas.try_into().ok()?, counted_at))
}
