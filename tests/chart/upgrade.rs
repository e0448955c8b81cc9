//! Tests the upgrade from an earlier chart: existing values remain valid, no object is removed, and pods restart only
//! for a known reason.
//!
//! `upgrade/manifest.yaml` is the earlier chart's render of `upgrade/values.yaml`, without hooks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::Namespace;
use serde_json::{Value, json};

use crate::chart::{self, Objects};
use crate::live::test_with_release;
use crate::program;

/// The namespace that the earlier manifest was rendered for.
const NAMESPACE: &str = "earlier-system";

/// The pod template fields that can differ from the earlier manifest. Each difference restarts all pods on upgrade, so
/// document the reason for any entry that you add. The checksum differs because the configuration file has new keys.
const ALLOWED_CHANGES: &[&str] = &[
    "/metadata/annotations/checksum~1config",
    // The earlier limit is too low for the initial list of 50,000 pods.
    "/spec/containers/0/resources/limits/memory",
    // With the earlier values, a webhook on a busy node misses its reviews.
    "/spec/containers/0/resources/requests/cpu",
];

/// The environment variables that the earlier manifest does not set.
const ADDED_VARIABLES: &[&str] = &[
    "BELAY_VALIDATING_CONFIGURATION",
    "BELAY_STANDBY_PODS",
    "BELAY_WEBHOOK_PODS",
];

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("upgrade")
}

fn values() -> Value {
    let text =
        std::fs::read_to_string(folder().join("values.yaml")).expect("the values can be read");
    chart::parse(&text).remove(0)
}

/// Reads the earlier chart's manifest.
fn manifest() -> String {
    std::fs::read_to_string(folder().join("manifest.yaml")).expect("the manifest can be read")
}

/// Renders the current chart with the same values.
fn render_current() -> Objects {
    let manifest = chart::template(&values(), &["--namespace", NAMESPACE, "--no-hooks"]);
    Objects::new(chart::parse(
        &manifest.unwrap_or_else(|error| panic!("the values are rejected: {error}")),
    ))
}

/// Returns a Deployment's pod template without the fields that can differ.
fn template(deployment: &Value) -> Value {
    let mut template = deployment["spec"]["template"].clone();
    for pointer in ALLOWED_CHANGES {
        if let Some(field) = template.pointer_mut(pointer) {
            *field = Value::Null;
        }
    }
    // With the earlier timeout, a slow webhook is removed from its Service.
    if let Some(probe) = template
        .pointer_mut("/spec/containers/0/readinessProbe")
        .and_then(Value::as_object_mut)
    {
        probe.remove("timeoutSeconds");
    }
    // The controller needs this label to tell the new webhook replicas from the earlier ones.
    if let Some(labels) = template["metadata"]["labels"].as_object_mut() {
        labels.remove("belay.dev/supports-detach");
    }
    if let Some(variables) = template
        .pointer_mut("/spec/containers/0/env")
        .and_then(Value::as_array_mut)
    {
        variables.retain(|variable| {
            !ADDED_VARIABLES
                .iter()
                .any(|added| variable["name"] == *added)
        });
    }
    template
}

#[test]
fn upgrade_keeps_objects_and_pod_templates() {
    // The version appears in the labels and in the image tag.
    let earlier = manifest().replace("0.1.0", env!("CARGO_PKG_VERSION"));
    // With the earlier default, no probe succeeds in an IPv6-only cluster.
    let earlier = earlier.replace("0.0.0.0:", "[::]:");
    let (before, after) = (Objects::new(chart::parse(&earlier)), render_current());
    let kept = after.names();
    let removed: Vec<String> = before
        .names()
        .into_iter()
        .filter(|name| !kept.contains(name))
        .collect();
    assert_eq!(removed, [] as [String; 0]);
    let mut compared = 0;
    for old in before.of_kind("Deployment") {
        let new = after.get(
            "Deployment",
            old["metadata"]["name"].as_str().expect("a name"),
        );
        assert_eq!(
            new["spec"]["selector"], old["spec"]["selector"],
            "a Deployment's selector is immutable"
        );
        assert_eq!(
            template(new),
            template(old),
            "the pod template changed; see ALLOWED_CHANGES"
        );
        compared += 1;
    }
    assert_eq!(compared, 2);
}

#[test]
fn belay_reads_the_earlier_configuration() {
    let before = Objects::new(chart::parse(&manifest()));
    let config = program::parse_config_map(before.get("ConfigMap", "earlier-config"));
    assert_eq!(config.eviction_hold.default_policy.namespaces, ["shop"]);
    assert_eq!(config.deletion_cost.node_pools, ["general"]);
}

/// Writes a chart that renders the earlier manifest for any values.
fn earlier_chart(folder: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(folder.join("templates"))?;
    let version = env!("CARGO_PKG_VERSION");
    std::fs::write(
        folder.join("Chart.yaml"),
        format!("apiVersion: v2\nname: belay\nversion: {version}\n"),
    )?;
    // The manifest contains no template syntax.
    std::fs::write(folder.join("templates/all.yaml"), manifest())
}

async fn deployments(ns: &Namespace) -> anyhow::Result<Vec<Value>> {
    let text = ns
        .cluster()
        .kubectl(["get", "deployments", "-n", NAMESPACE, "-o", "json"])
        .ok()
        .await?;
    let list: Value = serde_json::from_str(&text)?;
    let items = list["items"].as_array().cloned().unwrap_or_default();
    ensure!(
        items.len() == 2,
        "expected 2 Deployments, found {}",
        items.len()
    );
    Ok(items)
}

/// Returns the Deployments' rollout revisions, after the Deployment controller has observed the last change.
async fn revisions(ns: &Namespace) -> anyhow::Result<Vec<String>> {
    ns.eventually(
        "the Deployments are observed",
        Duration::from_secs(30),
        async || {
            let mut revisions = Vec::new();
            for deployment in deployments(ns).await? {
                let (observed, generation) = (
                    &deployment["status"]["observedGeneration"],
                    &deployment["metadata"]["generation"],
                );
                ensure!(
                    observed == generation,
                    "observed generation is {observed}, expected {generation}"
                );
                let revision =
                    &deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"];
                revisions.push(revision.as_str().context("no revision yet")?.to_owned());
            }
            Ok(revisions)
        },
    )
    .await
}

#[test]
fn upgrade_restarts_pods_only_if_configuration_changed() {
    assert!(!manifest().contains("{{"));
    let config = |objects: &Objects| {
        objects.get("ConfigMap", "earlier-config")["data"]["config.yaml"].clone()
    };
    let current_config = config(&render_current());
    let config_changed = config(&Objects::new(chart::parse(&manifest()))) != current_config;
    test_with_release("chart-earlier", async |ns: &Namespace| {
        let cluster = ns.cluster();
        let earlier = cluster.control_plane().work_dir().join("earlier-chart");
        earlier_chart(&earlier)?;
        let (earlier, current) = (
            earlier.display().to_string(),
            chart::folder().display().to_string(),
        );
        let common_args = ["belay", "--namespace", NAMESPACE, "--no-hooks"];
        let install = [
            &["install", "--create-namespace"],
            &common_args[..],
            &[&earlier, "-f", "-"],
        ]
        .concat();
        cluster
            .helm(install)
            .stdin(&values().to_string())
            .ok()
            .await?;
        let before = revisions(ns).await?;
        ensure!(before == ["1", "1"], "{before:?}");

        // `--reuse-values` omits the keys that are new.
        let reused = [
            &["upgrade"],
            &common_args[..],
            &[&current, "--reuse-values", "--dry-run=server"],
        ]
        .concat();
        cluster.helm(reused).ok().await?;

        // The command from docs/operations/upgrade.md.
        let upgrade = [
            &["upgrade"],
            &common_args[..],
            &[&current, "--reset-then-reuse-values"],
        ]
        .concat();
        cluster.helm(upgrade).ok().await?;
        let text = cluster
            .kubectl([
                "get",
                "configmap",
                "earlier-config",
                "-n",
                NAMESPACE,
                "-o",
                "json",
            ])
            .ok()
            .await?;
        let config_map: Value = serde_json::from_str(&text)?;
        ensure!(
            config_map["data"]["config.yaml"] == current_config,
            "{config_map}"
        );
        let after = revisions(ns).await?;
        let expected = if config_changed {
            ["2", "2"]
        } else {
            ["1", "1"]
        };
        ensure!(after == expected, "{after:?} instead of {expected:?}");

        cluster
            .helm([&["uninstall", "--wait"], &common_args[..]].concat())
            .ok()
            .await?;
        cluster
            .kubectl(["delete", "namespace", NAMESPACE, "--wait=false"])
            .ok()
            .await?;
        // The test's own namespace is not affected.
        ensure!(json!(ns.list("deployments").await?) == json!([]));
        Ok(())
    });
}
