//! Projects HorizontalPodAutoscalers and KEDA ScaledObjects to the view that controls a Deployment's replica count.

#[cfg(test)]
mod tests;

use belay_holds::view::{AutoscalerView, GroupKind, ScalerKind, WorkloadKind, surge};
use belay_kube_rules::annotations::{KEDA_PAUSED, KEDA_PAUSED_REPLICAS};
use belay_kube_rules::api_versions::APPS_V1;
use belay_objects::{Scaler, ScalerSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::DynamicObject;
use serde::Deserialize as _;

use super::{annotation, controlling_owner, object_ref, text};
use crate::subset::{AutoscalerSubset, object_meta};

/// What Go's `strconv.ParseBool` reads as false.
const FALSE: [&str; 6] = ["0", "f", "F", "false", "False", "FALSE"];

/// A HorizontalPodAutoscaler or ScaledObject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Autoscaler {
    /// [`ScalerKind::HorizontalPodAutoscaler`] or [`ScalerKind::ScaledObject`].
    pub scaler_kind: ScalerKind,
    pub namespace: Box<str>,
    pub name: Box<str>,
    /// `None` if KEDA generated the autoscaler, or if it has neither a Deployment or Rollout as its target nor a surge.
    pub view: Option<AutoscalerView>,
    /// Set if KEDA generated the autoscaler.
    pub generated: Option<Generated>,
}

/// What a HorizontalPodAutoscaler that KEDA generated enforces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Generated {
    /// The qualified name of the workload.
    pub target: String,
    pub minimum: Option<i32>,
}

impl Autoscaler {
    /// `target` is the qualified name of the workload.
    fn new(
        scaler_kind: ScalerKind,
        meta: &ObjectMeta,
        spec: &ScalerSpec,
        target: Option<String>,
    ) -> Self {
        let count = |count: u32| i32::try_from(count).unwrap_or(i32::MAX);
        let surge = surge::parse(annotation(meta, surge::SURGE_ANNOTATION));
        let target = target.or_else(|| placeholder_target(surge.as_ref()));
        let view = target.map(|target| AutoscalerView {
            scaler_kind,
            object: object_ref(meta),
            target,
            minimum: spec.minimum().map(count),
            generated_minimum: None,
            maximum: count(spec.maximum()),
            paused: scaler_kind == ScalerKind::ScaledObject && is_paused(meta),
            surge,
        });

        Self {
            scaler_kind,
            namespace: text(meta.namespace.as_ref()),
            name: text(meta.name.as_ref()),
            view,
            generated: None,
        }
    }
}

fn is_paused(meta: &ObjectMeta) -> bool {
    annotation(meta, KEDA_PAUSED_REPLICAS).is_some()
        || annotation(meta, KEDA_PAUSED).is_some_and(|value| !FALSE.contains(&value))
}

/// Projects a HorizontalPodAutoscaler.
///
/// KEDA creates one for each ScaledObject and resets its bounds on every reconcile, so Belay must not write to that
/// one. A surge annotation on it is not trusted. Either KEDA copied it from the ScaledObject
/// (`controllers/keda/hpa.go`, `newHPAForScaledObject`), or anyone could have set it, because the chart's admission
/// policy does not protect it there.
pub fn horizontal(autoscaler: &AutoscalerSubset) -> Autoscaler {
    let meta = &autoscaler.metadata;
    let spec = &autoscaler.spec;
    let target = target_name(spec, "");
    let projected = Autoscaler::new(ScalerKind::HorizontalPodAutoscaler, meta, spec, target);
    if !is_owned_by_scaled_object(meta) {
        return projected;
    }

    let generated = projected.view.map(|view| Generated {
        target: view.target,
        minimum: view.minimum,
    });
    Autoscaler {
        view: None,
        generated,
        ..projected
    }
}

/// Returns whether KEDA created the autoscaler.
pub fn is_owned_by_scaled_object(meta: &ObjectMeta) -> bool {
    controlling_owner(meta).is_some_and(|owner| {
        owner.kind == "ScaledObject" && owner.api_version.starts_with("keda.sh/")
    })
}

/// Returns a placeholder target for an autoscaler that has a surge but no longer governs a Deployment. No Deployment
/// has an empty name, so the surge is reverted as if its Deployment had been deleted.
fn placeholder_target(surge: Option<&surge::SurgeRecord>) -> Option<String> {
    surge.map(|_| String::new())
}

/// Returns the [qualified name](WorkloadKind::qualified) of the scaled workload, or `None` unless it is a Deployment or
/// Rollout. `default_version` applies if the target has no `apiVersion`.
fn target_name(spec: &ScalerSpec, default_version: &str) -> Option<String> {
    let target = &spec.scale_target_ref;
    let api_version = if target.api_version.is_empty() {
        default_version
    } else {
        &target.api_version
    };

    let (group, _) = api_version.split_once('/')?;
    let kind = match (group, target.kind()) {
        ("apps", "Deployment") => WorkloadKind::Deployment,
        ("argoproj.io", "Rollout") => WorkloadKind::Rollout,
        _ => return None,
    };

    if target.name.is_empty() {
        return None;
    }
    Some(kind.qualified(&target.name).into_owned())
}

/// Returns the kind of KEDA's ScaledObject.
pub fn scaled_object_kind() -> GroupKind {
    GroupKind::new("keda.sh", "ScaledObject")
}

/// Projects a ScaledObject of `keda.sh/v1alpha1`. One with a malformed spec governs no workload.
pub fn scaled_object(object: &DynamicObject) -> Autoscaler {
    let spec = ScalerSpec::deserialize(&object.data["spec"]).unwrap_or_default();
    keda(&object.metadata, &spec)
}

/// Projects a ScaledObject from a snapshot.
pub fn from_scaled_object(scaler: &Scaler) -> Autoscaler {
    keda(&object_meta(&scaler.metadata), &scaler.spec)
}

/// KEDA's target defaults to a Deployment (`apis/keda/v1alpha1/gvkr.go`, `ParseGVKR`).
fn keda(meta: &ObjectMeta, spec: &ScalerSpec) -> Autoscaler {
    let target = target_name(spec, APPS_V1);
    Autoscaler::new(ScalerKind::ScaledObject, meta, spec, target)
}
