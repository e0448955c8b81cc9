//! A GitOps tool with self-healing.

use std::time::Duration;

use belay_e2e::world::{Namespace, Workload};
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use kube::api::{Patch, PatchParams};
use kube::runtime::{WatchStreamExt as _, watcher};
use serde_json::json;

/// Reverts changes to the pod template of Deployment `web` and to its replica count, for as long as it is polled. If the
/// Deployment has an autoscaler, the replica count is the autoscaler's minimum.
pub(crate) async fn revert_drift(
    ns: &Namespace,
    replicas: usize,
    delay: Duration,
) -> anyhow::Result<()> {
    let (web, autoscalers) = (
        Workload::named(ns, "web"),
        ns.api::<HorizontalPodAutoscaler>(),
    );
    let (replicas, is_autoscaled) = (
        Some(replicas as i32),
        autoscalers.get_opt("web").await?.is_some(),
    );
    let deployments = watcher(ns.api::<Deployment>(), watcher::Config::default())
        .default_backoff()
        .applied_objects();
    let deployment_drift = deployments.map_ok(|Deployment { spec, .. }| {
        let annotations = spec
            .template
            .metadata
            .and_then(|meta| meta.annotations)
            .unwrap_or_default();
        !is_autoscaled && spec.replicas != replicas || annotations.contains_key("belay.dev/restart")
    });
    let autoscaler_drift = watcher(autoscalers.clone(), watcher::Config::default())
        .default_backoff()
        .applied_objects()
        .map_ok(|autoscaler| autoscaler.spec.min_replicas != replicas);
    let mut batches = std::pin::pin!(
        futures::stream::select(deployment_drift, autoscaler_drift).ready_chunks(100)
    );
    while let Some(batch) = batches.next().await {
        if !batch
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?
            .contains(&true)
        {
            continue;
        }
        tokio::time::sleep(delay).await;
        let mut spec =
            json!({"template": {"metadata": {"annotations": {"belay.dev/restart": null}}}});
        if is_autoscaled {
            let minimum = Patch::Merge(json!({"spec": {"minReplicas": replicas}}));
            autoscalers
                .patch("web", &PatchParams::default(), &minimum)
                .await?;
        } else {
            spec["replicas"] = json!(replicas);
        }
        let current = web.deployment().await?.spec;
        // An admission policy can deny even an update that changes nothing.
        if !is_autoscaled && current.replicas != replicas
            || json!(current.template)
                .to_string()
                .contains("belay.dev/restart")
        {
            web.patch(json!({ "spec": spec })).await?;
        }
    }
    Ok(())
}
