//! If a webhook replica does not respond, the pod is still held: by a standby webhook entry, which makes the API server
//! call the webhook again, or by a PodDisruptionBudget while `trigger: OnDoom` starts the handover.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{Belay, Expected, Namespace, Paused};

use crate::faults::stage::{PATIENCE, Scene, fault, finally, scale};
use crate::support::{SOON, events_with, evict_until_allowed, hold_in_phase, protected_web};

#[test]
fn standby_entry_holds_eviction_when_a_replica_hangs() {
    fault("standby", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "onBlocked: Wait").await?;
        ns.quota(1).await?;
        // The API server reuses its last connection, so one of the two requests below reaches the paused replica.
        let victim = &scene.victim.name;
        ns.wait_for_dry_runs(victim, Expected::Held, SOON).await?;
        let mut denials = vec![ns.request_eviction(victim).await?.into_denial()?];
        for replica in belay.webhook_pods().await? {
            belay.wait_until_available(PATIENCE).await?;
            belay.wait_for_endpoints(SOON).await?;
            let _paused = Paused::stop(&replica)?;
            denials.push(ns.request_eviction(victim).await?.into_denial()?);
        }
        ensure!(
            denials
                .iter()
                .any(|denial| denial.message.contains(".eviction.hold")),
            "no standby used: {denials:#?}"
        );
        ns.thaw().await?;
        scene.ensure_handed_over(ns).await
    });
}

#[test]
fn pdb_and_on_doom_hand_over_a_pod_without_a_webhook() {
    fault("budget", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "trigger: OnDoom").await?;
        ns.kubectl([
            "create",
            "poddisruptionbudget",
            "web",
            "--selector=app=web",
            "--min-available=1",
        ])
        .ok()
        .await?;
        let body = async {
            scale(ns, belay, "webhook", 0).await?;
            let gate = scene.web.block_readiness();
            let drain = scene.drain(ns).await?;
            drain.line("disruption budget", SOON).await?;
            gate.open();
            let exit = drain.exit(PATIENCE).await?;
            ensure!(
                exit.success() && exit.text().contains("disruption budget"),
                "{exit}"
            );
            scene.ensure_handed_over(ns).await
        };
        finally(Box::pin(body), scale(ns, belay, "webhook", 2)).await
    });
}

#[test]
fn eviction_without_a_webhook_is_reported_with_and_without_a_hold() {
    fault("bypassed", async |ns: &Namespace, belay: &Belay| {
        ns.nodes(2).await?;
        let (web, held) = protected_web(ns.web("web"), "handover: Auto").await?;
        let (_, unheld) = protected_web(ns.web("api"), "handover: Auto").await?;
        let counted = async || {
            let (name, labels) = ("belay_unprotected_evictions_total", r#"outcome="Bypassed""#);
            belay
                .metric_sum(&belay.controller_pods().await?, name, labels)
                .await
        };
        let (before, _gate) = (counted().await?, web.block_readiness());
        ns.evict(&held.name, Expected::Held).await?;
        hold_in_phase(ns, &held, "Active").await?;
        ns.cordon(&held.node).await?;
        ns.cordon(&unheld.node).await?;
        let body = async {
            scale(ns, belay, "webhook", 0).await?;
            for (workload, pod) in [("web", &held), ("api", &unheld)] {
                evict_until_allowed(ns, pod).await?;
                events_with(ns, workload, &["EvictedWithoutHandover"]).await?;
            }
            ensure!(
                counted().await? == before + 2,
                "the metric went from {before} to {}",
                counted().await?
            );
            Ok(())
        };
        finally(Box::pin(body), scale(ns, belay, "webhook", 2)).await
    });
}
