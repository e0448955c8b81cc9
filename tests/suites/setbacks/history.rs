//! `kubectl rollout undo` after a drain, and in the middle of a surge.

use anyhow::ensure;
use belay_e2e::world::{Namespace, Workload};
use kube::ResourceExt as _;

use crate::handover::surge;
use crate::setbacks::stage::{
    A_WHILE, at_rest, ends_as, handed_over_to_new_node, held_with, roll_out_version, rollout,
    setback, stays_held,
};
use crate::support::{SOON, awaiting_capacity, expire_hold, protected_web};

/// Checks that the versions `first`, `good` and `bad` have one revision each, and that an undo restores `good`.
async fn undo_restores_good_version(ns: &Namespace, web: &Workload) -> anyhow::Result<()> {
    web.available(SOON).await?;
    ns.eventually("each version has one revision", SOON, async || {
        let sets = web.replica_sets().await?.len();
        ensure!(sets == 3, "the Deployment has {sets} ReplicaSets");
        Ok(())
    })
    .await?;
    rollout(ns, "undo").await?;
    web.available(SOON).await?;
    let version = web
        .only_pod()
        .await?
        .pod
        .annotations()
        .get("example.com/version")
        .cloned();
    ensure!(
        version.as_deref() == Some("good"),
        "the running version is {version:?}"
    );
    Ok(())
}

#[test]
fn undo_after_drain_restores_previous_version() {
    for (name, recreate) in [("undo-rolling", false), ("undo-recreate", true)] {
        setback(name, async |ns: &Namespace| {
            ns.nodes(2).await?;
            let (web, _) = protected_web(
                if recreate {
                    ns.web("web").recreate()
                } else {
                    ns.web("web")
                },
                "",
            )
            .await?;
            roll_out_version(&web, "good").await?;
            let victim = roll_out_version(&web, "bad").await?;
            let exit = ns.drain(&victim.node, &[]).await?.exit(SOON).await?;
            ensure!(
                exit.success() && exit.text().contains("belay: holding"),
                "{exit}"
            );
            undo_restores_good_version(ns, &web).await
        });
    }
}

#[test]
fn undo_after_rolled_back_restart_restores_previous_version() {
    setback("undo-withdrawn", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let (web, _) = protected_web(ns.web("web"), &awaiting_capacity("Restart")).await?;
        roll_out_version(&web, "good").await?;
        let victim = roll_out_version(&web, "bad").await?;
        ns.cordon(&victim.node).await?;
        held_with(ns, &victim, "is unschedulable").await?;
        expire_hold(ns, &victim).await?;
        ends_as(ns, &victim, "Expired").await?;
        web.available(SOON).await?;
        ns.uncordon(&victim.node).await?;
        undo_restores_good_version(ns, &web).await
    });
}

#[test]
fn old_replica_set_is_kept_for_pdb_while_pod_terminates() {
    setback("ending", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(ns.web("web").grace(600).pre_stop(600), "").await?;
        ns.kubectl([
            "create",
            "poddisruptionbudget",
            "web",
            "--selector=app=web",
            "--max-unavailable=1",
        ])
        .ok()
        .await?;
        held_with(ns, &victim, "belay: holding").await?;
        ends_as(ns, &victim, "HandedOver").await?;
        let ensure_replica_set_count = async |count: usize| {
            let sets = web.replica_sets().await?.len();
            ensure!(sets == count, "the Deployment has {sets} ReplicaSets");
            Ok(())
        };
        ns.throughout_and_after_reconcile(
            "the old ReplicaSet is kept",
            "web",
            A_WHILE,
            async || ensure_replica_set_count(2).await,
        )
        .await?;
        ns.kubectl([
            "wait",
            "pdb/web",
            "--for=condition=DisruptionAllowed",
            "--timeout=60s",
        ])
        .ok()
        .await?;
        ns.kubectl(["delete", "pod", &victim.name, "--grace-period=0", "--force"])
            .ok()
            .await?;
        ns.eventually("the old ReplicaSet is deleted", SOON, async || {
            ensure_replica_set_count(1).await
        })
        .await
    });
}

#[test]
fn reverted_template_can_schedule_on_replacement_node() {
    setback("way-back", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(ns.web("web"), "").await?;
        ensure!(
            ns.drain(&victim.node, &[])
                .await?
                .exit(SOON)
                .await?
                .success()
        );
        let annotations = serde_json::json!({"belay.dev/restart": null});
        web.patch(
            serde_json::json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}),
        )
        .await?;
        at_rest(ns, &web, 1).await
    });
}

#[test]
fn undo_neither_leaks_nor_revives_surge() {
    setback("undo-surge", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let (web, _) = protected_web(ns.web("web"), "handover: Scale").await?;
        let victim = roll_out_version(&web, "bad").await?;
        ns.cordon(&victim.node).await?;
        held_with(ns, &victim, "is unschedulable").await?;
        rollout(ns, "undo").await?;
        stays_held(ns, &victim).await?;
        ns.nodes(1).await?;
        at_rest(ns, &web, 1).await?;

        // The ReplicaSets of both versions may still have the record of a surge from one replica to two.
        web.scale(2).await?;
        for _ in 0..2 {
            rollout(ns, "undo").await?;
            ns.throughout_and_after_reconcile(
                "the user's replica count is kept",
                "web",
                A_WHILE,
                async || at_rest(ns, &web, 2).await,
            )
            .await?;
        }
        Ok(())
    });
}

#[test]
fn replicas_are_restored_after_autoscaler_is_deleted() {
    setback("autoscaler-deleted", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let (web, victim) = protected_web(ns.web("web"), "handover: Scale").await?;
        ns.kubectl(["autoscale", "deployment/web", "--min=1", "--max=4"])
            .ok()
            .await?;
        crate::setbacks::stage::policy_status_contains(ns, "HorizontalPodAutoscaler").await?;
        ns.cordon(&victim.node).await?;
        held_with(ns, &victim, "is unschedulable").await?;
        surge::begun(ns, "horizontalpodautoscaler", "web").await?;
        stays_held(ns, &victim).await?;
        ns.kubectl(["delete", "horizontalpodautoscaler/web"])
            .ok()
            .await?;
        stays_held(ns, &victim).await?;
        handed_over_to_new_node(ns, &victim).await?;
        at_rest(ns, &web, 1).await
    });
}
