//! The API server is temporarily unavailable because its machine is lost.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::tools::Running;
use belay_e2e::world::{Belay, Namespace};

use crate::faults::stage::{PATIENCE, Scene, fault, metric};
use crate::faults::webhook::failed_open;
use crate::support::{SOON, hold_in_phase, restarts};

#[test]
fn handover_survives_an_api_server_restart() {
    fault("api-restart", async |ns: &Namespace, _: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(2), "").await?;
        let gate = scene.web.block_readiness();
        let drain = scene.drain(ns).await?;
        scene.wait_for_restart(ns).await?;
        kill_api_server(ns).await?;
        start_api_server_during(ns, &drain).await?;
        gate.open();
        finish_drain(ns, &scene, drain).await?;
        ensure_never_failed_open(ns).await?;

        let first_pod = scene.victim.clone();
        let hold = hold_in_phase(ns, &first_pod, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        let second_pod = scene.web.only_pod().await?;
        ensure!(
            second_pod.node != first_pod.node,
            "the replacement is on the drained node"
        );

        // The caches have recovered, so a second handover works normally.
        ns.uncordon(&first_pod.node).await?;
        let second_drain = ns.drain(&second_pod.node, &["--timeout=240s"]).await?;
        let exit = second_drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        let hold = hold_in_phase(ns, &second_pod, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        let (count, revision) = (restarts(ns, "web").await?, scene.revision().await?);
        ensure!(count == 2, "{count} restarts for two held pods");
        ensure!((2..=3).contains(&revision), "revision {revision}");
        let load_results = scene.load.stop().await;
        ensure!(
            load_results.failed() == 0 && load_results.ok > 0,
            "{load_results}"
        );
        Ok(())
    });
}

#[test]
fn handover_resumes_after_an_outage_without_a_leader() {
    fault("api-outage", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(2), "").await?;
        let gate = scene.web.block_readiness();
        let drain = scene.drain(ns).await?;
        scene.wait_for_restart(ns).await?;
        let controllers = belay.controller_pods().await?;
        kill_api_server(ns).await?;
        let leaderless = ns
            .eventually("there is no leader", PATIENCE, async || {
                for pod in &controllers {
                    let leading = metric(belay, pod, "belay_leader").await?;
                    ensure!(leading == 0.0, "{} reports that it is the leader", pod.name);
                }
                Ok(())
            })
            .await;
        start_api_server_during(ns, &drain).await?;
        gate.open();
        leaderless?;
        finish_drain(ns, &scene, drain).await?;
        ensure_never_failed_open(ns).await?;
        scene.ensure_handed_over(ns).await
    });
}

pub(crate) async fn kill_api_server(ns: &Namespace) -> anyhow::Result<()> {
    ns.cluster().control_plane().lose_machine().await
}

/// Restarts the control plane, and waits until it updates EndpointSlices again. kube-controller-manager reports that it
/// is ready before its controllers run. Until then, any eviction would leave a Service with a stale endpoint.
pub(crate) async fn start_api_server(ns: &Namespace) -> anyhow::Result<()> {
    ns.cluster().control_plane().restore_machine().await?;
    let service = "---\n{apiVersion: v1, kind: Service, metadata: {name: restored}, \
                   spec: {selector: {app: restored}, ports: [{port: 80}]}}";
    ns.eventually("the EndpointSlice controller runs", PATIENCE, async || {
        ns.apply(service).await?;
        let selector = "--selector=kubernetes.io/service-name=restored";
        let slices = ns
            .kubectl(["get", "endpointslices", selector, "--output=name"])
            .ok()
            .await?;
        ensure!(
            !slices.trim().is_empty(),
            "the new Service has no EndpointSlice"
        );
        Ok(())
    })
    .await
}

/// Restarts the control plane, and suspends the drain until an eviction no longer leaves a stale endpoint.
async fn start_api_server_during(ns: &Namespace, drain: &Running) -> anyhow::Result<()> {
    drain.suspend();
    let started = start_api_server(ns).await;
    drain.resume();
    started
}

/// Waits for a drain that ran during the outage. If kubectl gave up, runs one more drain, which must succeed.
///
/// kubectl's error depends on how far the new API server had started when kubectl called it: a refused connection, a TLS
/// timeout, a 403 or a 503, among others. So the test only rules out the errors that Belay could have caused.
async fn finish_drain(ns: &Namespace, scene: &Scene, drain: Running) -> anyhow::Result<()> {
    let exit = drain.exit(PATIENCE).await?;
    if exit.success() {
        return Ok(());
    }
    let text = exit.text();
    let caused_by_belay = ["failed calling webhook", "global timeout reached"];
    ensure!(
        !caused_by_belay.iter().any(|error| text.contains(error)),
        "the outage did not fail the drain: {exit}"
    );
    ns.eventually("the API server responds", SOON, async || {
        restarts(ns, "web").await.map(drop)
    })
    .await?;
    let exit = scene.drain(ns).await?.exit(PATIENCE).await?;
    ensure!(exit.success(), "the drain after the outage failed: {exit}");
    Ok(())
}

/// Checks that the restarted API server never failed open, so that later results are due to Belay.
async fn ensure_never_failed_open(ns: &Namespace) -> anyhow::Result<()> {
    let failed_open_count = failed_open(ns).await?;
    ensure!(
        failed_open_count == 0.0,
        "{failed_open_count} evictions were allowed because the API server reached no webhook replica"
    );
    Ok(())
}
