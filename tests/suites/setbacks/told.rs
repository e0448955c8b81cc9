//! Failures are reported to the eviction client, in an Event, and in the policy's status.

use anyhow::ensure;
use belay_e2e::world::{FROZEN, Namespace, PodInfo};
use serde_json::json;

use crate::setbacks::stage::{
    at_rest, dry_run_reports, ends_as, held_with, policy_status_contains, setback, without_capacity,
};
use crate::support::{SOON, events_with, evict_until_allowed, expire_hold, protected_web};

async fn reported_everywhere(
    ns: &Namespace,
    victim: &PodInfo,
    event: &str,
    expected: &str,
) -> anyhow::Result<()> {
    held_with(ns, victim, expected).await?;
    let events = events_with(ns, "web", &[event]).await?;
    ensure!(
        events
            .iter()
            .any(|emitted| emitted.starts_with(event) && emitted.contains(expected)),
        "{events:#?}"
    );
    policy_status_contains(ns, expected).await
}

#[test]
fn rejected_restart_or_surge_is_reported_and_retried() {
    for (name, mode, event) in [
        ("frozen", "Restart", "RestartRefused"),
        ("frozen-scale", "Scale", "SurgeRefused"),
    ] {
        setback(name, async |ns: &Namespace| {
            ns.nodes(2).await?;
            let (web, victim) =
                protected_web(ns.web("web"), &format!("handover: {mode}\nonBlocked: Wait")).await?;
            ns.freeze("web").await?;
            reported_everywhere(ns, &victim, event, FROZEN).await?;
            ns.thaw().await?;
            ends_as(ns, &victim, "HandedOver").await?;
            at_rest(ns, &web, 1).await
        });
    }
}

#[test]
fn pod_quota_is_reported_and_leaves_no_stuck_rollout() {
    setback("quota", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(ns.web("web"), "").await?;
        ns.quota(1).await?;
        reported_everywhere(ns, &victim, "HandoverBlocked", "exceeded quota: pods").await?;
        evict_until_allowed(ns, &victim).await?;
        ensure!(
            ends_as(ns, &victim, "Failed")
                .await?
                .contains("exceeded quota")
        );
        at_rest(ns, &web, 1).await
    });
}

#[test]
fn pod_deleted_during_hold_ends_as_victim_gone() {
    setback("deleted", async |ns: &Namespace| {
        let (_, victim) = without_capacity(ns.web("web"), "").await?;
        held_with(ns, &victim, "is unschedulable").await?;
        ns.kubectl(["delete", "pod", &victim.name, "--wait=false"])
            .ok()
            .await?;
        ends_as(ns, &victim, "VictimGone").await?;
        policy_status_contains(ns, "the pod was removed before a replacement was available").await
    });
}

#[test]
fn ineffective_handover_annotation_is_reported() {
    setback("mistyped", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = ns
            .web("web")
            .annotation("belay.dev/handover", "true")
            .create()
            .await?;
        let pod_spec = web.available(SOON).await?.spec.template.spec;
        dry_run_reports(
            ns,
            &web.only_pod().await?,
            "must be Auto, Restart, Scale, Detach or Off",
        )
        .await?;
        events_with(ns, "web", &["HandoverAnnotationIgnored"]).await?;

        let labels = json!({"app": "db"});
        let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod_spec}});
        let metadata = json!({"name": "db", "annotations": {"belay.dev/handover": "Restart"}});
        ns.apply(
            &json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": spec}).to_string(),
        )
        .await?;
        dry_run_reports(
            ns,
            &ns.ready("db-0", SOON).await?,
            "handovers do not support StatefulSets",
        )
        .await?;
        events_with(ns, "db", &["HandoverAnnotationIgnored"])
            .await
            .map(drop)
    });
}

#[test]
fn replica_set_quota_is_reported_and_restart_is_rolled_back() {
    for (name, recreate) in [("sets-rolling", false), ("sets-recreate", true)] {
        setback(name, async |ns: &Namespace| {
            ns.nodes(2).await?;
            let web = if recreate {
                ns.web("web").recreate()
            } else {
                ns.web("web")
            };
            let (web, victim) = protected_web(web, "").await?;
            ns.kubectl(["create", "quota", "sets", "--hard=count/replicasets.apps=1"])
                .ok()
                .await?;
            ns.kubectl([
                "wait",
                "quota/sets",
                "--for=jsonpath={.status.used.*}=1",
                "--timeout=60s",
            ])
            .ok()
            .await?;
            ns.cordon(&victim.node).await?;
            held_with(ns, &victim, "belay: holding").await?;
            policy_status_contains(ns, "quota: sets").await?;
            expire_hold(ns, &victim).await?;
            events_with(ns, "web", &["HandoverRolledBack"]).await?;
            policy_status_contains(ns, "quota: sets").await?;
            at_rest(ns, &web, 1).await
        });
    }
}
