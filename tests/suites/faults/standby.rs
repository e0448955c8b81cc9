//! If a webhook replica does not respond, the pod is still held: by a standby webhook entry, which makes the API server
//! call the webhook again, or by a PodDisruptionBudget while `trigger: OnDoom` starts the handover.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Namespace, Paused};

use crate::faults::stage::{PATIENCE, Scene, fault, finally, scale};
use crate::support::{SOON, evict};

#[test]
fn standby_entry_holds_eviction_when_a_replica_hangs() {
    fault("standby", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "onBlocked: Wait").await?;
        ns.quota(1).await?;
        // The API server reuses its last connection, so one of the two requests below reaches the paused replica.
        let mut denials = vec![evict(ns, &scene.victim.name).await?.context("an eviction was allowed")?];
        for replica in belay.webhook_pods().await? {
            belay.wait_until_available(PATIENCE).await?;
            belay.wait_for_endpoints(SOON).await?;
            let _paused = Paused::stop(&replica)?;
            denials.push(evict(ns, &scene.victim.name).await?.context("an eviction was allowed")?);
        }
        ensure!(denials.iter().any(|refusal| refusal.contains(".eviction.hold")), "no standby used: {denials:#?}");
        ns.thaw().await?;
        scene.ensure_handed_over(ns).await
    });
}

#[test]
fn pdb_and_on_doom_hand_over_a_pod_without_a_webhook() {
    fault("budget", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "trigger: OnDoom").await?;
        ns.kubectl(["create", "poddisruptionbudget", "web", "--selector=app=web", "--min-available=1"]).ok().await?;
        let body = async {
            scale(ns, belay, "webhook", 0).await?;
            let gate = scene.web.block_readiness();
            let drain = scene.drain(ns).await?;
            drain.line("disruption budget", SOON).await?;
            gate.open();
            let exit = drain.exit(PATIENCE).await?;
            ensure!(exit.success() && exit.text().contains("disruption budget"), "{exit}");
            scene.ensure_handed_over(ns).await
        };
        finally(Box::pin(body), scale(ns, belay, "webhook", 2)).await
    });
}
