//! The web server that `conformance` drains, and its HandoverPolicy.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::eventually;
use kube::api::DynamicObject;
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, Client};
use serde_json::{Value, json};

/// Seconds until the web server is ready. This is typical of a small service.
pub(crate) const STARTS_IN: u32 = 4;

/// Seconds that a terminating pod keeps serving, so that clients stop using it first. Every rollout needs this, with or
/// without Belay.
pub(crate) const PRE_STOP: u32 = 3;

/// Allows time for an existing cluster to pull images.
pub(crate) const AVAILABLE_WITHIN: Duration = Duration::from_mins(5);

/// Returns a single-replica Deployment and its Service, which listens on port 80.
pub(crate) fn manifest(name: &str, image: &str, port: u16, has_pre_stop: bool) -> Value {
    json!({"apiVersion": "v1", "kind": "List", "items": [deployment(name, image, port, has_pre_stop), service(name, port)]})
}

/// Returns a single-replica Deployment whose pods have the label `app=NAME`.
pub(crate) fn deployment(name: &str, image: &str, port: u16, has_pre_stop: bool) -> Value {
    let labels = json!({"app": name});
    let mut container = json!({
        "name": "web",
        "image": image,
        "ports": [{"containerPort": port}],
        // On a busy node, a starved pod or a probe timeout would make the pod unready, regardless of the drain.
        "resources": {"requests": {"cpu": "50m"}},
        "readinessProbe": {
            "httpGet": {"path": "/", "port": port},
            "initialDelaySeconds": STARTS_IN, "periodSeconds": 1, "timeoutSeconds": 5,
        },
    });
    if has_pre_stop {
        container["lifecycle"] = json!({"preStop": {"sleep": {"seconds": PRE_STOP}}});
    }
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": {
        "replicas": 1, "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}})
}

/// Returns a Service that forwards port 80 to the pods with the label `app=NAME`.
pub(crate) fn service(name: &str, port: u16) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": {
        "selector": {"app": name}, "ports": [{"port": 80, "targetPort": port}]}})
}

/// Returns a HandoverPolicy with the given `handover` mode for the Deployment `name`.
pub(crate) fn policy(name: &str, handover: &str) -> Value {
    json!({
        "apiVersion": "belay.dev/v1alpha1",
        "kind": "HandoverPolicy",
        "metadata": {"name": name},
        "spec": {"targetRef": {"name": name}, "handover": handover},
    })
}

/// Waits for the `Protected` condition of the HandoverPolicy `name`.
pub(crate) async fn wait_until_protected(
    client: &Client,
    namespace: &str,
    name: &str,
) -> anyhow::Result<()> {
    let policies = belay_api(client, namespace, "HandoverPolicy", "handoverpolicies");
    eventually(
        "Belay to protect the Deployment",
        AVAILABLE_WITHIN,
        async || {
            let policy = policies.get(name).await?;
            let mut conditions = policy.data["status"]["conditions"]
                .as_array()
                .into_iter()
                .flatten();
            let protected = conditions
                .any(|condition| condition["type"] == "Protected" && condition["status"] == "True");
            ensure!(protected, "its status is {}", policy.data["status"]);
            Ok(())
        },
    )
    .await
}

/// Returns the API of one of Belay's custom resources.
pub(crate) fn belay_api(
    client: &Client,
    namespace: &str,
    kind: &str,
    plural: &str,
) -> Api<DynamicObject> {
    let kind = GroupVersionKind::gvk("belay.dev", "v1alpha1", kind);
    Api::namespaced_with(
        client.clone(),
        namespace,
        &ApiResource::from_gvk_with_plural(&kind, plural),
    )
}
