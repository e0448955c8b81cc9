//! Disabling hints or uninstalling Belay removes the values that Belay wrote, and no others.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use belay_e2e::arc::{ArcSimulator, Listener};
use belay_e2e::world::{Belay, Expected, Namespace, PodInfo};
use serde_json::json;

use crate::busy::stage::{PATIENCE, lifecycle, off};
use crate::busy_support::{
    BUSY, IDLE, KARPENTER, NOTHING, RECORD, SAFE, WORKING, ensure_hints, mark, patch_metadata,
    record, values, wait_for_hints, worker, written_pods,
};

/// Labels and annotations. Label keys have the prefix `label:`.
type Metadata = BTreeMap<String, String>;

#[test]
fn disabling_hints_removes_only_belays_values() {
    let values = values().unwrap();
    lifecycle("off", &values, async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns).await?;
        let expected_metadata = scene.expected_after_cleanup(ns).await?;
        belay.upgrade(off()).await?;
        scene.ensure_metadata(ns, &expected_metadata).await?;
        let writes_before = written_pods(ns)?.len();
        scene.ensure_unmanaged(ns).await?;
        ensure!(
            written_pods(ns)?.len() == writes_before,
            "writes after hints were disabled: {:?}",
            &written_pods(ns)?[writes_before..]
        );
        // Enable hints again. A value that another client took over is not modified.
        belay.upgrade(crate::busy_support::values()?).await?;
        for runner in [&scene.busy, &scene.later_busy] {
            wait_for_hints(ns, runner, WORKING, &[]).await?;
        }
        wait_for_hints(ns, &scene.idle, IDLE, &[]).await?;
        wait_for_hints(ns, &scene.overridden, NOTHING, &[(SAFE, "false")]).await?;
        Ok(())
    });
}

#[test]
fn uninstall_removes_only_belays_values() {
    let values = values().unwrap();
    lifecycle(
        "uninstalled",
        &values,
        async |ns: &Namespace, belay: &Belay| {
            let scene = Scene::create(ns).await?;
            let expected_metadata = scene.expected_after_cleanup(ns).await?;
            belay.uninstall().await?;
            scene.ensure_metadata(ns, &expected_metadata).await?;
            scene.ensure_unmanaged(ns).await?;
            let jobs = ns
                .cluster()
                .kubectl([
                    "--namespace",
                    "belay-system",
                    "get",
                    "jobs,pods",
                    "-o",
                    "name",
                ])
                .ok()
                .await?;
            ensure!(
                !jobs.contains("cleanup"),
                "the cleanup Job or its pod still exists: {jobs}"
            );
            Ok(())
        },
    );
}

/// Runners and pods in every hint state.
struct Scene<'a> {
    arc: ArcSimulator<'a>,
    busy: String,
    idle: String,
    /// A runner that starts a job after Belay is disabled.
    later_busy: String,
    /// A pod whose `safe-to-evict` annotation was overwritten by another client.
    overridden: String,
}

impl<'a> Scene<'a> {
    async fn create(ns: &'a Namespace) -> anyhow::Result<Self> {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let metadata = json!({ "annotations": { "example.com/team": "build" }, "labels": { "example.com/tier": "ci" } });
        let set = arc
            .create_set("linux", &json!({ "metadata": metadata }))
            .await?;
        let runners = arc.create_runners(&set, 4, PATIENCE).await?;
        let [busy, idle, later_busy, stripped] = <[String; 4]>::try_from(runners)
            .ok()
            .context("not four runners")?;
        for runner in [&busy, &stripped] {
            arc.assign(runner, Listener::New).await?;
            wait_for_hints(ns, runner, WORKING, &[]).await?;
        }
        // Remove the do-not-disrupt annotation repeatedly, until Belay records that it stopped managing it.
        ns.eventually("Belay stops managing the hint", PATIENCE, async || {
            let pod = ns.pod_info(&stripped).await?;
            if mark(&pod, KARPENTER).is_some() {
                ns.kubectl(["annotate", "pod", &stripped, &format!("{KARPENTER}-")])
                    .ok()
                    .await?;
            }
            ensure!(
                record(&pod)?.get(KARPENTER) == Some(&None),
                "{:?}",
                record(&pod)?
            );
            Ok(())
        })
        .await?;
        // A hint that another client changed belongs to that client.
        let overridden = "changed".to_owned();
        worker(ns, &overridden, "all-hints", "nothing").await?;
        patch_metadata(ns, &overridden, json!({ "annotations": { SAFE: "false" } })).await?;
        wait_for_hints(ns, &overridden, NOTHING, &[(SAFE, "false")]).await?;
        // A pod whose creator already set two of the hints.
        let user_metadata = json!({
            "name": "own", "annotations": { SAFE: "true" },
            "labels": { "test.belay.dev/rule": "all-hints", "belay.dev/busy": "no", "doing": "working" },
        });
        ns.pod(json!({ "metadata": user_metadata })).await?;
        // A pod that finishes while it is busy.
        worker(ns, "finished", "patient", "working").await?;
        ns.ready("finished", PATIENCE).await?;
        ns.cluster().finish_pod(ns.name(), "finished", 0)?;
        ns.eventually("the pod has succeeded", PATIENCE, async || {
            let phase = ns
                .pod_info("finished")
                .await?
                .pod
                .status
                .and_then(|status| status.phase);
            ensure!(
                phase.as_deref() == Some("Succeeded"),
                "the pod's phase is {phase:?}"
            );
            Ok(())
        })
        .await?;
        wait_for_hints(ns, "finished", IDLE, &[]).await?;
        Ok(Self {
            arc,
            busy,
            idle,
            later_busy,
            overridden,
        })
    }

    /// Returns each pod's metadata without the values that Belay recorded as its own.
    async fn expected_after_cleanup(
        &self,
        ns: &Namespace,
    ) -> anyhow::Result<BTreeMap<String, Metadata>> {
        let mut expected_metadata = BTreeMap::new();
        let mut belay_value_count = 0;
        for pod in ns.pods("").await? {
            let mut pod_metadata = metadata(&pod);
            for (key, value) in record(&pod)? {
                ensure!(
                    value.is_none() || pod_metadata.get(&key) == value.as_ref(),
                    "{}: stale record of {key}",
                    pod.name
                );
                belay_value_count += usize::from(pod_metadata.remove(&key).is_some());
            }
            pod_metadata.remove(RECORD);
            expected_metadata.insert(pod.name, pod_metadata);
        }
        ensure!(
            belay_value_count >= 15,
            "only {belay_value_count} values were set by Belay, too few to test"
        );
        Ok(expected_metadata)
    }

    async fn ensure_metadata(
        &self,
        ns: &Namespace,
        expected: &BTreeMap<String, Metadata>,
    ) -> anyhow::Result<()> {
        for pod in ns.pods("").await? {
            let actual = metadata(&pod);
            let expected = expected
                .get(&pod.name)
                .with_context(|| format!("unexpected pod {}", pod.name))?;
            ensure!(
                actual == *expected,
                "{} is left with {actual:#?}, not {expected:#?}",
                pod.name
            );
        }
        ensure!(
            mark(&ns.pod_info("own").await?, BUSY).as_deref() == Some("no"),
            "the user's label changed"
        );
        Ok(())
    }

    /// Checks that new jobs and runners get no hints, and that their evictions are allowed.
    async fn ensure_unmanaged(&self, ns: &Namespace) -> anyhow::Result<()> {
        self.arc.assign(&self.later_busy, Listener::New).await?;
        let set = self.arc.create_set("later", &json!({})).await?;
        let runners = self.arc.create_runners(&set, 1, PATIENCE).await?;
        for runner in runners.iter().chain([&self.later_busy]) {
            ensure_hints(&ns.pod_info(runner).await?, NOTHING, &[])?;
        }
        let new_runner = runners.first().context("no runner")?;
        self.arc.assign(new_runner, Listener::Old).await?;
        ns.request_eviction(new_runner)
            .await?
            .check(Expected::Allowed)
    }
}

fn metadata(pod: &PodInfo) -> Metadata {
    let annotations = pod.pod.metadata.annotations.clone().unwrap_or_default();
    let labels = pod.pod.metadata.labels.clone().unwrap_or_default();
    annotations
        .into_iter()
        .chain(
            labels
                .into_iter()
                .map(|(key, value)| (format!("label:{key}"), value)),
        )
        .collect()
}
