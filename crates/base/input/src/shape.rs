//! Infers the kind of an object that has no `kind` field.
//!
//! Kubernetes' typed Go client leaves `apiVersion` and `kind` empty, and Insights archives and older support bundles
//! store its results as they are. Custom resources keep both fields, so only built-in kinds need to be distinguished.

use belay_objects::Kind;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::value::{Syntax, read};

/// A field of which only the presence matters.
type Field = Option<IgnoredAny>;

#[derive(Deserialize)]
struct Shape {
    metadata: Metadata,
    spec: Option<Spec>,
    status: Option<Status>,
    provisioner: Field,
}

#[derive(Deserialize)]
struct Metadata {
    name: Field,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    containers: Field,
    access_modes: Field,
    capacity: Field,
    resources: Field,
    selector: Field,
    min_available: Field,
    max_unavailable: Field,
    limits: Field,
    hard: Field,
    finalizers: Field,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    allocatable: Field,
    node_info: Field,
    desired_number_scheduled: Field,
}

/// Returns the kind that the object's fields identify, if any.
pub(super) fn infer_kind(text: &str, syntax: Syntax) -> Option<Kind> {
    let shape: Shape = read(text, syntax).ok()?;
    // Every object of a cluster has a name.
    shape.metadata.name?;

    let spec = shape.spec.unwrap_or_default();
    let status = shape.status.unwrap_or_default();
    let evidence = [
        (Kind::Pod, spec.containers),
        (Kind::Node, status.allocatable.or(status.node_info)),
        (Kind::DaemonSet, status.desired_number_scheduled),
        (
            Kind::PodDisruptionBudget,
            spec.selector
                .and(spec.min_available.or(spec.max_unavailable)),
        ),
        (Kind::PersistentVolume, spec.access_modes.and(spec.capacity)),
        (
            Kind::PersistentVolumeClaim,
            spec.access_modes.and(spec.resources),
        ),
        (Kind::StorageClass, shape.provisioner),
        (Kind::LimitRange, spec.limits),
        (Kind::ResourceQuota, spec.hard),
        (Kind::Namespace, spec.finalizers),
    ];

    evidence
        .into_iter()
        .find(|(_, field)| field.is_some())
        .map(|(kind, _)| kind)
}
