//! Which node removal signals start a handover without an eviction request.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Namespace, PodInfo, Workload};
use k8s_openapi::api::core::v1::{Node, Taint};
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::handover::scene::{Scene, handed_over, only_node, web};
use crate::handover::stage::{STABILITY, handover};
use crate::handover::surge::{up_and_back, written_by_belay};
use crate::support::{SOON, hold_of, holds, policy, protected, restarts};

/// Cluster Autoscaler's `PreferNoSchedule` taint for a node that it may remove later.
const SOFT_TAINT: &str = "DeletionCandidateOfClusterAutoscaler";

/// Cluster Autoscaler's taint for a node that it is about to remove.
const HARD_TAINT: &str = "ToBeDeletedByClusterAutoscaler";

async fn taint(ns: &Namespace, node: &str, taint: &str) -> anyhow::Result<()> {
    ns.kubectl(["taint", "node", node, taint, "--overwrite"])
        .ok()
        .await
        .map(drop)
}

/// Creates a single-replica workload that Belay restarts when its node is being removed.
async fn single_replica_on_doom(ns: &Namespace) -> anyhow::Result<(Workload, PodInfo)> {
    ns.nodes(1).await?;
    let web = web(ns, 1)
        .ready_after(Duration::from_secs(2))
        .create()
        .await?;
    web.available(SOON).await?;
    ns.apply(&policy("web", "trigger: OnDoom")).await?;
    protected(ns, "web").await?;
    let pod = web.only_pod().await?;
    ns.nodes(2).await?;
    Ok((web, pod))
}

/// Waits until one restart has moved the pod off its node without an eviction request.
async fn wait_until_moved(ns: &Namespace, web: &Workload, victim: &PodInfo) -> anyhow::Result<()> {
    let hold = handed_over(ns, victim).await?;
    ensure!(hold["spec"]["trigger"] == "Doom", "{}", hold["spec"]);
    ensure!(
        hold["spec"]["evictor"]
            .as_str()
            .unwrap_or_default()
            .is_empty(),
        "unexpected evictor: {}",
        hold["spec"]
    );
    let replacement = web.only_pod().await?;
    ensure!(
        replacement.node != victim.node && replacement.uid != victim.uid,
        "{replacement:?}"
    );
    ensure!(restarts(ns, "web").await? == 1 && holds(ns).await?.len() == 1);
    Ok(())
}

#[test]
fn cordon_moves_single_pod_before_drain() {
    handover("doom-restart", async |ns: &Namespace| {
        let (web, victim) = single_replica_on_doom(ns).await?;
        let load = ns.load("web", 50).await?;
        load.wait_for_successes(20, SOON).await?;
        ns.cordon(&victim.node).await?;
        wait_until_moved(ns, &web, &victim).await?;
        let exit = ns
            .drain(&victim.node, &["--timeout=60s"])
            .await?
            .exit(SOON)
            .await?;
        ensure!(
            exit.success() && !exit.text().contains("will retry"),
            "{exit}"
        );
        ensure!(
            restarts(ns, "web").await? == 1,
            "the drain restarted the Deployment again"
        );
        let load_results = load.stop().await;
        ensure!(load_results.failed() == 0, "{load_results}");
        Ok(())
    });
}

#[test]
fn cordon_moves_three_pods_in_turn() {
    handover("doom-scale", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let spec = "handover: Scale\ntrigger: OnDoom";
        let scene = Scene::create(web(ns, 3).ready_after(Duration::from_secs(2)), spec).await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(2).await?;
        let gate = scene.web.block_readiness();
        ns.cordon(&node).await?;
        let record = scene.surged().await?;
        ensure!(record["base"] == 3 && record["floor"] == 3, "{record}");
        ns.eventually("each pod has a hold with trigger Doom", SOON, async || {
            for victim in &scene.pods {
                let hold = hold_of(ns, victim).await?;
                ensure!(hold["spec"]["trigger"] == "Doom", "{}", hold["spec"]);
            }
            Ok(())
        })
        .await?;
        gate.open();
        // No client evicts the pods. A scale-down removes each one, and a new surge starts for the next.
        let final_pods = scene.at_rest().await?;
        scene.ensure_moved(&final_pods, &[&node])?;
        let written = written_by_belay(ns, "deployments", "replicas")?;
        ensure!(written == up_and_back(3).repeat(3), "{written:?}");
        scene.ensure_served().await
    });
}

#[test]
fn soft_taint_starts_no_handover() {
    handover("doom-soft", async |ns: &Namespace| {
        let (web, pod) = single_replica_on_doom(ns).await?;
        let generation = web.deployment().await?.metadata.generation;
        // Each taint outlasts `signalStability`, so only its kind can prevent a handover.
        for _ in 0..5 {
            ns.reconcile_after(
                "web",
                taint(ns, &pod.node, &format!("{SOFT_TAINT}=1:PreferNoSchedule")),
            )
            .await?;
            ensure_unchanged(
                ns,
                &web,
                &pod,
                generation,
                STABILITY + Duration::from_secs(1),
            )
            .await?;
            taint(ns, &pod.node, &format!("{SOFT_TAINT}-")).await?;
        }
        ensure_unchanged(ns, &web, &pod, generation, Duration::from_secs(2)).await
    });
}

#[test]
fn unstable_signal_starts_no_handover() {
    handover("doom-passing", async |ns: &Namespace| {
        let (web, pod) = single_replica_on_doom(ns).await?;
        let generation = web.deployment().await?.metadata.generation;
        let nodes: Api<Node> = Api::all(ns.client());
        let original_taints = nodes
            .get(&pod.node)
            .await?
            .spec
            .and_then(|spec| spec.taints)
            .unwrap_or_default();
        let signal = Taint {
            key: HARD_TAINT.to_owned(),
            effect: "NoSchedule".to_owned(),
            ..Taint::default()
        };
        let with_signal = [original_taints.clone(), vec![signal]].concat();
        // Each signal is shorter than `signalStability`, but their sum is longer. Patch the node directly, because
        // kubectl can take seconds on a loaded machine.
        for taints in [&with_signal, &original_taints].repeat(13) {
            let patch = Patch::Merge(json!({ "spec": { "taints": taints } }));
            nodes
                .patch(&pod.node, &PatchParams::default(), &patch)
                .await?;
            tokio::time::sleep(STABILITY / 12).await;
        }
        ensure_unchanged(
            ns,
            &web,
            &pod,
            generation,
            STABILITY + Duration::from_secs(1),
        )
        .await
    });
}

/// Checks that the workload does not change for the given duration, or in a reconcile after it.
async fn ensure_unchanged(
    ns: &Namespace,
    web: &Workload,
    pod: &PodInfo,
    generation: Option<i64>,
    duration: Duration,
) -> anyhow::Result<()> {
    ns.throughout_and_after_reconcile("the workload is unchanged", "web", duration, async || {
        ensure!(holds(ns).await?.is_empty(), "a hold was created");
        ensure!(
            web.deployment().await?.metadata.generation == generation,
            "the Deployment was changed"
        );
        ensure!(web.only_pod().await?.uid == pod.uid, "the pod was replaced");
        Ok(())
    })
    .await
}

#[test]
fn to_be_deleted_taint_starts_handover() {
    handover("doom-hard", async |ns: &Namespace| {
        let (web, victim) = single_replica_on_doom(ns).await?;
        taint(ns, &victim.node, &format!("{HARD_TAINT}=1:NoSchedule")).await?;
        wait_until_moved(ns, &web, &victim).await?;
        // Remove the taint and add it again. The workload no longer has a pod on the node.
        taint(ns, &victim.node, &format!("{HARD_TAINT}-")).await?;
        taint(ns, &victim.node, &format!("{HARD_TAINT}=1:NoSchedule")).await?;
        let replacement = web.only_pod().await?;
        let generation = web.deployment().await?.metadata.generation;
        ns.throughout_and_after_reconcile(
            "the replacement pod keeps running",
            "web",
            STABILITY + Duration::from_secs(2),
            async || {
                ensure!(
                    web.deployment().await?.metadata.generation == generation,
                    "the Deployment was changed"
                );
                ensure!(
                    web.only_pod().await?.uid == replacement.uid,
                    "the pod was replaced"
                );
                Ok(())
            },
        )
        .await
    });
}

#[test]
fn cordon_starts_no_handover_with_default_trigger() {
    handover("on-eviction", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(web(ns, 3), "handover: Scale").await?;
        let node = only_node(&scene.pods)?;
        let first = scene.pods.first().context("no pod")?;
        ns.nodes(1).await?;
        let generation = scene.web.deployment().await?.metadata.generation;
        ns.reconcile_after("web", ns.cordon(&node)).await?;
        ns.throughout_and_after_reconcile(
            "the workload is unchanged",
            "web",
            STABILITY + Duration::from_secs(2),
            async || {
                ensure!(holds(ns).await?.is_empty(), "a hold was created");
                ensure!(
                    scene.web.deployment().await?.metadata.generation == generation,
                    "the Deployment was changed"
                );
                Ok(())
            },
        )
        .await?;
        ensure!(ns.pod_info(&first.name).await?.ready);
        scene.ensure_served().await
    });
}
