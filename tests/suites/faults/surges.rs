//! Kills the leader in each phase of a surge (the replicas that a Scale handover adds). The next leader resumes from
//! the cluster's state, availability never drops, and the replica count is restored once.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::tools::Running;
use belay_e2e::world::{Belay, Namespace, PodInfo};

use crate::faults::stage::{
    CONTROLLER, PATIENCE, RevokedPermission, fault, finally, wait_for_other_leader,
};
use crate::handover::scene::{Scene, spread, web};
use crate::handover::surge::{up_and_back, written_by_belay};
use crate::support::{hold_in_phase, hold_of};

/// The permission to raise and restore the replica count.
const PATCH_DEPLOYMENTS: (&str, &str) = ("patch", "deployments.apps");

/// The permission to update a hold's status, which is required to release it.
const PATCH_HOLD_STATUS: (&str, &str) = ("patch", "evictionholds.belay.dev/status");

/// A workload with three pods, one of which is about to be evicted.
struct Surge<'a> {
    ns: &'a Namespace,
    scene: Scene<'a>,
    victim: PodInfo,
}

impl<'a> Surge<'a> {
    async fn create(ns: &'a Namespace) -> anyhow::Result<Self> {
        ns.nodes(3).await?;
        let scene = Scene::create(
            spread(web(ns, 3).ready_after(Duration::from_secs(1))),
            "handover: Scale\nonBlocked: Wait",
        )
        .await?;
        ns.nodes(1).await?;
        let victim = scene.pods.first().context("no pod")?.clone();
        Ok(Self { ns, scene, victim })
    }

    async fn drain(&self) -> anyhow::Result<Running> {
        self.ns.drain(&self.victim.node, &["--timeout=240s"]).await
    }

    /// Waits until the surge pod exists and its readiness equals `ready`.
    async fn wait_for_surge_pod(&self, ready: bool) -> anyhow::Result<PodInfo> {
        self.ns
            .eventually(
                &format!("a surge pod exists with ready: {ready}"),
                PATIENCE,
                async || {
                    let pods = self.scene.web.pods().await?;
                    let candidate = pods
                        .into_iter()
                        .find(|pod| self.scene.pods.iter().all(|known| known.uid != pod.uid));
                    let surge_pod = candidate.context("no surge pod yet")?;
                    ensure!(
                        surge_pod.ready == ready,
                        "{} is ready: {}",
                        surge_pod.name,
                        surge_pod.ready
                    );
                    Ok(surge_pod)
                },
            )
            .await
    }

    /// Returns how many of the controller's Deployment writes were forbidden.
    fn forbidden_writes(&self) -> anyhow::Result<usize> {
        let writes = self.ns.writes_by(CONTROLLER)?;
        let denied = writes.iter().filter(|write| write.code == 403);
        Ok(denied
            .filter(|write| write.resource == "deployments")
            .count())
    }

    /// Waits until another of the controller's Deployment writes is forbidden.
    async fn wait_for_forbidden_write(&self) -> anyhow::Result<()> {
        let before = self.forbidden_writes()?;
        self.ns
            .eventually(
                "a replica count update is forbidden",
                PATIENCE,
                async || {
                    ensure!(self.forbidden_writes()? > before, "no new attempt");
                    Ok(())
                },
            )
            .await
    }

    /// Checks that the drain completes, only the held pod was removed, and availability never dropped.
    async fn ensure_completed(self, drain: Running) -> anyhow::Result<()> {
        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        let hold = hold_in_phase(self.ns, &self.victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        let final_pods = self.scene.at_rest().await?;
        let on_drained_node = final_pods.iter().find(|pod| pod.node == self.victim.node);
        ensure!(
            on_drained_node.is_none(),
            "{on_drained_node:?} is on the drained node"
        );
        let written = written_by_belay(self.ns, "deployments", "replicas")?;
        ensure!(written == up_and_back(3), "{written:?}");
        self.scene.ensure_served().await
    }
}

#[test]
fn leader_killed_before_scaling_up_scales_up_once() {
    fault("surge-recorded", async |ns: &Namespace, belay: &Belay| {
        let surge = Surge::create(ns).await?;
        let permission =
            RevokedPermission::revoke(ns, "controller", PATCH_DEPLOYMENTS.0, PATCH_DEPLOYMENTS.1)
                .await?;
        let body = async {
            let drain = surge.drain().await?;
            surge.wait_for_forbidden_write().await?;
            hold_of(ns, &surge.victim).await?;
            belay.kill(&belay.leader().await?)?;
            Ok(drain)
        };
        let drain = finally(body, permission.restore()).await?;
        surge.ensure_completed(drain).await
    });
}

#[test]
fn standby_resumes_a_surge_whose_pod_is_starting() {
    fault("surge-starting", async |ns: &Namespace, belay: &Belay| {
        let surge = Surge::create(ns).await?;
        let gate = surge.scene.web.block_readiness();
        let drain = surge.drain().await?;
        surge.scene.surged().await?;
        surge.wait_for_surge_pod(false).await?;
        let lost = belay.leader().await?;
        belay.force_delete(&lost).await?;
        wait_for_other_leader(ns, belay, &lost).await?;
        gate.open();
        surge.ensure_completed(drain).await
    });
}

#[test]
fn leader_killed_with_surge_pod_available_releases_the_hold() {
    fault("surge-available", async |ns: &Namespace, belay: &Belay| {
        let surge = Surge::create(ns).await?;
        let gate = surge.scene.web.block_readiness();
        let drain = surge.drain().await?;
        surge.scene.surged().await?;
        // The leader sees that the pod can be released but cannot write. This is the only external way to stop it at
        // this point.
        let permission =
            RevokedPermission::revoke(ns, "controller", PATCH_DEPLOYMENTS.0, PATCH_DEPLOYMENTS.1)
                .await?;
        gate.open();
        let body = async {
            surge.wait_for_surge_pod(true).await?;
            surge.wait_for_forbidden_write().await?;
            belay.kill(&belay.leader().await?)?;
            Ok(())
        };
        finally(body, permission.restore()).await?;
        surge.ensure_completed(drain).await
    });
}

#[test]
fn leader_killed_after_scaling_back_completes_the_hold() {
    fault("surge-released", async |ns: &Namespace, belay: &Belay| {
        let surge = Surge::create(ns).await?;
        let gate = surge.scene.web.block_readiness();
        let drain = surge.drain().await?;
        surge.scene.surged().await?;
        let permission =
            RevokedPermission::revoke(ns, "controller", PATCH_HOLD_STATUS.0, PATCH_HOLD_STATUS.1)
                .await?;
        gate.open();
        let body = async {
            ns.eventually("the replica count is restored", PATIENCE, async || {
                let written = written_by_belay(ns, "deployments", "replicas")?;
                ensure!(written == up_and_back(3), "{written:?}");
                Ok(())
            })
            .await?;
            belay.kill(&belay.leader().await?)?;
            let hold = hold_of(ns, &surge.victim).await?;
            ensure!(hold["status"]["releasedAt"].is_null(), "{hold}");
            Ok(())
        };
        finally(body, permission.restore()).await?;
        surge.ensure_completed(drain).await
    });
}
