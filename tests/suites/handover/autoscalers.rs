//! Workloads with an autoscaler. Belay surges by raising the autoscaler's minimum, and restores it afterwards.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::keda::Keda;
use belay_e2e::world::{Expected, Namespace, Workload};

use crate::handover::scene::{Scene, handed_over, only_node, web};
use crate::handover::stage::handover;
use crate::handover::surge::{self, PATIENCE, written_by_belay};
use crate::support::{SOON, condition, evict_until_allowed, holds, policy, protected};

/// Creates a HorizontalPodAutoscaler for Deployment `web`. There is no metrics server, so it only enforces its bounds.
async fn create_hpa(ns: &Namespace, minimum: i32, maximum: i32) -> anyhow::Result<()> {
    ns.apply(&format!(
        "apiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\nmetadata: {{name: web}}\nspec:\n  minReplicas: \
         {minimum}\n  maxReplicas: {maximum}\n  scaleTargetRef: {{apiVersion: apps/v1, kind: Deployment, name: web}}\n  \
         metrics: [{{type: Resource, resource: {{name: cpu, target: {{type: Utilization, averageUtilization: 60}}}}}}]"
    ))
    .await
}

/// Waits until the HorizontalPodAutoscaler has been reconciled.
async fn wait_for_autoscaler(ns: &Namespace, name: &str) -> anyhow::Result<()> {
    ns.eventually(
        &format!("the autoscaler {name} is reconciled"),
        SOON,
        async || {
            let autoscaler = ns.get("horizontalpodautoscaler", name).await?;
            let conditions = autoscaler["status"]["conditions"]
                .as_array()
                .into_iter()
                .flatten();
            ensure!(
                conditions
                    .clone()
                    .any(|condition| condition["type"] == "AbleToScale"),
                "{}",
                autoscaler["status"]
            );
            Ok(())
        },
    )
    .await
}

/// Drains the Deployment's only node, and checks the writes to its autoscaler and the final state.
async fn drain_and_check_handover(
    scene: Scene<'_>,
    scaler_resource: &str,
    field: &str,
    minimum: i64,
) -> anyhow::Result<()> {
    let ns = scene.ns;
    let node = only_node(&scene.pods)?;
    ns.nodes(2).await?;
    let gate = scene.web.block_readiness();
    let drain = ns.drain(&node, &["--timeout=180s"]).await?;
    let record = surge::begun(ns, scaler_resource, "web").await?;
    ensure!(
        record["original"] == minimum && record["base"] == 3,
        "{record}"
    );
    surge::ensure_none(ns, "deployment", "web").await?;
    gate.open();
    let exit = drain.exit(PATIENCE).await?;
    ensure!(exit.success(), "{exit}");
    ns.eventually("the minimum is restored", SOON, async || {
        surge::ensure_none(ns, scaler_resource, "web").await
    })
    .await?;
    let final_pods = scene.at_rest().await?;
    scene.ensure_moved(&final_pods, &[&node])?;
    for victim in &scene.pods {
        handed_over(ns, victim).await?;
    }
    let written = written_by_belay(ns, scaler_resource, field)?;
    ensure!(written == [4, minimum].repeat(3), "{field}: {written:?}");
    // The autoscaler scales up. Belay scales back down itself, because an autoscaler would wait for minutes.
    let replicas = written_by_belay(ns, "deployments", "replicas")?;
    ensure!(replicas == [3; 3], "replicas: {replicas:?}");
    let object = ns.get(scaler_resource, "web").await?;
    ensure!(object["spec"][field] == minimum, "{}", object["spec"]);
    let peak_pods = scene.availability.max_non_terminating();
    ensure!(
        peak_pods == 4,
        "the pod count peaked at {peak_pods}, expected 4"
    );
    scene.ensure_served().await
}

#[test]
fn hpa_minimum_is_raised_and_restored() {
    handover("autoscaled", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = web(ns, 3)
            .ready_after(Duration::from_secs(2))
            .create()
            .await?;
        web.available(SOON).await?;
        // The workload has more replicas than the minimum, as after a scale-up.
        create_hpa(ns, 1, 8).await?;
        wait_for_autoscaler(ns, "web").await?;
        let scene = protect_and_measure(ns, web).await?;
        drain_and_check_handover(scene, "horizontalpodautoscalers", "minReplicas", 1).await
    });
}

#[test]
fn scaled_object_minimum_is_raised_without_patching_its_hpa() {
    handover("keda", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = web(ns, 3)
            .ready_after(Duration::from_secs(2))
            .create()
            .await?;
        web.available(SOON).await?;
        let keda = Keda::start(ns).await?;
        keda.scaled_object("web", 3, 8).await?;
        wait_for_autoscaler(ns, "keda-hpa-web").await?;
        let scene = protect_and_measure(ns, web).await?;
        drain_and_check_handover(scene, "scaledobjects", "minReplicaCount", 3).await?;
        let written = written_by_belay(ns, "horizontalpodautoscalers", "minReplicas")?;
        ensure!(written.is_empty(), "{written:?}");
        ns.eventually(
            "KEDA has restored the autoscaler's minimum",
            SOON,
            async || {
                let autoscaler = ns.get("horizontalpodautoscaler", "keda-hpa-web").await?;
                ensure!(
                    autoscaler["spec"]["minReplicas"] == 3,
                    "{}",
                    autoscaler["spec"]
                );
                Ok(())
            },
        )
        .await
    });
}

/// Protects a workload and starts measuring its availability.
async fn protect_and_measure(ns: &Namespace, web: Workload) -> anyhow::Result<Scene<'_>> {
    ns.apply(&policy("web", "handover: Scale")).await?;
    protected(ns, "web").await?;
    Scene::from_workload(ns, web).await
}

#[test]
fn eviction_at_autoscaler_maximum_is_allowed_with_warning() {
    handover("at-maximum", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = web(ns, 3).create().await?;
        web.available(SOON).await?;
        create_hpa(ns, 3, 3).await?;
        wait_for_autoscaler(ns, "web").await?;
        ns.apply(&policy("web", "handover: Scale")).await?;
        condition(ns, "web", "Protected", "False", "AutoscalerAtMaximum").await?;
        let pods = web.pods().await?;
        let node = only_node(&pods)?;
        ns.nodes(1).await?;
        ns.wait_for_dry_runs(
            &pods[0].name,
            Expected::AllowedWith("(AutoscalerAtMaximum)"),
            SOON,
        )
        .await?;
        let exit = ns
            .drain(&node, &["--timeout=120s"])
            .await?
            .exit(SOON)
            .await?;
        ensure!(
            exit.success()
                && exit
                    .text()
                    .contains("belay: not protected (AutoscalerAtMaximum)"),
            "{exit}"
        );
        ensure!(!exit.text().contains("will retry"), "{exit}");
        ensure!(holds(ns).await?.is_empty());
        ensure!(written_by_belay(ns, "horizontalpodautoscalers", "minReplicas")?.is_empty());
        Ok(())
    });
}

#[test]
fn surge_is_capped_at_autoscaler_maximum() {
    handover("below-maximum", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = web(ns, 3)
            .ready_after(Duration::from_secs(1))
            .create()
            .await?;
        web.available(SOON).await?;
        create_hpa(ns, 3, 4).await?;
        wait_for_autoscaler(ns, "web").await?;
        ns.apply(&policy("web", "handover: Scale\nsurgeReplicas: 3"))
            .await?;
        protected(ns, "web").await?;
        let scene = Scene::from_workload(ns, web).await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(1).await?;
        ns.cordon(&node).await?;
        for pod in &scene.pods {
            ns.evict(&pod.name, Expected::Held).await?;
        }
        scene.drained(&node, "--timeout=120s").await?;
        let written = written_by_belay(ns, "horizontalpodautoscalers", "minReplicas")?;
        ensure!(written == [4, 3].repeat(3), "{written:?}");
        scene.ensure_served().await
    });
}

#[test]
fn rapid_eviction_retries_leave_no_extra_replicas() {
    handover("eager", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = web(ns, 3)
            .ready_after(Duration::from_secs(2))
            .create()
            .await?;
        web.available(SOON).await?;
        create_hpa(ns, 3, 8).await?;
        wait_for_autoscaler(ns, "web").await?;
        let scene = protect_and_measure(ns, web).await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(1).await?;
        ns.cordon(&node).await?;
        for victim in &scene.pods {
            evict_until_allowed(ns, victim).await?;
        }
        let final_pods = scene.at_rest().await?;
        scene.ensure_moved(&final_pods, &[&node])?;
        let autoscaler = ns.get("horizontalpodautoscaler", "web").await?;
        ensure!(
            autoscaler["spec"]["minReplicas"] == 3,
            "{}",
            autoscaler["spec"]
        );
        scene.ensure_served().await
    });
}
