//! `belay drain` alongside an installed Belay.

use anyhow::ensure;
use belay_e2e::availability::Availability;
use belay_e2e::world::{BELAY_USER_PREFIX, Namespace, test_alone};

use super::scene::{QUIET, Scene, ensure_detached, web};
use crate::support::{SOON, hold_of, protected_web};

#[test]
fn controller_and_cli_each_hand_over_their_own_pod() {
    test_alone("installed", async |ns: &Namespace| {
        ns.cluster().belay().await?;
        let scene = Scene::on_only_node(web(ns, "web")).await?;
        let (protected, held_pod) = protected_web(web(ns, "protected"), "handover: Detach").await?;
        ns.nodes(1).await?;
        let availability = Availability::watch(ns, "protected").await?;
        let gates = [scene.web.block_readiness(), protected.block_readiness()];

        let run = scene.operator.drain(&[&scene.node]).await?;
        run.event("Detached", &scene.pod.name).await?;
        let waiting = run.event("Waiting", "holding").await?;
        ensure!(
            waiting["pod"] == format!("{}/{}", ns.name(), held_pod.name),
            "{run}"
        );
        protected.unready_pod(SOON).await?;
        hold_of(ns, &held_pod).await?;
        // The controller need not reconcile an unprotected Deployment, so the other one shows that it is working.
        ns.throughout_and_after_reconcile(
            "the CLI's pod remains detached",
            "protected",
            QUIET,
            async || ensure_detached(ns, &scene.pod).await,
        )
        .await?;

        drop(gates);
        run.exits_with(0).await?;
        scene.ensure_moved(ns).await?;
        ensure!(protected.only_pod().await?.node != scene.node, "{run}");
        availability.ensure_never_fewer_than(1)?;
        for write in ns.writes_by(BELAY_USER_PREFIX)? {
            ensure!(write.name != scene.pod.name, "{write:?}");
        }
        scene.operator.ensure_only_evicted(&held_pod)
    });
}
