//! Drains the node of one Deployment while a client sends it requests. The other scenarios share its steps.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use belay_e2e::tools::Running;
use belay_e2e::world::{PodInfo, eventually};
use kube::api::ListParams;
use serde_json::Value;

use super::client::ClientPod;
use super::results::{Case, Measurement};
use super::{NAMESPACE, SETTLED_WITHIN, Suite};
use crate::web::{self, AVAILABLE_WITHIN};

/// Creates a Deployment and a Service for each case, and waits until all are ready.
pub(super) async fn create_workloads(suite: &Suite<'_>, cases: &[Case]) -> anyhow::Result<()> {
    for case in cases {
        let manifest = web::manifest(
            &case.name(),
            &suite.args.web_image,
            suite.args.web_port,
            case.has_pre_stop,
        );
        suite.tools.apply(NAMESPACE, &manifest).await?;
    }
    for case in cases {
        wait_for_only_pod(suite, &case.name()).await?;
    }
    Ok(())
}

pub(super) async fn measure(suite: &Suite<'_>, case: Case) -> anyhow::Result<Measurement> {
    let name = case.name();
    if let Some(handover) = case.handover {
        protect(suite, &name, handover).await?;
    }
    let old_pod = wait_for_only_pod(suite, &name).await?;
    let client = ClientPod::start(suite, &name).await?;
    let (counts_before, started) = (client.counts().await?, Instant::now());
    ensure!(
        counts_before.failed == 0,
        "{} requests failed before the drain",
        counts_before.failed
    );

    suite.log(&format!("Draining {} {case}.", old_pod.node));
    let drain_time = finish(&start(suite, &old_pod.node, &format!("app={name}")).await?).await?;
    let new_pod = wait_for_only_pod(suite, &name).await?;
    ensure!(
        new_pod.node != old_pod.node,
        "the pod {} is on the drained node",
        new_pod.name
    );
    let hold_outcome = match case.method() {
        Some(method) => {
            let status = wait_for_hold_status(suite, &old_pod).await?;
            ensure!(
                status["method"] == method,
                "the handover's method is {}, not {method}",
                status["method"]
            );
            Some(status["outcome"].as_str().unwrap_or_default().to_owned())
        }
        None => None,
    };
    let counts = client.stop().await?;
    let rate =
        counts.total.saturating_sub(counts_before.total) as f64 / started.elapsed().as_secs_f64();
    suite.uncordon().await?;
    Ok(Measurement {
        case,
        counts,
        rate,
        drain_time,
        hold_outcome,
    })
}

/// Creates a HandoverPolicy for the Deployment, and waits for its `Protected` condition.
pub(super) async fn protect(suite: &Suite<'_>, name: &str, handover: &str) -> anyhow::Result<()> {
    suite
        .tools
        .apply(NAMESPACE, &web::policy(name, handover))
        .await?;
    web::wait_until_protected(&suite.client, NAMESPACE, name).await
}

/// Starts `kubectl drain`. The selector protects the client and all pods that the suite did not create.
pub(super) async fn start(
    suite: &Suite<'_>,
    node: &str,
    selector: &str,
) -> anyhow::Result<Running> {
    *suite.cordoned_node.lock() = Some(node.to_owned());
    suite
        .tools
        .kubectl(&["drain", node, "--pod-selector", selector, "--timeout=4m"])
        .start()
        .await
}

/// Waits until the drain has succeeded, and returns its duration.
pub(super) async fn finish(drain: &Running) -> anyhow::Result<Duration> {
    let exit = drain.exit(AVAILABLE_WITHIN).await?;
    ensure!(exit.success(), "{exit}");
    Ok(exit.took)
}

/// Deletes the Deployment, and its HandoverPolicy if it has one.
pub(super) async fn delete_workload(
    suite: &Suite<'_>,
    name: &str,
    has_policy: bool,
) -> anyhow::Result<()> {
    let objects: Vec<_> = [("deployment", name)]
        .into_iter()
        .chain(has_policy.then_some(("handoverpolicy", name)))
        .collect();
    suite.delete(&objects).await
}

/// Waits until the workload has exactly one pod, which is ready.
pub(super) async fn wait_for_only_pod(suite: &Suite<'_>, name: &str) -> anyhow::Result<PodInfo> {
    eventually(
        &format!("{name} to have one ready pod"),
        AVAILABLE_WITHIN,
        async || match suite
            .pods(NAMESPACE, &format!("app={name}"))
            .await?
            .as_slice()
        {
            [pod] if pod.ready && !pod.terminating => Ok(pod.clone()),
            [pod] => bail!("the pod {} is not ready, or is terminating", pod.name),
            pods => bail!("it has {} pods", pods.len()),
        },
    )
    .await
}

/// Waits until the pod's EvictionHold is completed, and returns its status.
async fn wait_for_hold_status(suite: &Suite<'_>, pod: &PodInfo) -> anyhow::Result<Value> {
    let holds = web::belay_api(&suite.client, NAMESPACE, "EvictionHold", "evictionholds");
    eventually(
        &format!("the handover of {} to complete", pod.name),
        SETTLED_WITHIN,
        async || {
            let list = holds.list(&ListParams::default()).await?;
            let Some(hold) = list
                .iter()
                .find(|hold| hold.data["spec"]["victim"]["name"] == pod.name)
            else {
                bail!("the pod has no EvictionHold")
            };
            let status = &hold.data["status"];
            ensure!(
                status["phase"] == "Completed",
                "the hold's status is {status}"
            );
            Ok(status.clone())
        },
    )
    .await
}
