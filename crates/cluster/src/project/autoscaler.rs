//! Projects HorizontalPodAutoscalers and KEDA ScaledObjects to the view that controls a Deployment's replica count.

#[cfg(test)]
mod tests;

use belay_decide::view::{AutoscalerView, ScalerKind, WorkloadKind, surge};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::DynamicObject;

use super::{annotation, text};
use crate::project::object_ref;
use crate::watch::subset::{AutoscalerSubset, ScaleTarget};

/// KEDA's maximum if a ScaledObject omits it (`apis/keda/v1alpha1/scaledobject_types.go`,
/// `defaultHPAMaxReplicas`).
const KEDA_DEFAULT_MAXIMUM: i32 = 100;

/// The annotation that pauses a ScaledObject at a fixed replica count. Its presence is enough, whatever its value
/// (`scaledobject_types.go`, `NeedToBePausedByAnnotation`).
const KEDA_PAUSED_REPLICAS: &str = "autoscaling.keda.sh/paused-replicas";

/// The annotation that pauses a ScaledObject. Any value that does not parse as false is treated as true
/// (`scaledobject_types.go`, `getBoolAnnotation`).
const KEDA_PAUSED: &str = "autoscaling.keda.sh/paused";

/// What Go's `strconv.ParseBool` reads as false.
const FALSE: [&str; 6] = ["0", "f", "F", "false", "False", "FALSE"];

/// A HorizontalPodAutoscaler or ScaledObject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Autoscaler {
    /// Never [`ScalerKind::Deployment`].
    pub scaler_kind: ScalerKind,
    pub namespace: Box<str>,
    pub name: Box<str>,
    /// `None` if the autoscaler governs no Deployment.
    pub view: Option<AutoscalerView>,
}

impl Autoscaler {
    fn new(scaler_kind: ScalerKind, meta: &ObjectMeta, view: Option<AutoscalerView>) -> Self {
        Self { scaler_kind, namespace: text(meta.namespace.as_ref()), name: text(meta.name.as_ref()), view }
    }
}

/// Projects a HorizontalPodAutoscaler.
///
/// KEDA creates one for each ScaledObject and resets its bounds on every reconcile, so Belay must not write to that
/// one. A surge annotation on it is not trusted. Either KEDA copied it from the ScaledObject
/// (`controllers/keda/hpa.go`, `newHPAForScaledObject`), or anyone could have set it, because the chart's admission
/// policy does not protect it there.
pub fn horizontal(autoscaler: &AutoscalerSubset) -> Autoscaler {
    let (meta, spec) = (&autoscaler.metadata, &autoscaler.spec);
    let surge = surge::parse(annotation(meta, surge::SURGE_ANNOTATION));
    let target = target_name(&spec.scale_target_ref).or_else(|| placeholder_target(surge.as_ref()));
    let view = target.filter(|_| !is_owned_by_scaled_object(meta)).map(|target| AutoscalerView {
        scaler_kind: ScalerKind::HorizontalPodAutoscaler,
        object: object_ref(meta),
        target,
        minimum: spec.min_replicas,
        maximum: spec.max_replicas,
        paused: false,
        surge,
    });
    Autoscaler::new(ScalerKind::HorizontalPodAutoscaler, meta, view)
}

/// Returns whether KEDA created the autoscaler.
pub fn is_owned_by_scaled_object(meta: &ObjectMeta) -> bool {
    let owner = meta.owner_references.iter().flatten().find(|owner| owner.controller == Some(true));
    owner.is_some_and(|owner| owner.kind == "ScaledObject" && owner.api_version.starts_with("keda.sh/"))
}

/// Returns a placeholder target for an autoscaler that has a surge but no longer governs a Deployment. No Deployment
/// has an empty name, so the surge is reverted as if its Deployment had been deleted.
fn placeholder_target(surge: Option<&surge::SurgeRecord>) -> Option<String> {
    surge.map(|_| String::new())
}

/// Returns the [qualified name](WorkloadKind::qualified) of the scaled workload.
fn target_name(target: &ScaleTarget) -> Option<String> {
    let kind = match (target.api_version.as_deref()?.split_once('/')?.0, target.kind.as_deref()?) {
        ("apps", "Deployment") => WorkloadKind::Deployment,
        ("argoproj.io", "Rollout") => WorkloadKind::Rollout,
        _ => return None,
    };
    (!target.name.is_empty()).then(|| kind.qualified(&target.name).into_owned())
}

/// Projects a ScaledObject of `keda.sh/v1alpha1`, whose target kind defaults to Deployment
/// (`apis/keda/v1alpha1/gvkr.go`, `ParseGVKR`).
pub fn scaled_object(object: &DynamicObject) -> Autoscaler {
    let (meta, spec) = (&object.metadata, &object.data["spec"]);
    let target = &spec["scaleTargetRef"];
    let target_field = |key: &str, default: &str| {
        let value = target[key].as_str().filter(|said| !said.is_empty());
        Some(value.unwrap_or(default).to_owned())
    };
    let target = ScaleTarget {
        api_version: target_field("apiVersion", "apps/v1"),
        kind: target_field("kind", "Deployment"),
        name: target["name"].as_str().unwrap_or_default().to_owned(),
    };
    let number = |key: &str| spec[key].as_i64().and_then(|number| i32::try_from(number).ok());
    let paused = annotation(meta, KEDA_PAUSED_REPLICAS).is_some()
        || annotation(meta, KEDA_PAUSED).is_some_and(|value| !FALSE.contains(&value));
    let surge = surge::parse(annotation(meta, surge::SURGE_ANNOTATION));
    let view = target_name(&target).or_else(|| placeholder_target(surge.as_ref())).map(|target| AutoscalerView {
        scaler_kind: ScalerKind::ScaledObject,
        object: object_ref(meta),
        target,
        minimum: number("minReplicaCount"),
        maximum: number("maxReplicaCount").unwrap_or(KEDA_DEFAULT_MAXIMUM),
        paused,
        surge,
    });
    Autoscaler::new(ScalerKind::ScaledObject, meta, view)
}
