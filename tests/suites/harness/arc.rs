//! The simulated Actions Runner Controller.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::arc::{ArcSimulator, Listener, RUNNER_LABEL};
use belay_e2e::world::Namespace;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, EvictParams};
use serde_json::json;

const SOON: Duration = Duration::from_secs(30);

#[test]
fn runner_owns_its_pod_and_is_deleted_when_job_completes() {
    super::test("job", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let template =
            json!({ "metadata": { "annotations": { "example.com/of": "the template" } } });
        let set = arc.create_set("linux", &template).await?;
        let names = arc.create_runners(&set, 1, SOON).await?;
        let name = names.first().context("no runner")?;
        let info = ns.pod_info(name).await?;
        let labels = info.pod.metadata.labels.clone().unwrap_or_default();
        ensure!(
            labels
                .get(RUNNER_LABEL)
                .is_some_and(|value| value == "True"),
            "{labels:?}"
        );
        ensure!(
            labels
                .get("actions.github.com/scale-set-name")
                .is_some_and(|value| value == "linux"),
            "{labels:?}"
        );
        let annotations = info.pod.metadata.annotations.clone().unwrap_or_default();
        ensure!(
            annotations
                .get("example.com/of")
                .is_some_and(|value| value == "the template"),
            "{annotations:?}"
        );
        let runner = arc.runner(name).await?.context("no runner")?;
        let owner = info
            .pod
            .metadata
            .owner_references
            .iter()
            .flatten()
            .next()
            .context("no owner")?;
        ensure!(
            Some(&owner.uid) == runner.metadata.uid.as_ref() && owner.controller == Some(true),
            "{owner:?}"
        );
        ensure!(
            runner.data["status"]["phase"] == "Running" && runner.data["status"]["runnerId"] == 1
        );

        for (listener, has_job_id) in [(Listener::Old, false), (Listener::New, true)] {
            if listener == Listener::Old {
                arc.start_job(name)?;
            }
            arc.report(name, listener).await?;
            let status = arc.runner(name).await?.context("no runner")?.data["status"].clone();
            ensure!(
                status["jobRequestId"] == 1001 && status["jobId"].is_string() == has_job_id,
                "{status}"
            );
        }
        arc.complete(name).await?;
        ns.eventually("the runner and its pod are deleted", SOON, async || {
            ensure!(arc.runner(name).await?.is_none(), "the runner still exists");
            ensure!(
                ns.api::<Pod>().get_opt(name).await?.is_none(),
                "the pod still exists"
            );
            Ok(())
        })
        .await?;
        ensure!(arc.lost().is_empty() && arc.running().is_empty());
        Ok(())
    });
}

#[test]
fn runner_deletion_waits_only_for_running_job() {
    super::test("deleted", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &json!({})).await?;
        let names = arc.create_runners(&set, 2, SOON).await?;
        let [idle, busy] = names.as_slice() else {
            anyhow::bail!("{names:?}")
        };
        // No object in the cluster shows this job.
        arc.start_job(busy)?;
        // The simulator observes deletions in order, so it has seen both when it removes the idle runner.
        for name in [busy, idle] {
            arc.api().delete(name, &DeleteParams::default()).await?;
        }
        let ensure_deleted = async |name: &str| {
            ensure!(
                ns.api::<Pod>().get_opt(name).await?.is_none(),
                "the pod still exists"
            );
            ensure!(arc.runner(name).await?.is_none(), "the runner still exists");
            anyhow::Ok(())
        };
        ns.eventually("the idle runner is deleted", SOON, async || {
            ensure_deleted(idle).await
        })
        .await?;
        ensure!(arc.start_job(idle).is_err(), "a deleted runner got a job");
        ns.throughout(
            "the busy runner keeps running",
            Duration::from_secs(2),
            async || {
                ensure!(
                    !ns.pod_info(busy).await?.terminating,
                    "the busy runner's pod is terminating"
                );
                Ok(())
            },
        )
        .await?;
        arc.complete(busy).await?;
        ns.eventually("the busy runner is deleted", SOON, async || {
            ensure_deleted(busy).await
        })
        .await?;
        ensure!(arc.lost().is_empty(), "{:?}", arc.lost());
        Ok(())
    });
}

#[test]
fn evicted_runner_loses_job_and_gets_new_pod() {
    super::test("evicted", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc
            .create_set(
                "linux",
                &json!({ "spec": { "terminationGracePeriodSeconds": 1 } }),
            )
            .await?;
        let names = arc.create_runners(&set, 1, SOON).await?;
        let name = names.first().context("no runner")?;
        let before = ns.pod_info(name).await?;
        arc.assign(name, Listener::New).await?;
        ns.api::<Pod>().evict(name, &EvictParams::default()).await?;
        ns.eventually("a new pod with the same name is Ready", SOON, async || {
            let current = ns.pod_info(name).await?;
            ensure!(
                current.uid != before.uid && current.ready,
                "{} is not Ready",
                current.uid
            );
            Ok(())
        })
        .await?;
        ensure!(arc.lost().len() == 1, "{:?}", arc.lost());
        let status = arc.runner(name).await?.context("no runner")?.data["status"].clone();
        ensure!(
            status["jobId"].is_string(),
            "the status should still show the old pod's job: {status}"
        );
        Ok(())
    });
}
