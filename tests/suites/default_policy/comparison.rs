//! Runs one scenario with and without Belay, and measures its drain.

use std::time::{Duration, Instant};

use anyhow::ensure;
use belay_e2e::availability::Availability;
use belay_e2e::world::{Cluster, Expected, Namespace, Workload, test_on};
use serde_json::json;

use crate::support::SOON;

/// How much longer the drain of a node may take if Belay protects nothing on it.
const MAX_DELAY_PER_NODE: Duration = Duration::from_mins(2);

/// How much two equal outages can differ on a loaded machine. The faults that these tests detect add ten minutes.
const OUTAGE_NOISE: Duration = Duration::from_secs(45);

/// Longer than a hold's timeout, so that a hold that lasts until then fails a comparison.
const DRAINED_WITHIN: Duration = Duration::from_mins(12);

/// The cluster of a test. A stranded pod shortens the holds of all namespaces, so such tests have a separate cluster.
#[derive(Clone, Copy)]
pub(super) enum Capacity {
    Ample,
    Short,
}

/// Runs a test with only the value `evictionHold.defaultPolicy.enabled`.
pub(super) fn with_default_policy(
    capacity: Capacity,
    name: &str,
    body: impl AsyncFnOnce(&Namespace) -> anyhow::Result<()>,
) {
    let cluster = Cluster::shared(match capacity {
        Capacity::Ample => "default-policy",
        Capacity::Short => "default-policy-stalls",
    });
    test_on(&cluster, name, async |ns: &Namespace| {
        let values = json!({"evictionHold": {"defaultPolicy": {"enabled": true}}});
        ns.cluster().belay_with(values).await?;
        body(ns).await
    });
}

#[derive(Debug)]
pub(super) struct Comparison<T> {
    pub(super) with_belay: T,
    pub(super) without_belay: T,
}

/// Runs the scenario in `ns`, and concurrently in a new namespace that Belay ignores.
pub(super) async fn compare<T>(
    ns: &Namespace,
    scenario: impl AsyncFn(&Namespace) -> anyhow::Result<T>,
) -> anyhow::Result<Comparison<T>> {
    let name = format!("{}-control", ns.name());
    let control = ns.cluster().namespace_named(name).await?;
    let label = [
        "label",
        "namespace",
        control.name(),
        "belay.dev/ignore=true",
    ];
    control.kubectl(label).ok().await?;

    let results = futures::try_join!(scenario(ns), scenario(&control));
    control.clean_up().await;
    let (with_belay, without_belay) = results?;
    Ok(Comparison {
        with_belay,
        without_belay,
    })
}

/// What a drain did to one workload.
#[derive(Debug)]
pub(super) struct Drained {
    pub(super) duration: Duration,
    pub(super) nodes: u32,
    pub(super) outage: Duration,
    pub(super) min_available: usize,
    pub(super) max_pods: usize,
    pub(super) holds: usize,
}

/// When the drained nodes are uncordoned.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Uncordon {
    Never,
    AfterAll,
}

/// Drains the nodes with one `kubectl drain`, and waits until a pod of the workload is available again.
pub(super) async fn drain(
    ns: &Namespace,
    nodes: &[&str],
    workload: &Workload,
    uncordon: Uncordon,
) -> anyhow::Result<Drained> {
    let availability = Availability::watch(ns, workload.name()).await?;
    let started = Instant::now();
    run_kubectl_drain(ns, nodes).await?;
    let duration = started.elapsed();

    if uncordon == Uncordon::AfterAll {
        for node in nodes {
            ns.uncordon(node).await?;
        }
    }
    ns.eventually("a pod is available", DRAINED_WITHIN, async || {
        ensure!(availability.available() > 0, "{}", availability.timeline());
        Ok(())
    })
    .await?;

    Ok(Drained {
        duration,
        nodes: nodes.len().try_into()?,
        outage: availability.outage(),
        min_available: availability.min_available(),
        max_pods: availability.max_non_terminating(),
        holds: ns.holds().await?.len(),
    })
}

async fn run_kubectl_drain(ns: &Namespace, nodes: &[&str]) -> anyhow::Result<()> {
    let running = ns.drain(nodes[0], &nodes[1..]).await?;
    let exit = running.exit(DRAINED_WITHIN).await?;
    ensure!(exit.success(), "{exit}");
    Ok(())
}

impl Comparison<Drained> {
    pub(super) fn ensure_not_worse(&self) -> anyhow::Result<()> {
        let (with, without) = (&self.with_belay, &self.without_belay);
        ensure!(
            with.outage <= without.outage + OUTAGE_NOISE,
            "the outage is longer: {self:#?}"
        );
        ensure!(
            with.duration <= without.duration + MAX_DELAY_PER_NODE * with.nodes,
            "the drain is much longer: {self:#?}"
        );
        Ok(())
    }

    pub(super) fn ensure_outage_prevented(&self) -> anyhow::Result<()> {
        ensure!(
            self.with_belay.min_available > 0 && self.without_belay.min_available == 0,
            "{self:#?}"
        );
        Ok(())
    }
}

/// Creates the PodDisruptionBudget of the Deployment `web`, and waits for its status. `limit` is a flag of kubectl.
pub(super) async fn budget(ns: &Namespace, limit: &str) -> anyhow::Result<()> {
    let create = ["create", "pdb", "web", "--selector=app=web", limit];
    ns.kubectl(create).ok().await?;
    ns.eventually("the budget has a status", SOON, async || {
        let status = ns.get("poddisruptionbudget", "web").await?["status"].take();
        ensure!(status["currentHealthy"].as_u64() > Some(0), "{status}");
        Ok(())
    })
    .await
}

/// Returns whether this is the namespace that Belay ignores.
pub(super) fn is_control(ns: &Namespace) -> bool {
    ns.name().ends_with("-control")
}

/// Waits until every webhook replica responds to the evictions of the workload's ready pods as expected.
pub(super) async fn seen(
    ns: &Namespace,
    workload: &Workload,
    expected: Expected<'_>,
) -> anyhow::Result<()> {
    if is_control(ns) {
        return Ok(());
    }
    for pod in workload.pods().await?.iter().filter(|pod| pod.ready) {
        ns.wait_for_dry_runs(&pod.name, expected, SOON).await?;
    }
    Ok(())
}
