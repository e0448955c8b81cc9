//! Workloads that Restart and Scale cannot protect, and that `Auto` detaches.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::Namespace;
use serde_json::json;

use crate::detach::gitops::revert_drift;
use crate::detach::stage::detach;
use crate::handover::scene::{Scene, handed_over, only_node, web};
use crate::handover::surge::PATIENCE;
use crate::support::SOON;

/// Drains the pods' node without losing a request, and checks why they were detached.
async fn ensure_detached_because(
    scene: Scene<'_>,
    reason: &str,
    flags: &[&str],
) -> anyhow::Result<()> {
    let exit = scene
        .ns
        .drain(&only_node(&scene.pods)?, flags)
        .await?
        .exit(PATIENCE)
        .await?;
    ensure!(exit.success(), "{exit}");
    let status =
        handed_over(scene.ns, scene.pods.first().context("no pod")?).await?["status"].take();
    ensure!(
        status["method"] == "Detach" && status["methodReason"] == reason,
        "{status}"
    );
    scene.ensure_served().await
}

#[test]
fn paused_deployment_with_a_lossy_strategy() {
    detach("paused", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let scene = Scene::create(web(ns, 1).rolling(0, 1), "handover: Auto").await?;
        scene.web.patch(json!({"spec": {"paused": true}})).await?;
        ns.eventually("the policy shows the method", SOON, async || {
            let status = ns.get("handoverpolicy", "web").await?["status"].to_string();
            ensure!(
                status.contains("Auto uses Detach for web") && status.contains("Paused"),
                "{status}"
            );
            Ok(())
        })
        .await?;
        ensure_detached_because(scene, "Paused", &[]).await
    });
}

#[test]
fn deployment_whose_last_rollout_failed() {
    detach("failed-rollout", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let scene = Scene::create(web(ns, 1), "handover: Auto").await?;
        let never_ready =
            json!({"metadata": {"annotations": {"test.belay.dev/ready-after": "never"}}});
        scene
            .web
            .patch(json!({"spec": {"progressDeadlineSeconds": 1, "template": never_ready}}))
            .await?;
        let failed = "--for=jsonpath={.status.conditions[?(@.type==\"Progressing\")].reason}=ProgressDeadlineExceeded";
        ns.kubectl(["wait", "deployment/web", failed, "--timeout=60s"])
            .ok()
            .await?;
        ensure_detached_because(scene, "RolloutFailed", &[]).await
    });
}

#[test]
fn deployment_that_an_admission_policy_freezes() {
    detach("frozen", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let scene = Scene::create(web(ns, 1), "handover: Auto").await?;
        ns.freeze("web").await?;
        ensure_detached_because(scene, "Preferred", &[]).await?;
        ns.thaw().await
    });
}

/// With the pod's own grace period, the drain would take ten minutes.
#[test]
fn eviction_with_a_shorter_grace_period() {
    detach("grace", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let scene = Scene::create(ns.web("web").pre_stop(600).grace(600), "handover: Auto").await?;
        ensure_detached_because(scene, "Preferred", &["--grace-period=5"]).await
    });
}

#[test]
fn deployment_whose_drift_another_tool_reverts() {
    detach("reverted", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(web(ns, 2), "handover: Auto").await?;
        ns.nodes(1).await?;
        tokio::select! {
            result = revert_drift(ns, 2, Duration::ZERO) => result.and(Err(anyhow::anyhow!("the watch ended"))),
            result = Box::pin(ensure_detached_because(scene, "Preferred", &[])) => result,
        }
    });
}
