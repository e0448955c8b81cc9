//! An abandoned drain ends after `abandonAfter`, and the next drain starts a new hold.

use anyhow::ensure;
use belay_e2e::node_agent::SIMULATED;
use belay_e2e::world::{Expected, Namespace, PodInfo};
use serde_json::json;

use crate::setbacks::stage::{
    A_WHILE, ABANDONED_WITHIN, at_rest, dry_run_reports, ends_as, handed_over_to_new_node,
    held_with, setback, without_capacity,
};
use crate::support::{SOON, condition, hold_in_phase, hold_of, policy, protected, protected_web};

/// Watches the namespace's only hold until it is `Completed`.
async fn wait_until_hold_completes(ns: &Namespace) -> anyhow::Result<()> {
    let args = [
        "wait",
        "evictionholds",
        "--all",
        "--for=jsonpath={.status.phase}=Completed",
        "--timeout=-1s",
    ];
    let exit = ns
        .kubectl(args)
        .start()
        .await?
        .exit(ABANDONED_WITHIN)
        .await?;
    ensure!(exit.success(), "{exit}");
    Ok(())
}

/// Checks that the next eviction starts a new hold, and that a single request is enough to complete the handover.
async fn ensure_held_again(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    held_with(ns, victim, "belay: holding").await?;
    hold_in_phase(ns, victim, "Active").await?;
    handed_over_to_new_node(ns, victim).await
}

fn expired_and_drained_again(name: &str, spec: &str) {
    setback(name, async |ns: &Namespace| {
        let (web, victim) = without_capacity(
            ns.web("web"),
            &format!("readinessDeadlineSeconds: 10\n{spec}"),
        )
        .await?;
        held_with(ns, &victim, "belay: holding").await?;
        ends_as(ns, &victim, "Expired").await?;
        condition(ns, "web", "Protected", "False", "Released").await?;
        dry_run_reports(
            ns,
            &victim,
            "is allowed because its handover failed (Expired",
        )
        .await?;
        ns.apply(&policy("web", spec)).await?;
        wait_until_hold_completes(ns).await?;
        protected(ns, "web").await?;
        ensure_held_again(ns, &victim).await?;
        at_rest(ns, &web, 1).await
    });
}

#[test]
fn a_pod_whose_restart_expired_is_held_in_its_next_drain() {
    expired_and_drained_again("again-restart", "");
}

#[test]
fn a_pod_whose_restart_was_rolled_back_is_held_in_its_next_drain() {
    expired_and_drained_again("again-roll-back", "onFailure: RollBack");
}

#[test]
fn a_pod_whose_surge_expired_is_held_in_its_next_drain() {
    expired_and_drained_again("again-scale", "handover: Scale");
}

#[test]
fn unschedulable_restart_is_rolled_back_when_abandoned() {
    setback("given-up", async |ns: &Namespace| {
        let (web, victim) = without_capacity(ns.web("web"), "").await?;
        held_with(ns, &victim, "is unschedulable").await?;
        wait_until_hold_completes(ns).await?;
        ensure!(
            ends_as(ns, &victim, "Abandoned")
                .await?
                .contains("rolling back the restart")
        );
        at_rest(ns, &web, 1).await?;
        ensure_held_again(ns, &victim).await
    });
}

/// Binds the replacement pod to a node that never starts it, like a kubelet that is waiting for a volume or an image.
async fn bind_to_stalled_node(ns: &Namespace) -> anyhow::Result<()> {
    let node = format!("{}-idle", ns.name());
    ns.apply(
        &json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": node, "labels": {SIMULATED: "false"}},
        "spec": {"unschedulable": true}})
        .to_string(),
    )
    .await?;
    let pending = ns
        .pods("app=web")
        .await?
        .into_iter()
        .filter(|pod| pod.node.is_empty());
    for pod in pending {
        let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": pod.name}, "target": {"name": node}});
        ns.kubectl(["create", "-f", "-"])
            .stdin(&binding.to_string())
            .ok()
            .await?;
    }
    Ok(())
}

#[test]
fn pod_with_read_write_once_volume_is_not_held() {
    setback("volume", async |ns: &Namespace| {
        let name = ns.name();
        ns.apply(&format!(
            "apiVersion: v1\nkind: PersistentVolume\nmetadata: {{name: {name}}}\nspec: {{accessModes: [ReadWriteOnce], \
             capacity: {{storage: 1Gi}}, hostPath: {{path: /data}}}}\n---\napiVersion: v1\nkind: PersistentVolumeClaim\n\
             metadata: {{name: data}}\nspec: {{accessModes: [ReadWriteOnce], volumeName: {name}, resources: {{requests: \
             {{storage: 1Gi}}}}}}"
        ))
        .await?;
        let web = ns.web("web").edit(|deployment| {
            let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
            deployment
                .spec
                .template
                .spec
                .get_or_insert_default()
                .volumes = serde_json::from_value(volumes).ok();
        });
        ns.nodes(1).await?;
        let web = web.create().await?;
        web.available(SOON).await?;
        ns.apply(&policy("web", "")).await?;
        condition(ns, "web", "Protected", "False", "ReadWriteOnceVolume").await?;
        let victim = web.only_pod().await?;
        dry_run_reports(ns, &victim, "mount a ReadWriteOnce volume").await?;
        ns.wait_for_dry_runs(
            &victim.name,
            Expected::AllowedWith("(ReadWriteOnceVolume)"),
            SOON,
        )
        .await?;
        let exit = ns
            .drain(&victim.node, &["--timeout=60s"])
            .await?
            .exit(SOON)
            .await?;
        ensure!(
            exit.success() && exit.text().contains("not protected (ReadWriteOnceVolume)"),
            "{exit}"
        );
        ensure!(
            ns.holds().await?.is_empty() && web.replica_sets().await?.len() == 1,
            "a handover was started"
        );
        Ok(())
    });
}

#[test]
fn restart_is_rolled_back_if_the_old_pod_outlives_its_drain() {
    setback("slow", async |ns: &Namespace| {
        let (web, victim) =
            without_capacity(ns.web("web"), "readinessDeadlineSeconds: 120").await?;
        held_with(ns, &victim, "is unschedulable").await?;
        bind_to_stalled_node(ns).await?;
        wait_until_hold_completes(ns).await?;
        let message = ends_as(ns, &victim, "Expired").await?;
        ensure!(message.contains("timed out"), "{message}");
        web.available(SOON).await?;
        ns.eventually("only the old pod remains", SOON, async || {
            let pods: Vec<_> = web
                .pods()
                .await?
                .into_iter()
                .filter(|pod| !pod.terminating)
                .collect();
            ensure!(
                matches!(&pods[..], [pod] if pod.uid == victim.uid),
                "{pods:?}"
            );
            Ok(())
        })
        .await
    });
}

#[test]
fn failed_on_doom_handover_restarts_after_new_cordon() {
    setback("again-doom", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let (web, victim) = protected_web(
            ns.web("web"),
            "trigger: OnDoom\nreadinessDeadlineSeconds: 8",
        )
        .await?;
        ns.cordon(&victim.node).await?;
        ends_as(ns, &victim, "Expired").await?;
        web.available(SOON).await?;
        ns.reconcile_after("web", ns.apply(&policy("web", "trigger: OnDoom")))
            .await?;
        ns.throughout_and_after_reconcile("no handover starts", "web", A_WHILE, async || {
            ensure!(hold_of(ns, &victim).await?["status"]["phase"] == "Released");
            Ok(())
        })
        .await?;
        dry_run_reports(ns, &victim, "waiting for Belay to restart").await?;
        ns.uncordon(&victim.node).await?;
        hold_in_phase(ns, &victim, "Completed").await?;
        ns.cordon(&victim.node).await?;
        hold_in_phase(ns, &victim, "Active").await?;
        handed_over_to_new_node(ns, &victim).await
    });
}
