//! Another client sets the replica count during a surge. Belay raises it again once, and gives up the second time.

use anyhow::ensure;
use belay_e2e::tools::Running;
use belay_e2e::world::{Namespace, PodInfo, ReadinessGate};
use serde_json::{Value, json};

use crate::handover::scene::{Scene, handed_over, spread, web};
use crate::handover::stage::handover;
use crate::handover::surge::{self, PATIENCE, written_by_belay};
use crate::support::{SOON, events, hold_of};

/// A workload during a surge. One of its three pods is being drained, and new pods are unready until `gate` opens.
struct Surging<'a> {
    scene: Scene<'a>,
    victim: PodInfo,
    drain: Running,
    gate: ReadinessGate,
    record: Value,
    /// The user's manifest, which specifies three replicas.
    user_manifest: String,
}

impl<'a> Surging<'a> {
    async fn begin(ns: &'a Namespace) -> anyhow::Result<Self> {
        ns.nodes(3).await?;
        let scene = Scene::create(spread(web(ns, 3)), "handover: Scale").await?;
        let spec = scene.web.deployment().await?.spec;
        let manifest_json = json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "web" }, "spec": spec });
        let user_manifest = manifest_json.to_string();
        ns.apply(&user_manifest).await?;
        ns.nodes(1).await?;
        let victim = scene.pods[0].clone();
        let gate = scene.web.block_readiness();
        let drain = ns.drain(&victim.node, &["--timeout=180s"]).await?;
        let record = scene.surged().await?;
        ensure!(
            record["renewed"].is_null() && record["base"] == 3,
            "{record}"
        );
        Ok(Self {
            scene,
            victim,
            drain,
            gate,
            record,
            user_manifest,
        })
    }

    /// Waits until Belay has raised the replica count again, to `replicas`.
    async fn wait_for_renewal(&self, replicas: i32) -> anyhow::Result<()> {
        let ns = self.scene.ns;
        ns.eventually("the surge is renewed", PATIENCE, async || {
            let record = self.scene.surged().await?;
            let deployment = ns.get("deployment", "web").await?;
            ensure!(
                deployment["spec"]["replicas"] == replicas && record["renewed"] == true,
                "{record}"
            );
            ensure!(
                record["since"] == self.record["since"],
                "the surge restarted: {record}, was {}",
                self.record
            );
            Ok(())
        })
        .await
    }
}

#[test]
fn surge_is_renewed_after_apply_resets_replicas() {
    handover("reset-once", async |ns: &Namespace| {
        let surging = Surging::begin(ns).await?;
        ns.apply(&surging.user_manifest).await?;
        surging.wait_for_renewal(4).await?;
        surging.gate.open();
        let exit = surging.drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        handed_over(ns, &surging.victim).await?;
        let final_pods = surging.scene.at_rest().await?;
        surging
            .scene
            .ensure_moved(&final_pods, &[&surging.victim.node])?;
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == [4, 4, 3], "{written:?}");
        surging.scene.ensure_served().await
    });
}

#[test]
fn second_replica_reset_ends_surge() {
    handover("reset-twice", async |ns: &Namespace| {
        let surging = Surging::begin(ns).await?;
        ns.apply(&surging.user_manifest).await?;
        surging.wait_for_renewal(4).await?;
        ns.apply(&surging.user_manifest).await?;
        ns.eventually(
            "the hold is Reverted and the surge record is removed",
            SOON,
            async || {
                let hold = hold_of(ns, &surging.victim).await?;
                ensure!(
                    hold["status"]["outcome"] == "Reverted",
                    "{}",
                    hold["status"]
                );
                surge::ensure_none(ns, "deployment", "web").await
            },
        )
        .await?;
        surging.gate.open();
        let exit = surging.drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        let final_pods = surging.scene.at_rest().await?;
        ensure!(
            final_pods.len() == 3 && final_pods.iter().all(|pod| pod.node != surging.victim.node),
            "{final_pods:?}"
        );
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == [4, 4], "{written:?}");
        let deployment_events = events(ns, "web").await?;
        ensure!(
            deployment_events
                .iter()
                .any(|event| event.starts_with("HandoverFailed")),
            "{deployment_events:#?}"
        );
        let load_results = surging.scene.load.stop().await;
        ensure!(load_results.failed() == 0, "{load_results}");
        Ok(())
    });
}

#[test]
fn surge_continues_from_replica_count_set_by_user() {
    handover("scaled-meanwhile", async |ns: &Namespace| {
        let surging = Surging::begin(ns).await?;
        ns.nodes(2).await?;
        ns.kubectl(["scale", "deployment", "web", "--replicas=5"])
            .ok()
            .await?;
        surging.wait_for_renewal(6).await?;
        surging.gate.open();
        let exit = surging.drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        handed_over(ns, &surging.victim).await?;
        ns.eventually(
            "the Deployment has the five replicas that the user set",
            PATIENCE,
            async || {
                surge::ensure_none(ns, "deployment", "web").await?;
                let deployment = surging.scene.web.complete().await?;
                ensure!(
                    deployment.spec.replicas == Some(5),
                    "{:?}",
                    deployment.spec.replicas
                );
                let pods = surging.scene.web.pods().await?;
                ensure!(
                    pods.len() == 5 && pods.iter().all(|pod| pod.node != surging.victim.node),
                    "{pods:?}"
                );
                Ok(())
            },
        )
        .await?;
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == [4, 6, 5], "{written:?}");
        surging.scene.ensure_served().await
    });
}
