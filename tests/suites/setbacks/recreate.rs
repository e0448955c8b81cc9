//! Workloads with the Recreate strategy, which must never run two pods concurrently.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Expected, Namespace, PodInfo, Workload};

use crate::setbacks::stage::{A_WHILE, ends_as, explained, held_with, setback};
use crate::support::{SOON, hold_in_phase, holds, policy, protected, protected_web, restarts};

async fn running_and_not_ready(ns: &Namespace) -> anyhow::Result<(Workload, PodInfo)> {
    ns.nodes(2).await?;
    let web = ns
        .web("web")
        .recreate()
        .never_ready()
        .pre_stop(3)
        .create()
        .await?;
    ns.apply(&policy("web", "")).await?;
    protected(ns, "web").await?;
    let is_running = |pod: &PodInfo| {
        pod.pod
            .status
            .as_ref()
            .is_some_and(|status| status.phase.as_deref() == Some("Running"))
    };
    let pod = ns.eventually("a pod runs", SOON, async || {
        web.pods()
            .await?
            .into_iter()
            .find(is_running)
            .context("no pod")
    });
    let pod = pod.await?;
    Ok((web, pod))
}

#[test]
fn unready_pod_stops_before_replacement_starts() {
    setback("unready", async |ns: &Namespace| {
        let (web, victim) = running_and_not_ready(ns).await?;
        ns.cordon(&victim.node).await?;
        held_with(ns, &victim, "strategy Recreate").await?;
        let pods = ns.eventually("the replacement pod exists", SOON, async || {
            let pods = web.pods().await?;
            ensure!(pods.iter().any(|pod| pod.uid != victim.uid));
            Ok(pods)
        });
        let phase = pods
            .await?
            .into_iter()
            .find(|pod| pod.uid == victim.uid)
            .and_then(|pod| pod.pod.status?.phase);
        ensure!(
            phase.as_deref() != Some("Running"),
            "the old pod still runs while its replacement exists"
        );
        ends_as(ns, &victim, "HandedOver").await.map(drop)
    });
}

/// The webhook cannot tell such a request from a forged one.
#[test]
fn eviction_without_a_removal_signal_stops_no_pod() {
    setback("no-signal", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(ns.web("web").recreate(), "").await?;

        held_with(ns, &victim, "waiting for the node to be cordoned").await?;
        hold_in_phase(ns, &victim, "Active").await?;
        ns.throughout_and_after_reconcile("the pod runs", "web", A_WHILE, async || {
            ensure!(restarts(ns, "web").await? == 0, "Belay restarted web");
            ensure!(web.only_pod().await?.uid == victim.uid);
            Ok(())
        })
        .await?;

        ns.cordon(&victim.node).await?;
        ends_as(ns, &victim, "HandedOver").await.map(drop)
    });
}

#[test]
fn eviction_from_unreachable_node_is_allowed() {
    setback("unreachable", async |ns: &Namespace| {
        let (_, victim) = running_and_not_ready(ns).await?;
        ensure!(explained(ns, &victim).await?["eviction"]["held"] == true);
        // The node lifecycle controller does not remove a taint with this effect from a healthy node.
        ns.kubectl([
            "taint",
            "node",
            &victim.node,
            "node.kubernetes.io/unreachable:PreferNoSchedule",
        ])
        .ok()
        .await?;
        ensure!(explained(ns, &victim).await?["eviction"]["reason"] == "NotReady");
        ns.evict(&victim.name, Expected::Allowed).await
    });
}

#[test]
fn removal_taint_starts_restart_but_cordon_does_not() {
    setback("cordoned", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (_, victim) = protected_web(ns.web("web").recreate(), "trigger: OnDoom").await?;
        ns.reconcile_after("web", ns.cordon(&victim.node)).await?;
        ns.throughout_and_after_reconcile("no handover starts", "web", A_WHILE, async || {
            ensure!(holds(ns).await?.is_empty(), "a hold was created");
            Ok(())
        })
        .await?;
        ns.kubectl([
            "taint",
            "node",
            &victim.node,
            "ToBeDeletedByClusterAutoscaler:NoSchedule",
        ])
        .ok()
        .await?;
        ends_as(ns, &victim, "HandedOver").await.map(drop)
    });
}
