//! Kills the leader after each write of a Detach handover. No client retries, so only Belay can remove the pod.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{Belay, Expected, Namespace};

use crate::detach::stage::{detached, gone};
use crate::faults::stage::{PATIENCE, RevokedPermission, Scene, fault, finally};
use crate::support::hold_in_phase;

async fn kill_leader(belay: &Belay) -> anyhow::Result<()> {
    belay.wait_until_available(PATIENCE).await?;
    belay.kill(&belay.leader().await?)
}

#[test]
fn leader_killed_after_each_write_leaves_no_detached_pod() {
    fault("detach", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(
            ns,
            Duration::from_secs(1),
            "handover: Detach\nonBlocked: Wait",
        )
        .await?;
        // The replacement is unschedulable until the test adds a node.
        for node in ns
            .list("nodes")
            .await?
            .iter()
            .filter_map(|node| node["metadata"]["name"].as_str())
        {
            if node.starts_with(&format!("{}-node-", ns.name())) {
                ns.cordon(node).await?;
            }
        }
        let to_detach = RevokedPermission::revoke(ns, "controller", "patch", "pods").await?;
        let after_hold_update = async {
            ns.evict(&scene.victim.name, Expected::Held).await?;
            hold_in_phase(ns, &scene.victim, "Active").await?;
            kill_leader(belay).await
        };
        finally(after_hold_update, to_detach.restore()).await?;

        let to_evict =
            RevokedPermission::revoke(ns, "controller", "create", "pods/eviction").await?;
        let after_detachment_and_release = async {
            detached(ns, &scene.victim).await?;
            kill_leader(belay).await?;
            belay.wait_until_available(PATIENCE).await?;
            ns.nodes(1).await?;
            hold_in_phase(ns, &scene.victim, "Released").await?;
            belay.kill(&belay.leader().await?)
        };
        finally(Box::pin(after_detachment_and_release), to_evict.restore()).await?;

        gone(ns, &scene.victim).await?;
        let load_results = scene.load.stop().await;
        ensure!(load_results.failed() == 0, "{load_results}");
        Ok(())
    });
}
