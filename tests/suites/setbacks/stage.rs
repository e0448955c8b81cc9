//! The shared Belay installation and helpers for these tests.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{Cluster, Expected, Namespace, PodInfo, Response, Web, Workload, test_on};
use serde_json::{Value, json};

use crate::support::{SOON, hold_of, protected_web};

/// `abandonAfter` in these tests, plus a margin for a loaded machine.
pub(crate) const ABANDONED_WITHIN: Duration = Duration::from_secs(270 + 120);

/// How long to check that something does not change.
pub(crate) const A_WHILE: Duration = Duration::from_secs(4);

/// Runs a test in its own namespace with the shared Belay installation.
pub(crate) fn setback(name: &str, body: impl AsyncFnOnce(&Namespace) -> anyhow::Result<()>) {
    test_on(
        &Cluster::shared("setbacks"),
        name,
        async |ns: &Namespace| {
            let hold = json!({ "scale": { "abandonAfter": "4m30s" }, "doom": { "signalStability": "1s" } });
            ns.cluster()
                .belay_with(json!({ "evictionHold": hold, "admissionPolicy": { "enabled": true } }))
                .await?;
            body(ns).await
        },
    );
}

/// Creates a protected pod and cordons all nodes. Replacement pods are unschedulable until the test adds a node.
/// The pod remains held, because the other cordoned node can return.
pub(crate) async fn without_capacity(
    web: Web<'_>,
    spec: &str,
) -> anyhow::Result<(Workload, PodInfo)> {
    let ns = web.namespace();
    ns.nodes(1).await?;
    let (web, victim) = protected_web(web, spec).await?;
    ns.cordon(&ns.nodes(1).await?[0]).await?;
    ns.cordon(&victim.node).await?;
    Ok((web, victim))
}

/// Requests the eviction until the denial contains `expected`. Fails if the eviction is allowed.
pub(crate) async fn held_with(
    ns: &Namespace,
    victim: &PodInfo,
    expected: &str,
) -> anyhow::Result<()> {
    ns.wait_for_dry_runs(&victim.name, Expected::Held, SOON)
        .await?;

    let label = format!("the denial contains {expected:?}");
    let response = ns.eventually(&label, SOON, async || {
        let response = ns.request_eviction(&victim.name).await?;
        if let Response::Denied(denial) = &response {
            ensure!(denial.message.contains(expected), "{denial:?}");
        }
        Ok(response)
    });
    response.await?.check(Expected::Held)
}

pub(crate) async fn stays_held(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    ns.throughout("the pod is held", A_WHILE, async || {
        ns.request_eviction(&victim.name)
            .await?
            .check(Expected::Held)
    })
    .await
}

/// Waits until the hold has ended, checks its outcome, and returns its message.
pub(crate) async fn ends_as(
    ns: &Namespace,
    victim: &PodInfo,
    outcome: &str,
) -> anyhow::Result<String> {
    let status = ns.eventually("the hold has ended", SOON, async || {
        let status = hold_of(ns, victim).await?["status"].take();
        ensure!(status["outcome"].is_string(), "{status}");
        Ok(status)
    });
    let status = status.await?;
    ensure!(status["outcome"] == outcome, "{status}");
    Ok(status["message"].to_string())
}

/// Adds a node and waits until the pod is handed over.
pub(crate) async fn handed_over_to_new_node(
    ns: &Namespace,
    victim: &PodInfo,
) -> anyhow::Result<()> {
    ns.nodes(1).await?;
    ends_as(ns, victim, "HandedOver").await.map(drop)
}

/// Waits until the Deployment is rolled out with `replicas` replicas and has no surge label or annotation.
pub(crate) async fn at_rest(ns: &Namespace, web: &Workload, replicas: i32) -> anyhow::Result<()> {
    ns.eventually(
        "the Deployment is rolled out without a surge",
        SOON,
        async || {
            let deployment = web.complete().await?;
            let marks = [deployment.metadata.labels, deployment.metadata.annotations];
            ensure!(
                !marks
                    .iter()
                    .flatten()
                    .any(|marks| marks.contains_key("belay.dev/surge")),
                "{marks:?}"
            );
            ensure!(
                deployment.spec.replicas == Some(replicas),
                "{:?} replicas",
                deployment.spec.replicas
            );
            Ok(())
        },
    )
    .await
}

/// Waits until the policy's status contains `expected`.
pub(crate) async fn policy_status_contains(ns: &Namespace, expected: &str) -> anyhow::Result<()> {
    ns.eventually(
        &format!("the policy's status contains {expected:?}"),
        SOON,
        async || {
            let status = ns.get("handoverpolicy", "web").await?["status"].to_string();
            ensure!(status.contains(expected), "{status}");
            Ok(())
        },
    )
    .await
}

/// Waits until the output of a dry-run drain contains `expected`, and checks that `belay explain pod` does too.
pub(crate) async fn dry_run_reports(
    ns: &Namespace,
    pod: &PodInfo,
    expected: &str,
) -> anyhow::Result<()> {
    ns.eventually(
        &format!("the dry run reports {expected:?}"),
        SOON,
        async || {
            let exit = ns
                .drain(&pod.node, &["--dry-run=server"])
                .await?
                .exit(SOON)
                .await?;
            ensure!(exit.text().contains(expected), "{exit}");
            Ok(())
        },
    )
    .await?;
    let explained = explained(ns, pod).await?["eviction"].to_string();
    ensure!(explained.contains(expected), "{explained}");
    Ok(())
}

pub(crate) async fn explained(ns: &Namespace, pod: &PodInfo) -> anyhow::Result<Value> {
    let args = ["explain", "pod", &pod.name, "-n", ns.name(), "-o", "json"];
    Ok(serde_json::from_str(
        &belay_e2e::world::Belay::in_cluster(ns.cluster())
            .run(args)
            .await?
            .ok()
            .await?,
    )?)
}

/// Runs `kubectl rollout VERB` on the Deployment.
pub(crate) async fn rollout(ns: &Namespace, verb: &str) -> anyhow::Result<String> {
    ns.kubectl(["rollout", verb, "deployment/web"]).ok().await
}

/// Rolls out a version, waits until it is available, and returns its pod.
pub(crate) async fn roll_out_version(web: &Workload, version: &str) -> anyhow::Result<PodInfo> {
    web.roll_out(version).await?;
    web.available(SOON).await?;
    web.only_pod().await
}
