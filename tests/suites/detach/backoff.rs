//! A replacement that is in `CrashLoopBackOff` when the held pod is gone.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::node_agent::CRASHES_ON;
use belay_e2e::world::{Namespace, PodInfo};

use crate::detach::stage::{detach, evict_once, gone};
use crate::support::{SOON, events_with, evict_until_allowed, expire_hold, protected_web};

const BROKEN: &str = "test.belay.dev/broken";

/// Waits until a pod has crashed repeatedly.
async fn crashing_pod(ns: &Namespace) -> anyhow::Result<PodInfo> {
    ns.eventually("a pod keeps crashing", SOON, async || {
        let mut pods = ns.pods("app=web").await?.into_iter();
        pods.find(|pod| pod.restarts() >= 3).context("none does")
    })
    .await
}

/// Starts the handover of a single replica. Returns the held pod and its replacement, which crashes.
async fn hold_with_crashing_replacement(ns: &Namespace) -> anyhow::Result<(PodInfo, PodInfo)> {
    let nodes = ns.nodes(2).await?;
    let web = ns.web("web").idle().pod_annotation(CRASHES_ON, BROKEN);
    let (_, victim) = protected_web(web, "handover: Detach").await?;
    for node in &nodes {
        let label = format!("{BROKEN}=true");
        ns.kubectl(["label", "node", node, &label]).ok().await?;
    }

    evict_once(ns, &victim).await?;
    Ok((victim, crashing_pod(ns).await?))
}

#[test]
fn eviction_that_a_budget_denies_is_reported_as_denied() {
    detach("backoff-budget", async |ns: &Namespace| {
        let (victim, replacement) = hold_with_crashing_replacement(ns).await?;
        let budget = [
            "create",
            "pdb",
            "guard",
            "--selector=app=web",
            "--min-available=1",
        ];
        ns.kubectl(budget).ok().await?;
        expire_hold(ns, &victim).await?;
        let delete = ["delete", "pod", &victim.name, "--wait=false"];
        ns.kubectl(delete).ok().await?;

        events_with(ns, "web", &["ReplacementNotEvicted"]).await?;
        let events = ns.kubectl(["get", "events"]).ok().await?;
        ensure!(events.contains("disruption budget guard"), "{events}");
        ensure!(!events.contains("ReplacementEvicted"), "{events}");
        ensure!(!ns.pod_info(&replacement.name).await?.terminating);
        Ok(())
    });
}

#[test]
fn crashing_replacement_is_evicted_once() {
    detach("backoff", async |ns: &Namespace| {
        let (victim, replacement) = hold_with_crashing_replacement(ns).await?;
        expire_hold(ns, &victim).await?;
        evict_until_allowed(ns, &victim).await?;
        gone(ns, &replacement).await?;
        events_with(ns, "web", &["ReplacementEvicted"]).await?;

        let successor = crashing_pod(ns).await?;
        let remains = async || {
            ensure!(
                !ns.pod_info(&successor.name).await?.terminating,
                "it was evicted"
            );
            Ok(())
        };
        ns.throughout_and_after_reconcile(
            "its successor remains",
            "web",
            Duration::from_secs(1),
            remains,
        )
        .await
    });
}
