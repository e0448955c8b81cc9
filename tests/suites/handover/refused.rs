//! Cases in which a drain adds no replicas, and how Belay reports them.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::Namespace;

use crate::handover::scene::{Scene, only_node, web};
use crate::handover::stage::handover;
use crate::handover::surge::{self, written_by_belay};
use crate::support::{SOON, condition, holds, policy};

#[test]
fn recreate_strategy_is_unsupported_with_scale() {
    handover("recreate", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = web(ns, 1).recreate().create().await?;
        web.available(SOON).await?;
        ns.apply(&policy("web", "handover: Scale")).await?;
        condition(ns, "web", "TargetSupported", "False", "Recreate").await?;
        condition(ns, "web", "Protected", "False", "Recreate").await?;
        let described = ns.kubectl(["describe", "handoverpolicy", "web"]).ok().await?;
        ensure!(described.contains("Recreate"), "{described}");

        let node = only_node(&web.pods().await?)?;
        ns.nodes(1).await?;
        let exit = ns.drain(&node, &["--timeout=120s"]).await?.exit(SOON).await?;
        ensure!(exit.success() && exit.text().contains("belay: not protected (Recreate)"), "{exit}");
        ensure!(!exit.text().contains("will retry"), "{exit}");
        ensure!(holds(ns).await?.is_empty());
        ensure!(written_by_belay(ns, "deployments", "replicas")?.is_empty(), "Belay scaled the Deployment");
        surge::ensure_none(ns, "deployment", "web").await
    });
}

#[test]
fn dry_run_drain_reports_hold_without_scaling() {
    handover("dry-run", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(web(ns, 3), "handover: Scale").await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(1).await?;
        let generation = scene.web.deployment().await?.metadata.generation;
        let exit = ns.drain(&node, &["--dry-run=server"]).await?.exit(SOON).await?;
        ensure!(exit.success() && exit.text().contains("would be held"), "{exit}");
        ns.throughout_and_after_reconcile("the dry run has no effect", "web", Duration::from_secs(3), async || {
            ensure!(holds(ns).await?.is_empty(), "a hold was recorded");
            ensure!(scene.web.deployment().await?.metadata.generation == generation, "the Deployment changed");
            Ok(())
        })
        .await?;
        scene.ensure_served().await
    });
}
