//! Pods that serve HTTP, and the load generator that counts failed requests.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Namespace, PodInfo};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::json;

const SOON: Duration = Duration::from_secs(30);

#[test]
fn a_deployment_becomes_available_and_serves() {
    super::test("serves", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let ready_after = Duration::from_millis(700);
        let web = ns
            .web("web")
            .replicas(2)
            .ready_after(ready_after)
            .create()
            .await?;
        web.available(SOON).await?;
        let pods = web.pods().await?;
        ensure!(
            pods.len() == 2 && pods.iter().all(|pod| pod.ready),
            "{pods:?}"
        );

        let load = ns.load("web", 50).await?;
        load.wait_for_successes(60, SOON).await?;
        let load_results = load.stop().await;
        ensure!(load_results.failed() == 0, "{load_results}");
        ensure!(
            load_results.longest_gap < Duration::from_secs(1),
            "{load_results}"
        );
        Ok(())
    });
}

#[test]
fn a_load_awaits_the_first_endpoint_of_its_service() {
    super::test("awaits", async |ns: &Namespace| {
        ns.nodes(1).await?;
        ns.web("web")
            .ready_after(Duration::from_secs(2))
            .create()
            .await?;
        let load = ns.load("web", 50).await?;
        load.wait_for_successes(20, SOON).await?;
        let load_results = load.stop().await;
        ensure!(load_results.failed() == 0, "{load_results}");
        Ok(())
    });
}

#[test]
fn deleting_the_only_pod_is_counted_as_failures() {
    super::test("outage", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let outage = Duration::from_secs(2);
        let web = ns.web("web").ready_after(outage).create().await?;
        web.available(SOON).await?;
        let load = ns.load("web", 50).await?;
        load.wait_for_successes(20, SOON).await?;

        let victim = web.only_pod().await?;
        ns.api::<Pod>()
            .delete(&victim.name, &DeleteParams::default())
            .await?;
        ns.eventually("requests start to fail", SOON, async || {
            let failed = load.so_far().failed();
            ensure!(failed > 0, "no request has failed yet");
            Ok(())
        })
        .await?;
        load.wait_for_successes(20, SOON).await?;

        let load_results = load.stop().await;
        ensure!(
            load_results.no_endpoint > 0,
            "expected requests without an endpoint: {load_results}"
        );
        ensure!(
            load_results.longest_gap >= outage,
            "the gap is shorter than the pod's startup: {load_results}"
        );
        ensure!(
            load_results.longest_gap < outage + Duration::from_secs(3),
            "the gap is too long: {load_results}"
        );
        let (first, last) = load_results
            .first_failure
            .zip(load_results.last_failure)
            .context("no failure time was recorded")?;
        ensure!(last > first, "{load_results}");
        Ok(())
    });
}

#[test]
fn a_rolling_update_with_a_pre_stop_sleep_loses_no_request() {
    super::test("rolling", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let web = ns.web("web").rolling(1, 0).pre_stop(3).create().await?;
        web.available(SOON).await?;
        let before = web.only_pod().await?;
        let load = ns.load("web", 100).await?;
        load.wait_for_successes(20, SOON).await?;
        web.roll_out("2").await?;
        web.available(SOON).await?;
        load.wait_for_successes(50, SOON).await?;
        let after = web.only_pod().await?;
        ensure!(
            before.uid != after.uid,
            "the rollout did not replace the pod"
        );
        ensure!(web.replica_sets().await?.len() == 2);
        let load_results = load.stop().await;
        ensure!(load_results.failed() == 0, "{load_results}");
        Ok(())
    });
}

#[test]
fn pod_serves_during_pre_stop_and_exits_within_grace_period() {
    super::test("graceful", async |ns: &Namespace| {
        ns.nodes(1).await?;
        // The grace period is longer than any wait in this test, so the pod must exit before it ends.
        let web = ns.web("web").pre_stop(2).grace(600).create().await?;
        web.available(SOON).await?;
        let victim = web.only_pod().await?;
        let pods = ns.api::<Pod>();
        let deleted_at = std::time::Instant::now();
        pods.delete(&victim.name, &DeleteParams::default()).await?;
        let address = ns.cluster().resolve(&victim.address, 8090)?;
        let stopped_after =
            ns.eventually("the pod stops serving or is removed", SOON, async || {
                let exists = pods.get_opt(&victim.name).await?.is_some();
                let response = belay_e2e::plain_http::get(address, "/").await;
                let serves = response.is_ok_and(|(status, body)| {
                    status.is_success() && body.starts_with(victim.name.as_bytes())
                });
                ensure!(!(exists && serves), "the pod still serves");
                Ok(deleted_at.elapsed())
            });
        let stopped_after = stopped_after.await?;
        ensure!(
            stopped_after >= Duration::from_secs(2),
            "the pod stopped after {stopped_after:?}, during preStop"
        );
        ns.eventually("the Pod object is deleted", SOON, async || {
            let existing = pods.get_opt(&victim.name).await?;
            ensure!(existing.is_none(), "the pod still exists");
            Ok(())
        })
        .await?;
        ensure!(
            belay_e2e::plain_http::get(address, "/").await.is_err(),
            "the deleted pod still serves"
        );
        Ok(())
    });
}

#[test]
fn ready_condition_is_restored_after_external_change() {
    super::test("put-back", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = ns.web("web").create().await?;
        web.available(SOON).await?;
        let pod = web.only_pod().await?;
        // What the node-lifecycle-controller writes when a node's heartbeat is missed.
        let unready = Patch::Strategic(
            json!({ "status": { "conditions": [{ "type": "Ready", "status": "False", "reason": "X" }] } }),
        );
        let pods = ns.api::<Pod>();
        let written = pods
            .patch_status(&pod.name, &PatchParams::default(), &unready)
            .await?;
        ensure!(
            !PodInfo::from(written).ready,
            "the pod is still Ready after the patch"
        );
        ns.eventually("the pod is Ready again", SOON, async || {
            web.only_pod().await
        })
        .await?;
        Ok(())
    });
}

#[test]
fn a_killed_pod_stops_serving_and_is_restarted_in_place() {
    super::test("crash", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = ns.web("web").create().await?;
        web.available(SOON).await?;
        let pod = web.only_pod().await?;
        ns.cluster().kill_pod(ns.name(), &pod.name)?;
        let restarted = ns
            .eventually(
                "the pod has restarted and is Ready again",
                SOON,
                async || {
                    let current = web.only_pod().await?;
                    let status = current.pod.status.clone().context("no status")?;
                    let containers = status.container_statuses.unwrap_or_default();
                    let container = containers.first().context("no container")?.clone();
                    ensure!(
                        container.restart_count == 1,
                        "{} restarts",
                        container.restart_count
                    );
                    Ok((current, container))
                },
            )
            .await?;
        let (restarted_pod, container) = restarted;
        ensure!(
            restarted_pod.uid == pod.uid,
            "the pod was replaced instead of restarted in place"
        );
        let last = container
            .last_state
            .and_then(|last| last.terminated)
            .context("no last state")?;
        ensure!(last.exit_code == 137, "{last:?}");
        Ok(())
    });
}
