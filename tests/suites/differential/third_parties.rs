//! The other tools that act on a workload: appliers, a pod webhook, a queue and KEDA.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use belay_e2e::admission::Webhook;
use belay_e2e::availability::Availability;
use belay_e2e::keda;
use belay_e2e::world::{Namespace, PodInfo};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams};
use serde_json::{Value, json};

use super::case::{Mutation, Workload};
use super::manifests;

const CLUSTER_SCOPED: [&str; 3] = [
    "PersistentVolume",
    "PriorityClass",
    "MutatingWebhookConfiguration",
];

/// Applies an object server-side, without forcing conflicts.
pub(super) async fn apply(ns: &Namespace, object: &Value) -> anyhow::Result<()> {
    let parsed: DynamicObject = serde_json::from_value(object.clone())?;
    let kind = GroupVersionKind::try_from(parsed.types.context("the object has no kind")?)?;
    let resource = ApiResource::from_gvk(&kind);
    let is_global = CLUSTER_SCOPED.contains(&kind.kind.as_str());
    let api = if is_global {
        Api::all_with(ns.client(), &resource)
    } else {
        ns.custom(&resource)
    };
    let name = parsed.metadata.name.context("the object has no name")?;
    let applied = api
        .patch(&name, &PatchParams::apply("applier"), &Patch::Apply(object))
        .await;
    applied
        .map(drop)
        .with_context(|| format!("cannot apply {} {name}", kind.kind))
}

/// Installs or upgrades a Helm release whose chart has only this object.
pub(super) async fn helm_upgrade(ns: &Namespace, object: &Value) -> anyhow::Result<()> {
    let chart = ns
        .cluster()
        .control_plane()
        .work_dir()
        .join(format!("chart-{}", ns.name()));
    std::fs::create_dir_all(chart.join("templates"))?;
    std::fs::write(
        chart.join("Chart.yaml"),
        "apiVersion: v2\nname: app\nversion: 1.0.0\n",
    )?;
    std::fs::write(chart.join("templates/app.yaml"), format!("{object:#}"))?;
    let args = [
        "upgrade",
        "--install",
        "app",
        &chart.to_string_lossy(),
        "--namespace",
        ns.name(),
    ];
    ns.cluster().helm(args).ok().await.map(drop)
}

/// Serves and registers a webhook that mutates each update of the workload's pods.
pub(super) async fn mutate_pods(
    ns: &Namespace,
    workload: &Workload,
    mutation: Mutation,
) -> anyhow::Result<Webhook> {
    let respond = move |request: Value| {
        let (path, value) = match mutation {
            Mutation::Spec => (
                "/spec/containers/0/env",
                json!([{"name": "INJECTED", "value": "true"}]),
            ),
            Mutation::Label => (
                "/metadata/labels/example.com~1request",
                request["uid"].clone(),
            ),
            Mutation::Annotation => (
                "/metadata/annotations/example.com~1request",
                request["uid"].clone(),
            ),
        };
        let operations = ByteString(
            json!([{"op": "add", "path": path, "value": value}])
                .to_string()
                .into_bytes(),
        );
        std::future::ready(json!({"allowed": true, "patchType": "JSONPatch", "patch": operations}))
    };
    let server = Webhook::respond(ns, &format!("{}-webhook", workload.name), respond).await?;
    let webhooks = json!({"webhooks": [{
        "name": "pods.example.com",
        "clientConfig": server.client_config,
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["pods"]}],
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": ns.name()}},
        "objectSelector": manifests::selector(workload),
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
    }]});
    let (version, name) = (
        "admissionregistration.k8s.io/v1",
        manifests::global_name(ns, workload),
    );
    apply(
        ns,
        &manifests::object(version, "MutatingWebhookConfiguration", &name, webhooks),
    )
    .await?;
    Ok(server)
}

/// Removes the scheduling gate of a pod whenever fewer than `limit` admitted pods exist. Never returns.
pub(super) async fn run_queue(api: Api<Pod>, pods: Arc<Availability>, limit: usize) {
    let mut admitted: Vec<String> = Vec::new();
    loop {
        let pods = pods.pods();
        admitted.retain(|uid| pods.iter().any(|pod| pod.uid == *uid));
        let next = pods
            .iter()
            .find(|pod| !pod.terminating && !admitted.contains(&pod.uid));
        if let Some(pod) = next.filter(|_| admitted.len() < limit) {
            let patch = Patch::Merge(json!({"spec": {"schedulingGates": null}}));
            // A failed patch is repeated in the next round.
            let result = api.patch(&pod.name, &PatchParams::default(), &patch).await;
            admitted.extend(result.is_ok().then(|| pod.uid.clone()));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

pub(super) fn is_gated(pod: &PodInfo) -> bool {
    pod.pod.spec.iter().any(|spec| {
        spec.scheduling_gates
            .as_ref()
            .is_some_and(|gates| !gates.is_empty())
    })
}

/// Reports that KEDA failed to create the autoscaler of a ScaledObject.
pub(super) async fn fail_scaled_object(ns: &Namespace, name: &str) -> anyhow::Result<()> {
    let condition =
        json!({"type": "Ready", "status": "False", "reason": "ScaledObjectCheckFailed"});
    let patch = Patch::Merge(json!({"status": {"conditions": [condition]}}));
    ns.custom(&keda::scaled_objects())
        .patch_status(name, &PatchParams::default(), &patch)
        .await?;
    Ok(())
}
