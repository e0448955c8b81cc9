//! Installs, upgrades and uninstalls the Helm release, and checks the result of each step.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use belay_e2e::world::eventually;
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use super::{NAMESPACE, SETTLED_WITHIN, Suite, busy};
use crate::tools::BELAY_NAMESPACE;

/// The annotations that `docs/operations/uninstall.md` lists as remaining, and the rollout counter of Kubernetes.
const REMAINING_ANNOTATIONS: [&str; 3] = [
    "belay.dev/handovers",
    "belay.dev/restart",
    "deployment.kubernetes.io/revision",
];

/// Name prefixes of the objects that the same page lists, and of those that Kubernetes creates in a namespace.
const REMAINING_OBJECTS: [&str; 6] = [
    "customresourcedefinition.apiextensions.k8s.io/",
    "lease.coordination.k8s.io/belay-controller",
    "configmap/kube-root-ca.crt",
    "serviceaccount/default",
    "event/",
    "event.events.k8s.io/",
];

pub(super) async fn install(suite: &Suite<'_>) -> anyhow::Result<()> {
    suite.log("Running helm install.");
    apply_chart(suite, &[]).await?;
    helm_test(suite).await
}

/// Upgrades the release with a value that replaces all of Belay's pods.
pub(super) async fn upgrade(suite: &Suite<'_>) -> anyhow::Result<()> {
    suite.log("Running helm upgrade.");
    let selector = "app.kubernetes.io/component in (webhook,controller)";
    let old_pods = suite.pods(BELAY_NAMESPACE, selector).await?;
    let flags =
        ["--set=webhook.podAnnotations.upgraded=yes,controller.podAnnotations.upgraded=yes"];
    apply_chart(suite, &flags).await?;
    eventually(
        "the upgrade to replace Belay's pods",
        SETTLED_WITHIN,
        async || {
            let pods = suite.pods(BELAY_NAMESPACE, selector).await?;
            for pod in &pods {
                ensure!(
                    old_pods.iter().all(|old| old.uid != pod.uid),
                    "the old pod {} still exists",
                    pod.name
                );
                ensure!(pod.ready, "the pod {} is not ready", pod.name);
            }
            ensure!(
                !pods.is_empty() && pods.len() == old_pods.len(),
                "{} pods replaced {}",
                pods.len(),
                old_pods.len()
            );
            Ok(())
        },
    )
    .await?;
    helm_test(suite).await
}

async fn apply_chart(suite: &Suite<'_>, flags: &[&str]) -> anyhow::Result<()> {
    let scope = format!("--set=scope.namespaces={{{NAMESPACE}}}");
    let only_detach = "--set=evictionHold.restart.enabled=false,evictionHold.scale.enabled=false,evictionHold.detach.enabled=true";
    let busy_hints = format!("--set-json=busyHints={}", busy::helm_values());
    let mut flags = [flags, &[&busy_hints]].concat();
    if suite.args.scoped {
        flags.extend([&scope, only_detach]);
    }
    suite
        .tools
        .install_belay(&suite.chart, &suite.args.image, &flags)
        .await
}

async fn helm_test(suite: &Suite<'_>) -> anyhow::Result<()> {
    suite.log("Running helm test.");
    suite
        .tools
        .helm(&["test", "belay", "--namespace", BELAY_NAMESPACE])
        .ok()
        .await
        .map(drop)
}

/// Uninstalls the release, and checks that only the documented objects and annotations remain.
pub(super) async fn uninstall(
    suite: &Suite<'_>,
    original_workloads: &BTreeMap<String, Value>,
) -> anyhow::Result<()> {
    suite.log("Running helm uninstall.");
    suite.tools.uninstall_belay().await?;
    let current_workloads = workloads(suite).await?;
    for (name, original) in original_workloads {
        let current = current_workloads.get(name).unwrap_or(&Value::Null);
        ensure!(
            current == original,
            "the Deployment {name} was changed from {original} to {current}"
        );
    }
    for pod in suite.pods(NAMESPACE, "app").await? {
        let mut keys = pod.pod.labels().keys().chain(pod.pod.annotations().keys());
        let leftover = keys.find(|key| {
            key.contains("belay.dev/") && !REMAINING_ANNOTATIONS.contains(&key.as_str())
        });
        ensure!(
            leftover.is_none(),
            "the pod {} still has {leftover:?}",
            pod.name
        );
    }
    // The garbage collector deletes pods and other dependents after Helm has returned.
    eventually(
        "Belay's objects to be deleted",
        SETTLED_WITHIN,
        async || {
            let mut objects =
                list_all(suite, &["--namespaced"], &["--namespace", BELAY_NAMESPACE]).await?;
            objects.extend(
                list_all(
                    suite,
                    &[],
                    &[
                        "--all-namespaces",
                        "--selector=app.kubernetes.io/name=belay",
                    ],
                )
                .await?,
            );
            objects.retain(|object| {
                !REMAINING_OBJECTS
                    .iter()
                    .any(|prefix| object.starts_with(prefix))
            });
            ensure!(objects.is_empty(), "these objects remain: {objects:?}");
            Ok(())
        },
    )
    .await
}

/// Returns the names of the objects of every resource type that `type_flags` selects.
async fn list_all(
    suite: &Suite<'_>,
    type_flags: &[&str],
    get_flags: &[&str],
) -> anyhow::Result<BTreeSet<String>> {
    let args = [
        &["api-resources", "--verbs=list,delete", "--output=name"],
        type_flags,
    ]
    .concat();
    let types = suite
        .tools
        .kubectl(&args)
        .ok()
        .await?
        .lines()
        .collect::<Vec<_>>()
        .join(",");
    let objects = suite
        .tools
        .kubectl(&[&["get", &types, "--output=name"], get_flags].concat())
        .ok()
        .await?;
    Ok(objects.lines().map(str::to_owned).collect())
}

/// Returns the parts of the suite's Deployments that Belay must not change permanently, by name.
pub(super) async fn workloads(suite: &Suite<'_>) -> anyhow::Result<BTreeMap<String, Value>> {
    let api: Api<Deployment> = Api::namespaced(suite.client.clone(), NAMESPACE);
    let mut workloads = BTreeMap::new();
    for mut deployment in api.list(&ListParams::default()).await? {
        for metadata in [
            &mut deployment.metadata,
            deployment.spec.template.metadata.get_or_insert_default(),
        ] {
            let annotations = metadata.annotations.get_or_insert_default();
            annotations.retain(|key, _| !REMAINING_ANNOTATIONS.contains(&key.as_str()));
        }
        let parts = json!({"labels": deployment.labels(), "annotations": deployment.annotations(), "spec": deployment.spec});
        workloads.insert(deployment.name_any(), parts);
    }
    Ok(workloads)
}
