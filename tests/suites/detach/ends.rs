//! A detached pod is never forgotten.

use anyhow::{Context as _, ensure};
use belay_e2e::world::Namespace;
use serde_json::json;

use crate::detach::stage::{detach, detached_without_capacity, evict_once, gone, returned};
use crate::faults::stage::CONTROLLER;
use crate::handover::scene::handed_over;
use crate::support::SOON;

#[test]
fn pod_is_evicted_even_if_the_client_does_not_retry() {
    detach("once", async |ns: &Namespace| {
        let (_, victim) = detached_without_capacity(ns).await?;
        ns.nodes(1).await?;
        handed_over(ns, &victim).await?;
        gone(ns, &victim).await
    });
}

#[test]
fn pod_is_returned_if_its_hold_is_deleted_or_its_deployment_opts_out() {
    detach("returned", async |ns: &Namespace| {
        let (web, victim) = detached_without_capacity(ns).await?;
        ns.kubectl(["delete", "evictionholds", "--all"])
            .ok()
            .await?;
        returned(ns, &web, &victim).await?;
        evict_once(ns, &victim).await?;
        ns.kubectl(["annotate", "deployment", "web", "belay.dev/handover=Off"])
            .ok()
            .await?;
        returned(ns, &web, &victim).await
    });
}

#[test]
fn pod_ends_with_a_scale_down_a_rollout_or_its_deployment() {
    for name in ["scale-down", "rollout", "deletion"] {
        detach(name, async |ns: &Namespace| {
            let (web, victim) = detached_without_capacity(ns).await?;
            // This rollout removes the old pods without waiting for a new one.
            let rollout = json!({"revisionHistoryLimit": 0, "strategy": {"rollingUpdate": {"maxUnavailable": 1}},
                "template": {"metadata": {"annotations": {"version": "2"}}}});
            match name {
                "scale-down" => web.scale(0).await.map(drop)?,
                "rollout" => web.patch(json!({ "spec": rollout })).await.map(drop)?,
                _ => ns
                    .kubectl(["delete", "deployment", "web"])
                    .ok()
                    .await
                    .map(drop)?,
            }
            gone(ns, &victim).await
        });
    }
}

#[test]
fn admission_policy_allows_the_controller_no_other_change_of_owners() {
    detach("limits", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = ns.web("web").create().await?;
        let uid = web.available(SOON).await?.metadata.uid;
        let pod = web.only_pod().await?;
        let owner = |kind: &str, name: &str| json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": uid, "controller": true}]);
        let record = json!({"belay.dev/detached-from": "{}"});
        let table = [
            (
                json!({"ownerReferences": owner("Deployment", "web"), "annotations": record}),
                true,
            ),
            (
                json!({"ownerReferences": owner("Deployment", "web")}),
                false,
            ),
            (
                json!({"ownerReferences": owner("Deployment", "other"), "annotations": record}),
                false,
            ),
            (
                json!({"ownerReferences": owner("DaemonSet", "web"), "annotations": record}),
                false,
            ),
            (
                json!({"ownerReferences": null, "annotations": record}),
                false,
            ),
        ];
        for (metadata, is_allowed) in table {
            let (patch, user) = (
                format!("--patch={}", json!({ "metadata": metadata })),
                format!("--as={CONTROLLER}"),
            );
            let exit = ns
                .kubectl([
                    "patch",
                    "pod",
                    &pod.name,
                    "--type=merge",
                    "--dry-run=server",
                    &patch,
                    &user,
                ])
                .output()
                .await?;
            ensure!(
                exit.success() == is_allowed
                    && exit.text().contains("may not change owners") != is_allowed,
                "{metadata}: {exit}"
            );
        }
        Ok(())
    });
}

/// Runs the commands in docs/operations/runbooks.md. They are meant for when no controller runs, so the test only checks
/// their immediate result.
#[test]
fn documented_command_returns_the_pod() {
    detach("manual", async |ns: &Namespace| {
        let (_, victim) = detached_without_capacity(ns).await?;
        let owner = ns
            .kubectl([
                "get",
                "pod",
                &victim.name,
                r"--output=jsonpath={.metadata.annotations.belay\.dev/detached-from}",
            ])
            .ok()
            .await?;
        let patch = format!(r#"--patch={{"metadata":{{"ownerReferences":[{owner}]}}}}"#);
        let patched = ns
            .kubectl([
                "patch",
                "pod",
                &victim.name,
                "--type=merge",
                &patch,
                "--output=json",
            ])
            .ok()
            .await?;
        let patched = serde_json::from_str::<k8s_openapi::api::core::v1::Pod>(&patched)
            .context("not a pod")?;
        ensure!(
            patched.metadata.owner_references == victim.pod.metadata.owner_references,
            "{patched:?}"
        );
        Ok(())
    });
}
