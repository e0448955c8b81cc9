//! The stage of these tests, and their words.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Cluster, Namespace, PodInfo, Web, Workload, test_on};
use serde_json::{Value, json};

use crate::support::{SOON, evict, hold_of, protected_web};

/// `abandonAfter` here, and time for a busy machine.
pub(crate) const ABANDONED_WITHIN: Duration = Duration::from_secs(270 + 120);

/// For looks at what must not change.
pub(crate) const A_WHILE: Duration = Duration::from_secs(4);

/// A test in a namespace of its own, with the Belay that all of them share.
pub(crate) fn setback(name: &str, body: impl AsyncFnOnce(&Namespace) -> anyhow::Result<()>) {
    test_on(&Cluster::shared("setbacks"), name, async |ns: &Namespace| {
        let hold = json!({ "scale": { "abandonAfter": "4m30s" }, "doom": { "signalStability": "1s" } });
        ns.cluster().belay_with(json!({ "evictionHold": hold, "admissionPolicy": { "enabled": true } })).await?;
        body(ns).await
    });
}

/// A protected pod on the only node, which is cordoned: no replacement comes until the test makes room.
pub(crate) async fn without_room(web: Web<'_>, spec: &str) -> anyhow::Result<(Workload, PodInfo)> {
    let ns = web.namespace();
    ns.nodes(1).await?;
    let (web, victim) = protected_web(web, spec).await?;
    ns.cordon(&victim.node).await?;
    Ok((web, victim))
}

/// Asks for the eviction until its refusal has these words. It must not pass meanwhile.
pub(crate) async fn held_with(ns: &Namespace, victim: &PodInfo, words: &str) -> anyhow::Result<()> {
    let what = format!("the refusal says {words:?}");
    let refusal = ns.eventually(&what, SOON, async || {
        let refusal = evict(ns, &victim.name).await?;
        ensure!(refusal.as_ref().is_none_or(|refusal| refusal.contains(words)), "{refusal:?}");
        Ok(refusal)
    });
    refusal.await?.map(drop).with_context(|| format!("the eviction of {} passed", victim.name))
}

pub(crate) async fn stays_held(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    ns.throughout("the pod is held", A_WHILE, async || evict(ns, &victim.name).await?.map(drop).context("it passed"))
        .await
}

/// Waits until the hold has ended, which must be so; answers its message.
pub(crate) async fn ends_as(ns: &Namespace, victim: &PodInfo, outcome: &str) -> anyhow::Result<String> {
    let status = ns.eventually("the hold has ended", SOON, async || {
        let status = hold_of(ns, victim).await?["status"].take();
        ensure!(status["outcome"].is_string(), "{status}");
        Ok(status)
    });
    let status = status.await?;
    ensure!(status["outcome"] == outcome, "{status}");
    Ok(status["message"].to_string())
}

/// Makes room, and the pod is handed over.
pub(crate) async fn handed_over_with_room(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    ns.nodes(1).await?;
    ends_as(ns, victim, "HandedOver").await.map(drop)
}

/// Waits until the Deployment is rolled out with so many replicas and nothing of a surge.
pub(crate) async fn at_rest(ns: &Namespace, web: &Workload, replicas: i32) -> anyhow::Result<()> {
    ns.eventually("the Deployment is at rest", SOON, async || {
        let deployment = web.complete().await?;
        let marks = [deployment.metadata.labels, deployment.metadata.annotations];
        ensure!(!marks.iter().flatten().any(|marks| marks.contains_key("belay.dev/surge")), "{marks:?}");
        ensure!(deployment.spec.replicas == Some(replicas), "{:?} replicas", deployment.spec.replicas);
        Ok(())
    })
    .await
}

/// Waits until the policy's status has these words.
pub(crate) async fn status_says(ns: &Namespace, words: &str) -> anyhow::Result<()> {
    ns.eventually(&format!("the policy says {words:?}"), SOON, async || {
        let status = ns.get("handoverpolicy", "web").await?["status"].to_string();
        ensure!(status.contains(words), "{status}");
        Ok(())
    })
    .await
}

/// Waits until a rehearsal of the drain and `belay explain pod` both have these words.
pub(crate) async fn rehearsal_says(ns: &Namespace, pod: &PodInfo, words: &str) -> anyhow::Result<()> {
    ns.eventually(&format!("the rehearsal says {words:?}"), SOON, async || {
        let exit = ns.drain(&pod.node, &["--dry-run=server"]).await?.exit(SOON).await?;
        ensure!(exit.text().contains(words), "{exit}");
        Ok(())
    })
    .await?;
    let explained = explained(ns, pod).await?["eviction"].to_string();
    ensure!(explained.contains(words), "{explained}");
    Ok(())
}

pub(crate) async fn explained(ns: &Namespace, pod: &PodInfo) -> anyhow::Result<Value> {
    let args = ["explain", "pod", &pod.name, "-n", ns.name(), "-o", "json"];
    Ok(serde_json::from_str(&belay_e2e::world::Belay::of(ns.cluster()).run(args).await?.ok().await?)?)
}

/// `kubectl rollout VERB` of the Deployment.
pub(crate) async fn rollout(ns: &Namespace, verb: &str) -> anyhow::Result<String> {
    ns.kubectl(["rollout", verb, "deployment/web"]).ok().await
}

/// Rolls a release out to its end; answers its pod.
pub(crate) async fn released(web: &Workload, version: &str) -> anyhow::Result<PodInfo> {
    web.release(version).await?;
    web.available(SOON).await?;
    web.only_pod().await
}
