//! How real eviction clients request evictions and handle denials.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::descheduler::Descheduler;
use belay_e2e::evictions::{self, EvictionAttempts, Table};
use belay_e2e::world::Namespace;

use crate::handover::scene::{Scene, only_node, wait_for_denied_retry, web};
use crate::handover::stage::handover;
use crate::handover::surge::PATIENCE;
use crate::support::hold_in_phase;

/// A taint that no pod tolerates and that is not a node removal signal.
const TAINT: &str = "example.com/retired";

/// The descheduler's interval, shortened for the test.
const INTERVAL: Duration = Duration::from_secs(5);

/// Checks that each original pod was handed over, and that `user` requested its eviction and was denied at first.
async fn ensure_held_then_handed_over(
    scene: &Scene<'_>,
    user: &str,
) -> anyhow::Result<Vec<EvictionAttempts>> {
    for victim in &scene.pods {
        let hold = hold_in_phase(scene.ns, victim, "Completed").await?;
        ensure!(
            hold["status"]["outcome"] == "HandedOver" && hold["spec"]["evictor"] == user,
            "{hold}"
        );
    }
    let asked = evictions::attempts(scene.ns)?;
    println!("{}", Table(&asked));
    ensure!(
        asked
            .iter()
            .all(|asked| asked.user == user && asked.deleted.is_none()),
        "{asked:#?}"
    );
    for victim in &scene.pods {
        let of_victim = asked.iter().find(|asked| asked.pod == victim.name);
        let of_victim =
            of_victim.with_context(|| format!("no eviction was requested for {}", victim.name))?;
        ensure!(
            of_victim
                .answers
                .first()
                .is_some_and(|(_, code)| *code == 429),
            "{of_victim:?}"
        );
    }
    Ok(asked)
}

#[test]
fn kubectl_drain_retries_until_eviction_is_allowed() {
    handover("kubectl", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(web(ns, 1), "").await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(1).await?;
        let gate = scene.web.block_readiness();
        let drain = ns.drain(&node, &["--timeout=120s"]).await?;
        wait_for_denied_retry(ns).await?;
        gate.open();
        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        let attempts = ensure_held_then_handed_over(&scene, "belay-admin").await?;
        ensure!(attempts[0].agent.starts_with("kubectl"), "{attempts:?}");
        scene.ensure_served().await
    });
}

#[test]
fn descheduler_retries_in_its_next_cycle() {
    handover("descheduler", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(
            web(ns, 3).ready_after(Duration::from_secs(2)),
            "handover: Scale",
        )
        .await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(2).await?;
        ns.kubectl(["taint", "node", &node, &format!("{TAINT}=:NoSchedule")])
            .ok()
            .await?;
        let gate = scene.web.block_readiness();
        let descheduler = Descheduler::start(ns, TAINT, INTERVAL, None).await?;
        wait_for_denied_retry(ns).await?;
        gate.open();
        let final_pods = ns
            .eventually("the descheduler has moved all pods", PATIENCE, async || {
                descheduler.log()?;
                let pods = scene.web.pods().await?;
                ensure!(
                    pods.len() == 3 && pods.iter().all(|pod| pod.ready && pod.node != node),
                    "{pods:?}"
                );
                Ok(pods)
            })
            .await?;
        scene.at_rest().await?;
        scene.ensure_moved(&final_pods, &[&node])?;
        let attempts = ensure_held_then_handed_over(&scene, &Descheduler::user()).await?;
        let log = descheduler.log()?;
        ensure!(
            log.contains("belay: holding"),
            "the descheduler's log does not contain the denial:\n{log}"
        );
        let (min_interval, _) = attempts[0]
            .retry_intervals()
            .context("the descheduler did not retry")?;
        ensure!(
            min_interval.as_secs_f64() >= INTERVAL.as_secs_f64() - 1.0,
            "the descheduler retried after {min_interval:#}"
        );
        descheduler.stop().await;
        scene.ensure_served().await
    });
}
