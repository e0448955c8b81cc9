//! Installing the real Belay from its chart, which the other suites depend on.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{self, Cluster, Namespace, Options};
use serde_json::json;

const SOON: Duration = Duration::from_secs(30);

#[test]
fn belay_is_installed_killed_and_uninstalled() {
    let cluster = Cluster::start(Options::default()).unwrap();
    world::test_on(&cluster, "belay", async |ns: &Namespace| {
        let started_at = std::time::Instant::now();
        let belay = ns.cluster().install_belay(json!({})).await?;
        println!(
            "belay installed after {:.1} s",
            started_at.elapsed().as_secs_f64()
        );
        let webhooks = belay.webhook_pods().await?;
        ensure!(
            webhooks.len() >= 2 && webhooks.iter().all(|pod| pod.ready),
            "{webhooks:?}"
        );
        ensure!(!belay.metrics(&webhooks[0]).await?.is_empty(), "no metrics");

        let leader = ns
            .eventually("a leader is elected", SOON, async || belay.leader().await)
            .await?;
        belay.kill(&leader)?;
        ns.eventually("the killed leader has restarted", SOON, async || {
            let pods = belay.controller_pods().await?;
            let leader_pod = pods.iter().find(|pod| pod.uid == leader.uid);
            let container_status =
                leader_pod.and_then(|pod| pod.pod.status.clone()?.container_statuses?.pop());
            ensure!(
                container_status.is_some_and(|status| status.restart_count == 1 && status.ready)
            );
            Ok(())
        })
        .await?;
        ns.eventually("a leader is elected again", SOON, async || {
            belay.leader().await
        })
        .await?;
        ensure!(!belay.logs().is_empty(), "no logs");
        belay.uninstall().await?;
        ensure!(
            belay
                .webhook_pods()
                .await?
                .iter()
                .all(|pod| pod.terminating)
        );
        Ok(())
    });
}
