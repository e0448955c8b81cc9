//! Belay finishes the handovers if the node is uncordoned and the eviction client stops.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::Namespace;

use crate::handover::scene::{Scene, handed_over, only_node, web};
use crate::handover::stage::handover;
use crate::handover::surge::{up_and_back, written_by_belay};
use crate::support::{SOON, holds};

#[test]
fn uncordon_does_not_end_surge() {
    handover("uncordoned", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(
            web(ns, 3).ready_after(Duration::from_secs(1)),
            "handover: Scale",
        )
        .await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(1).await?;
        let gate = scene.web.block_readiness();
        let drain = ns.drain(&node, &[]).await?;
        ns.eventually("all pods are held", SOON, async || {
            ensure!(holds(ns).await?.len() == scene.pods.len());
            Ok(())
        })
        .await?;
        // The client gives up, as Cluster Autoscaler does after two minutes.
        drain.kill();
        drain.exit(SOON).await?;
        ns.uncordon(&node).await?;
        gate.open();
        for victim in &scene.pods {
            handed_over(ns, victim).await?;
        }
        let final_pods = scene.at_rest().await?;
        scene.ensure_moved(&final_pods, &[&node])?;
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == up_and_back(3).repeat(3), "{written:?}");
        scene.ensure_served().await
    });
}
