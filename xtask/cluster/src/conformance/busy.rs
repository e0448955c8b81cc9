//! Drains the node of a worker that takes a task while its handover is in progress.
//!
//! The suite acts as the worker's queue. It labels the pod, runs the task in it with `kubectl exec`, and removes the
//! label. The task is lost if the container stops first.

use anyhow::{Context as _, ensure};
use belay_e2e::tools::Running;
use belay_e2e::world::{PodInfo, eventually};
use serde_json::{Value, json};

use super::{NAMESPACE, SETTLED_WITHIN, Suite, drain};
use crate::web::{self, AVAILABLE_WITHIN};

const WORKER: &str = "worker";

const SELECTOR: &str = "app=worker";

/// The label that a pod has while it runs a task.
const TASK_LABEL: &str = "example.com/task";

/// Seconds until a worker is ready. The task must start in this time.
const STARTS_IN: u32 = 15;

/// Outlasts the replacement's startup, and the termination of the old pod that would follow it.
const TASK: &str = "echo started; sleep 45; echo finished";

/// Returns the Helm value `busyHints`, with a rule for the worker.
pub(super) fn helm_values() -> Value {
    json!({"enabled": true, "rules": [{
        "name": WORKER,
        "namespaces": [NAMESPACE],
        "podSelector": {"matchLabels": {"app": WORKER}},
        "states": [{"state": "Busy", "when": format!("'{TASK_LABEL}' in pod.metadata.labels")}],
        "maxBusy": "10m",
    }]})
}

/// Checks that a drain without Belay kills a running task, which shows that the suite detects a lost task.
pub(super) async fn check_without_belay(suite: &Suite<'_>) -> anyhow::Result<()> {
    let pod = create_worker(suite).await?;
    let task = start_task(suite, &pod).await?;
    suite.log(&format!(
        "Draining {} without Belay (busy worker).",
        pod.node
    ));
    let drain = drain::start(suite, &pod.node, SELECTOR).await?;
    ensure!(
        !has_finished(&task).await?,
        "the task survived the drain, so the suite does not detect a lost task"
    );
    suite.log(&format!(
        "Drained in {:.0} s. The task was lost.",
        drain::finish(&drain).await?.as_secs_f64()
    ));
    suite.uncordon().await?;
    drain::delete_workload(suite, WORKER, false).await
}

/// Checks that a task finishes if it starts after the handover has started, and that the drain then finishes too.
pub(super) async fn check_with_belay(suite: &Suite<'_>) -> anyhow::Result<()> {
    let pod = create_worker(suite).await?;
    drain::protect(suite, WORKER, "Auto").await?;
    suite.log(&format!("Draining {} with Auto (busy worker).", pod.node));
    let drain = drain::start(suite, &pod.node, SELECTOR).await?;
    eventually("the handover to start", SETTLED_WITHIN, async || {
        replacement(suite, &pod).await
    })
    .await?;
    let task = start_task(suite, &pod).await?;
    ensure!(
        !replacement(suite, &pod).await?.ready,
        "the replacement was ready before the task started"
    );
    ensure!(has_finished(&task).await?, "the task was lost");
    ensure!(
        replacement(suite, &pod).await?.ready,
        "the task finished before the replacement was ready"
    );
    label(suite, &pod, &format!("{TASK_LABEL}-")).await?;
    suite.log(&format!(
        "Drained in {:.0} s. The task finished.",
        drain::finish(&drain).await?.as_secs_f64()
    ));
    suite.uncordon().await?;
    drain::delete_workload(suite, WORKER, true).await
}

async fn create_worker(suite: &Suite<'_>) -> anyhow::Result<PodInfo> {
    let mut worker = web::deployment(WORKER, &suite.args.web_image, suite.args.web_port, true);
    worker["spec"]["template"]["spec"]["containers"][0]["readinessProbe"]["initialDelaySeconds"] =
        json!(STARTS_IN);
    suite.tools.apply(NAMESPACE, &worker).await?;
    drain::wait_for_only_pod(suite, WORKER).await
}

async fn replacement(suite: &Suite<'_>, old_pod: &PodInfo) -> anyhow::Result<PodInfo> {
    let pods = suite.pods(NAMESPACE, SELECTOR).await?;
    pods.into_iter()
        .find(|pod| pod.uid != old_pod.uid)
        .context("the worker has no replacement pod")
}

async fn start_task(suite: &Suite<'_>, pod: &PodInfo) -> anyhow::Result<Running> {
    label(suite, pod, &format!("{TASK_LABEL}=1")).await?;
    let args = [
        "exec",
        "--namespace",
        NAMESPACE,
        &pod.name,
        "--",
        "sh",
        "-c",
        TASK,
    ];
    let task = suite.tools.kubectl(&args).start().await?;
    task.line("started", SETTLED_WITHIN).await?;
    Ok(task)
}

/// Waits until the task has exited, and returns whether it ran to its end.
async fn has_finished(task: &Running) -> anyhow::Result<bool> {
    Ok(task
        .exit(AVAILABLE_WITHIN)
        .await?
        .stdout()
        .contains("finished"))
}

async fn label(suite: &Suite<'_>, pod: &PodInfo, change: &str) -> anyhow::Result<()> {
    suite
        .tools
        .kubectl(&["label", "--namespace", NAMESPACE, "pod", &pod.name, change])
        .ok()
        .await
        .map(drop)
}
