//! Helpers for the installation tests.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::tools::Tool;
use belay_e2e::world::{Belay, Expected, Namespace};

use crate::support::{SOON, protected_web};

/// Timeout for a Job that fails four times with backoff, on a loaded machine.
pub(crate) const PATIENCE: Duration = Duration::from_mins(4);

pub(crate) const SYSTEM: &str = "--namespace=belay-system";

/// Returns a kubectl command for Belay's namespace.
pub(crate) fn kubectl(ns: &Namespace, args: &[&str]) -> Tool {
    ns.cluster().kubectl([&[SYSTEM], args].concat())
}

/// Checks that a drain of a protected pod is held and then succeeds.
pub(crate) async fn belay_works(ns: &Namespace) -> anyhow::Result<()> {
    let belay = Belay::in_cluster(ns.cluster());
    belay.wait_until_available(PATIENCE).await?;
    ns.eventually("evictions reach the webhook", SOON, async || {
        belay.run(["probe"]).await?.ok().await
    })
    .await?;
    ns.nodes(2).await?;
    let (_, victim) = protected_web(ns.web("web"), "").await?;
    ns.wait_for_dry_runs(&victim.name, Expected::Held, SOON)
        .await?;
    let exit = ns
        .drain(&victim.node, &["--pod-selector=app=web"])
        .await?
        .exit(SOON)
        .await?;
    ensure!(
        exit.success() && exit.text().contains("belay: holding"),
        "{exit}"
    );
    Ok(())
}

/// Waits until the webhook configurations and the controller pods are gone.
pub(crate) async fn belay_is_stopped(ns: &Namespace) -> anyhow::Result<()> {
    ns.eventually("Belay is stopped", PATIENCE, async || {
        let kinds = "validatingwebhookconfigurations,mutatingwebhookconfigurations";
        let remaining = kubectl(ns, &["get", kinds, "--output=name"]).ok().await?;
        ensure!(
            remaining.trim().is_empty(),
            "webhook configurations remain: {remaining}"
        );
        ensure!(
            Belay::in_cluster(ns.cluster())
                .controller_pods()
                .await?
                .is_empty(),
            "a controller pod still exists"
        );
        Ok(())
    })
    .await
}

/// Waits until every Job of a component has succeeded. Fails if there is none.
pub(crate) async fn job_succeeds(ns: &Namespace, component: &str) -> anyhow::Result<()> {
    let selector = format!("--selector=app.kubernetes.io/component={component}");
    kubectl(
        ns,
        &[
            "wait",
            "jobs",
            &selector,
            "--for=condition=Complete",
            "--timeout=100s",
        ],
    )
    .ok()
    .await
    .map(drop)
}
