//! The words of these tests.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::tools::Tool;
use belay_e2e::world::{Belay, Namespace};

use crate::support::{SOON, protected_web};

/// For a Job that fails four times, with Kubernetes' pauses in between, on a machine that is busy.
pub(crate) const PATIENCE: Duration = Duration::from_mins(4);

pub(crate) const SYSTEM: &str = "--namespace=belay-system";

/// kubectl in Belay's namespace.
pub(crate) fn kubectl(ns: &Namespace, args: &[&str]) -> Tool {
    ns.cluster().kubectl([&[SYSTEM], args].concat())
}

/// A protected pod is handed over in its drain.
pub(crate) async fn belay_works(ns: &Namespace) -> anyhow::Result<()> {
    let belay = Belay::of(ns.cluster());
    belay.whole(PATIENCE).await?;
    ns.eventually("evictions come to the webhook", SOON, async || belay.run(["probe"]).await?.ok().await).await?;
    ns.nodes(2).await?;
    let (_, victim) = protected_web(ns.web("web"), "").await?;
    let exit = ns.drain(&victim.node, &["--pod-selector=app=web"]).await?.exit(SOON).await?;
    ensure!(exit.success() && exit.text().contains("belay: holding"), "{exit}");
    Ok(())
}

/// Nobody is asked about evictions or pods, and no controller runs.
pub(crate) async fn belay_is_stopped(ns: &Namespace) -> anyhow::Result<()> {
    ns.eventually("Belay is stopped", PATIENCE, async || {
        let kinds = "validatingwebhookconfigurations,mutatingwebhookconfigurations";
        let left = kubectl(ns, &["get", kinds, "--output=name"]).ok().await?;
        ensure!(left.trim().is_empty(), "{left} are left");
        ensure!(Belay::of(ns.cluster()).controller_pods().await?.is_empty(), "a controller runs");
        Ok(())
    })
    .await
}

/// Waits until every Job of this component has succeeded; there must be one.
pub(crate) async fn job_succeeds(ns: &Namespace, component: &str) -> anyhow::Result<()> {
    let selector = format!("--selector=app.kubernetes.io/component={component}");
    kubectl(ns, &["wait", "jobs", &selector, "--for=condition=Complete", "--timeout=100s"]).ok().await.map(drop)
}
