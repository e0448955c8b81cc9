//! Simulates KEDA's operator. For each ScaledObject, it creates the HorizontalPodAutoscaler that controls the replicas,
//! and keeps its bounds in sync with the ScaledObject.
//!
//! The CRD is KEDA's own (see [`programs::scaled_objects`]), so Belay reads and writes the same fields as in
//! production. The real controller reconciles the HorizontalPodAutoscaler.

use std::collections::BTreeMap;

use anyhow::Context as _;
use futures::StreamExt as _;
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams, PostParams};
use kube::runtime::watcher;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;

use crate::programs;
use crate::watching::{Change, changes};
use crate::world::{Cluster, Namespace};

/// Default maximum replicas of a ScaledObject (KEDA, `apis/keda/v1alpha1/scaledobject_types.go`).
const DEFAULT_MAXIMUM: i64 = 100;

/// The autoscaler's minimum if the ScaledObject's is unset or zero. The operator itself scales to and from zero
/// (KEDA, `apis/keda/v1alpha1/scaledobject_types.go`, `GetHPAMinReplicas`).
const DEFAULT_MINIMUM: i64 = 1;

/// Returns the ScaledObject resource.
pub fn scaled_objects() -> ApiResource {
    ApiResource::from_gvk_with_plural(
        &GroupVersionKind::gvk("keda.sh", "v1alpha1", "ScaledObject"),
        "scaledobjects",
    )
}

/// Installs the ScaledObject CRD if it is missing.
///
/// # Errors
/// If the CRD cannot be downloaded, or the API server rejects it.
pub async fn install_crd(cluster: &Cluster) -> anyhow::Result<()> {
    let crd = tokio::task::spawn_blocking(programs::scaled_objects).await;
    cluster
        .install_crds(&crd.context("the download was interrupted")??)
        .await
}

/// A simulated operator for one namespace. It stops when dropped, and leaves its objects in place.
pub struct Keda<'a> {
    ns: &'a Namespace,
    _operator: AbortOnDropHandle<()>,
}

impl<'a> Keda<'a> {
    /// Installs the ScaledObject CRD if it is missing, and starts the operator.
    ///
    /// # Errors
    /// See [`install_crd`].
    pub async fn start(ns: &'a Namespace) -> anyhow::Result<Self> {
        install_crd(ns.cluster()).await?;
        let (objects, autoscalers) = (ns.custom(&scaled_objects()), ns.api());
        let operator = ns.cluster().runtime().spawn(operate(objects, autoscalers));
        Ok(Self {
            ns,
            _operator: AbortOnDropHandle::new(operator),
        })
    }

    /// Creates a ScaledObject that targets, and is named after, a Deployment.
    ///
    /// # Errors
    /// If the API server rejects it.
    pub async fn scaled_object(
        &self,
        deployment: &str,
        minimum: i32,
        maximum: i32,
    ) -> anyhow::Result<()> {
        let object: DynamicObject = serde_json::from_value(json!({
            "apiVersion": "keda.sh/v1alpha1",
            "kind": "ScaledObject",
            "metadata": { "name": deployment },
            "spec": {
                "scaleTargetRef": { "name": deployment },
                "minReplicaCount": minimum,
                "maxReplicaCount": maximum,
                "triggers": [{ "type": "cpu", "metricType": "Utilization", "metadata": { "value": "60" } }],
            },
        }))?;
        self.ns
            .custom(&scaled_objects())
            .create(&PostParams::default(), &object)
            .await?;
        Ok(())
    }
}

async fn operate(objects: Api<DynamicObject>, autoscalers: Api<HorizontalPodAutoscaler>) {
    let mut applied = BTreeMap::new();
    let mut changes = std::pin::pin!(changes(objects, watcher::Config::default()));
    while let Some(change) = changes.next().await {
        let Change::Applied(object) = change else {
            continue;
        };
        let desired = autoscaler_of(&object);
        if applied.get(&object.name_any()) == Some(&desired) {
            continue;
        }
        let params = PatchParams::apply("keda-operator").force();
        let name = desired["metadata"]["name"].as_str().unwrap_or_default();
        match autoscalers
            .patch(name, &params, &Patch::Apply(&desired))
            .await
        {
            Ok(_) => drop(applied.insert(object.name_any(), desired)),
            Err(error) => {
                tracing::warn!(%error, name, "simulated KEDA failed to apply a HorizontalPodAutoscaler");
            }
        }
    }
}

/// Builds the autoscaler as KEDA does (`controllers/keda/hpa.go`, `newHPAForScaledObject`), with the fields tests use.
fn autoscaler_of(object: &DynamicObject) -> Value {
    let name = object.name_any();
    let spec = &object.data["spec"];
    let minimum = spec["minReplicaCount"]
        .as_i64()
        .filter(|count| *count > 0)
        .unwrap_or(DEFAULT_MINIMUM);
    json!({
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {
            "name": format!("keda-hpa-{name}"),
            "labels": { "app.kubernetes.io/managed-by": "keda-operator", "scaledobject.keda.sh/name": name },
            "annotations": object.annotations(),
            "ownerReferences": [{
                "apiVersion": "keda.sh/v1alpha1",
                "kind": "ScaledObject",
                "name": name,
                "uid": object.uid(),
                "controller": true,
                "blockOwnerDeletion": true,
            }],
        },
        "spec": {
            "scaleTargetRef": { "apiVersion": "apps/v1", "kind": "Deployment", "name": spec["scaleTargetRef"]["name"] },
            "minReplicas": minimum,
            "maxReplicas": spec["maxReplicaCount"].as_i64().unwrap_or(DEFAULT_MAXIMUM),
            "metrics": [{ "type": "Resource", "resource": {
                "name": "cpu", "target": { "type": "Utilization", "averageUtilization": 60 },
            } }],
        },
    })
}

#[cfg(test)]
mod tests;
