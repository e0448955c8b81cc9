//! A surge continues if the node is uncordoned or the eviction client pauses.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::Namespace;

use crate::handover::scene::{Scene, handed_over, only_node, web};
use crate::handover::stage::handover;
use crate::handover::surge::{PATIENCE, up_and_back, written_by_belay};
use crate::support::{SOON, hold_of};

#[test]
fn uncordon_does_not_end_surge() {
    handover("uncordoned", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(web(ns, 3).ready_after(Duration::from_secs(10)), "handover: Scale").await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(1).await?;
        let drain = ns.drain(&node, &[]).await?;
        let record = scene.surged().await?;
        let since = record["since"].clone();
        // The client gives up, as Cluster Autoscaler does after two minutes.
        drain.kill();
        drain.exit(SOON).await?;
        ns.uncordon(&node).await?;
        // Wait longer than the surge pod takes to start, so that it is ready while no client requests an eviction.
        ns.throughout("the surge continues", Duration::from_secs(15), async || {
            let record = scene.surged().await?;
            ensure!(record["since"] == since, "the surge restarted: {record}");
            let replicas = scene.web.deployment().await?.spec.replicas;
            ensure!(replicas == Some(4), "{replicas:?} replicas");
            Ok(())
        })
        .await?;
        for victim in &scene.pods {
            let hold = hold_of(ns, victim).await?;
            ensure!(hold["spec"]["deadline"].is_string(), "{hold}");
        }
        // The client retries.
        let exit = ns.drain(&node, &["--timeout=120s"]).await?.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        for victim in &scene.pods {
            handed_over(ns, victim).await?;
        }
        let final_pods = scene.at_rest().await?;
        scene.ensure_moved(&final_pods, &[&node])?;
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == up_and_back(3), "{written:?}");
        scene.ensure_served().await
    });
}
