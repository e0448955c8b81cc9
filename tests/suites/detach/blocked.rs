//! Holds that end before their deadline of ten minutes, because waiting cannot help.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::Namespace;
use serde_json::json;

use crate::detach::stage::detach;
use crate::handover::scene::{Scene, only_node, web};
use crate::handover::surge::PATIENCE;
use crate::support::{SOON, condition, hold_of, protected};

#[test]
fn full_quota_is_reported_beforehand_and_allows_the_eviction_with_a_warning() {
    detach("quota", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let scene = Scene::create(web(ns, 1), "handover: Detach").await?;
        ns.quota(1).await?;
        condition(ns, "web", "Protected", "False", "QuotaExceeded").await?;
        let explained = ns
            .cluster()
            .belay()
            .await?
            .run(["explain", "deployment", &format!("{}/web", ns.name())])
            .await?;
        let explained = explained.ok().await?;
        ensure!(
            explained.contains("Protected: False (QuotaExceeded)"),
            "{explained}"
        );
        let exit = ns
            .drain(&only_node(&scene.pods)?, &[])
            .await?
            .exit(PATIENCE)
            .await?;
        let has_warning = exit
            .text()
            .lines()
            .any(|line| line.contains("handover failed") && line.contains("exceeded quota"));
        ensure!(exit.success() && has_warning, "{exit}");
        scene.at_rest().await?;
        ns.thaw().await?;
        protected(ns, "web").await
    });
}

#[test]
fn unschedulable_replacement_is_awaited_only_while_a_node_is_being_added() {
    detach("unschedulable", async |ns: &Namespace| {
        let nodes = ns.nodes(2).await?;
        let web = web(ns, 2).edit(|deployment| {
            let term =
                json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "web"}}});
            let affinity = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
            deployment.spec.template.spec.get_or_insert_default().affinity = serde_json::from_value(affinity).ok();
        });
        let scene = Scene::create(web, "handover: Auto").await?;
        ns.kubectl([
            "create",
            "poddisruptionbudget",
            "web",
            "--selector=app=web",
            "--max-unavailable=1",
        ])
        .ok()
        .await?;
        let victim = scene
            .pods
            .iter()
            .find(|pod| pod.node == nodes[0])
            .context("no pod on the first node")?;
        let drain = ns.drain(&victim.node, &[]).await?;
        drain.line("is unschedulable", SOON).await?;
        let pending = scene
            .web
            .pods()
            .await?
            .into_iter()
            .find(|pod| pod.node.is_empty())
            .context("no replacement")?;
        let nominated = json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": "nominated"}, "reason": "Nominated",
            "involvedObject": {"kind": "Pod", "namespace": ns.name(), "name": pending.name, "uid": pending.uid}});
        ns.apply(&nominated.to_string()).await?;
        ns.throughout("the pod is held", Duration::from_secs(65), async || {
            let status = hold_of(ns, victim).await?["status"].take();
            ensure!(status["outcome"].is_null(), "{status}");
            Ok(())
        })
        .await?;
        ns.kubectl(["delete", "event", "nominated"]).ok().await?;
        let exit = drain.exit(PATIENCE).await?;
        ensure!(
            exit.success() && exit.text().contains("made no progress"),
            "{exit}"
        );
        scene.availability.ensure_never_fewer_than(1)
    });
}
