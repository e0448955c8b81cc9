//! `scope.namespaces`.

use anyhow::ensure;
use belay_e2e::world::{Expected, Namespace, policy, test_alone};
use serde_json::{Value, json};

use super::stage::{ACCOUNTS, RBAC, ensure_denied, grant_hook_permissions};
use crate::detach::stage::{detached_without_capacity, returned};
use crate::handover::scene::handed_over;
use crate::handover::surge;
use crate::support::{SOON, awaiting_capacity, hold_in_phase, holds, protected_web};

const WORKLOADS: [&str; 8] = [
    "/apis/apps/v1/~/deployments",
    "/apis/apps/v1/~/replicasets",
    "/apis/apps/v1/~/statefulsets",
    "/apis/apps/v1/~/daemonsets",
    "/apis/batch/v1/~/jobs",
    "/apis/autoscaling/v2/~/horizontalpodautoscalers",
    "/apis/keda.sh/v1alpha1/~/scaledobjects",
    "/apis/argoproj.io/v1alpha1/~/rollouts",
];

/// The write with which the controller wakes a ReplicaSet.
const WAKE: (&str, &str) = ("controller", "PATCH /apis/apps/v1/~/replicasets/web/status");

/// Checks that RBAC denies every write to these resources and their subresources, except for an account's `allowed` request.
/// It does so before any other check.
async fn ensure_read_only(
    ns: &Namespace,
    accounts: &[&str],
    resources: &[&str],
    allowed: Option<(&str, &str)>,
) -> anyhow::Result<()> {
    for account in accounts {
        for resource in resources {
            for method in ["POST", "PUT", "PATCH", "DELETE"] {
                for suffix in ["", "/web", "/web/status", "/web/scale", "/web/eviction"] {
                    let request = format!("{method} {resource}{suffix}");
                    if allowed != Some((account, &request)) {
                        ensure_denied(ns, account, &request, &Value::Null, &[RBAC]).await?;
                    }
                }
            }
        }
    }
    Ok(())
}

#[test]
fn scoped_detach_writes_only_pods_in_the_scope() {
    test_alone("inside", async |ns: &Namespace| {
        let methods = json!({"restart": {"enabled": false}, "scale": {"enabled": false}, "detach": {"enabled": true}});
        let values = json!({"scope": {"namespaces": [ns.name()], "previousNamespaces": []}, "evictionHold": methods});
        let belay = ns.cluster().install_belay(values.clone()).await?;
        let typo = belay
            .upgrade(json!({"scope": {"namespaces": ["misspelled"]}}))
            .await;
        ensure!(typo.is_err_and(|error| error.to_string().contains("\"misspelled\" not found")));
        let config = ns
            .cluster()
            .kubectl([
                "get",
                "configmap/belay-config",
                "--namespace=belay-system",
                "--output=yaml",
            ])
            .ok()
            .await?;
        ensure!(
            config.contains(ns.name()),
            "the failed upgrade changed the scope: {config}"
        );
        belay.upgrade(values).await?;
        grant_hook_permissions(ns).await?;
        let outside = &ns.cluster().namespace("outside").await?;
        ensure_read_only(
            outside,
            &ACCOUNTS,
            &[&WORKLOADS[..], &["/api/v1/~/pods"]].concat(),
            None,
        )
        .await?;
        // The upgrade Job must be able to revert the surges of an earlier revision.
        ensure_read_only(
            ns,
            &["controller", "webhook", "cleanup"],
            &WORKLOADS,
            Some(WAKE),
        )
        .await?;

        let (_, victim) = detached_without_capacity(ns).await?;
        ns.nodes(1).await?;
        handed_over(ns, &victim).await?;

        outside.nodes(1).await?;
        let web = outside.web("web").create().await?;
        web.available(SOON).await?;
        outside.apply(&policy("web", "handover: Detach")).await?;
        outside
            .eventually("the policy reports the scope", SOON, async || {
                let status = outside.get("handoverpolicy", "web").await?["status"].to_string();
                ensure!(status.contains("NamespaceExcluded"), "{status}");
                Ok(())
            })
            .await?;
        outside
            .evict(&web.only_pod().await?.name, Expected::Allowed)
            .await?;
        ensure!(holds(outside).await?.is_empty());
        // A record that the Job has no permission to remove must not fail the uninstall.
        outside
            .kubectl(["label", "deployment/web", "belay.dev/min-ready-seconds=0"])
            .ok()
            .await?;
        belay.uninstall().await
    });
}

#[test]
fn upgrade_undoes_handovers_only_in_namespaces_that_leave_the_scope() {
    test_alone("kept", async |kept: &Namespace| {
        let cluster = kept.cluster();
        let (detached, surged) = (
            &cluster.namespace("detached").await?,
            &cluster.namespace("surged").await?,
        );
        let belay = cluster
            .install_belay(
                json!({"scope": {"namespaces": [kept.name(), detached.name(), surged.name()]}}),
            )
            .await?;
        let (web, original) = detached_without_capacity(detached).await?;
        let start_surge = async |ns: &Namespace| {
            ns.nodes(1).await?;
            let (_, victim) = protected_web(ns.web("web"), &awaiting_capacity("Scale")).await?;
            ns.cordon(&victim.node).await?;
            ns.evict(&victim.name, Expected::Held).await?;
            surge::begun(ns, "deployment", "web")
                .await
                .map(|record| (victim, record))
        };
        let ((kept_pod, record), (surged_pod, _)) =
            (start_surge(kept).await?, start_surge(surged).await?);

        belay
            .upgrade(json!({"scope": {"namespaces": [kept.name()]}}))
            .await?;
        returned(detached, &web, &original).await?;
        surge::ensure_none(surged, "deployment", "web").await?;
        ensure!(surged.get("deployment", "web").await?["spec"]["replicas"] == 1);
        for (ns, pod) in [(detached, &original), (surged, &surged_pod)] {
            ensure_read_only(ns, &ACCOUNTS, &["/api/v1/~/pods", WORKLOADS[0]], None).await?;
            ns.evict(&pod.name, Expected::Allowed).await?;
            ns.nodes(1).await?;
            hold_in_phase(ns, pod, "Completed").await?;
        }
        ensure!(
            surge::begun(kept, "deployment", "web").await? == record,
            "the surge in the scope was changed"
        );
        kept.nodes(1).await?;
        handed_over(kept, &kept_pod).await.map(drop)
    });
}
