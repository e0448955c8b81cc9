//! Handovers of pods without a preStop hook. Such a pod stops immediately, so Belay must give kube-proxy time to sync
//! the replacement's endpoint first.
//!
//! The number of failed requests depends on how quickly the EndpointSlice is updated, so these tests check the delay.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Namespace, PodInfo};
use jiff::{SignedDuration, Timestamp};

use crate::handover::scene::handed_over;
use crate::handover::stage::handover;
use crate::handover::surge::PATIENCE;
use crate::support::{SOON, policy, protected};

/// How long the replacement must be ready before the old pod is removed.
const DELAY: SignedDuration = SignedDuration::from_secs(3);

fn ready_since(pod: &PodInfo) -> Option<Timestamp> {
    let conditions = pod.pod.status.as_ref()?.conditions.as_ref()?;
    Some(
        conditions
            .iter()
            .find(|condition| condition.type_ == "Ready")?
            .last_transition_time
            .as_ref()?
            .0,
    )
}

/// Returns when the first request that deleted or evicted the pod completed. An eviction can arrive before the delay
/// has ended, and reach the webhook afterward.
fn removed_at(ns: &Namespace, pod: &PodInfo) -> anyhow::Result<Timestamp> {
    let writes = ns.writes_by("")?;
    let removals = writes.iter().filter(|write| {
        let is_removal = matches!(
            (&*write.verb, &*write.resource),
            ("delete", "pods") | ("create", "pods/eviction")
        );
        is_removal && write.name == pod.name && write.code < 300
    });
    removals
        .filter_map(|write| write.completed_at)
        .min()
        .with_context(|| format!("the audit log has no removal of pod {}", pod.name))
}

async fn drain_without_pre_stop(ns: &Namespace, mode: &str) -> anyhow::Result<()> {
    ns.nodes(2).await?;
    let web = ns
        .web("web")
        .ready_after(Duration::from_secs(2))
        .create()
        .await?;
    web.available(SOON).await?;
    ns.apply(&policy("web", &format!("handover: {mode}")))
        .await?;
    protected(ns, "web").await?;
    let old_pod = web.only_pod().await?;
    let load = ns.load("web", 20).await?;

    let exit = ns
        .drain(&old_pod.node, &["--timeout=120s"])
        .await?
        .exit(PATIENCE)
        .await?;
    ensure!(exit.success(), "{exit}");
    handed_over(ns, &old_pod).await?;
    let ready_since =
        ready_since(&web.only_pod().await?).context("the replacement has no Ready condition")?;
    let delay = removed_at(ns, &old_pod)?.duration_since(ready_since);
    ensure!(
        delay >= DELAY,
        "the old pod was removed {delay:#} after its replacement became ready"
    );
    let results = load.stop().await;
    let only_old_pod_failed = results
        .failures
        .iter()
        .all(|failure| failure.pod == old_pod.name);
    ensure!(
        results.ok > 0 && only_old_pod_failed,
        "{results}: {:?}",
        results.failures
    );
    Ok(())
}

#[test]
fn restart_delays_the_removal_of_the_old_pod() {
    handover("no-hook-restart", async |ns: &Namespace| {
        drain_without_pre_stop(ns, "Restart").await
    });
}

#[test]
fn scale_delays_the_removal_of_the_old_pod() {
    handover("no-hook-scale", async |ns: &Namespace| {
        drain_without_pre_stop(ns, "Scale").await
    });
}
