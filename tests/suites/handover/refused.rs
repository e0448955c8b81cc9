//! Cases in which a drain adds no replicas, and how Belay reports them.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::admission::Webhook;
use belay_e2e::world::{BELAY_USER_PREFIX, Expected, Namespace};
use k8s_openapi::ByteString;
use serde_json::json;

use crate::handover::scene::{Scene, only_node, web};
use crate::handover::stage::handover;
use crate::handover::surge::{self, written_by_belay};
use crate::support::{SOON, condition, events_with, holds, policy, protected, restarts};

#[test]
fn recreate_strategy_is_unsupported_with_scale() {
    handover("recreate", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = web(ns, 1).recreate().create().await?;
        web.available(SOON).await?;
        ns.apply(&policy("web", "handover: Scale")).await?;
        condition(ns, "web", "TargetSupported", "False", "Recreate").await?;
        condition(ns, "web", "Protected", "False", "Recreate").await?;
        let described = ns
            .kubectl(["describe", "handoverpolicy", "web"])
            .ok()
            .await?;
        ensure!(described.contains("Recreate"), "{described}");

        let pod = web.only_pod().await?;
        ns.nodes(1).await?;
        ns.wait_for_dry_runs(&pod.name, Expected::AllowedWith("(Recreate)"), SOON)
            .await?;
        let exit = ns
            .drain(&pod.node, &["--timeout=120s"])
            .await?
            .exit(SOON)
            .await?;
        ensure!(
            exit.success() && exit.text().contains("belay: not protected (Recreate)"),
            "{exit}"
        );
        ensure!(!exit.text().contains("will retry"), "{exit}");
        ensure!(holds(ns).await?.is_empty());
        ensure!(
            written_by_belay(ns, "deployments", "replicas")?.is_empty(),
            "Belay scaled the Deployment"
        );
        surge::ensure_none(ns, "deployment", "web").await
    });
}

#[test]
fn dry_run_drain_reports_hold_without_scaling() {
    handover("dry-run", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(web(ns, 3), "handover: Scale").await?;
        let node = only_node(&scene.pods)?;
        ns.nodes(1).await?;
        let generation = scene.web.deployment().await?.metadata.generation;
        let exit = ns
            .drain(&node, &["--dry-run=server"])
            .await?
            .exit(SOON)
            .await?;
        ensure!(
            exit.success() && exit.text().contains("would be held"),
            "{exit}"
        );
        ns.throughout_and_after_reconcile(
            "the dry run has no effect",
            "web",
            Duration::from_secs(3),
            async || {
                ensure!(holds(ns).await?.is_empty(), "a hold was recorded");
                ensure!(
                    scene.web.deployment().await?.metadata.generation == generation,
                    "the Deployment changed"
                );
                Ok(())
            },
        )
        .await?;
        scene.ensure_served().await
    });
}

#[test]
fn webhook_that_stamps_pod_updates_is_reported_before_a_drain() {
    handover("stamped", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = web(ns, 1).create().await?;
        web.available(SOON).await?;
        let _webhook = stamp_pod_updates(ns, &web.only_pod().await?.name).await?;
        let names_key = |text: &str| {
            text.contains("example.com/stamp") && text.contains("admissionPolicy.extraKeys")
        };
        let message = async || ns.kubectl(["describe", "handoverpolicy", "web"]).ok().await;

        ns.apply(&policy("web", "handover: Detach")).await?;
        // In its first minute, the controller attributes a denial by `belay-limits` to an upgrade.
        ns.policy_condition("web", ["Protected", "False", "DryRunRejected"], 2 * SOON)
            .await?;
        ensure!(names_key(&message().await?), "{}", message().await?);

        ns.apply(&policy("web", "handover: Auto")).await?;
        protected(ns, "web").await?;
        ensure!(
            message().await?.contains("Auto will switch to Restart"),
            "{}",
            message().await?
        );

        ns.kubectl(["delete", "handoverpolicy", "web"]).ok().await?;
        let writes = ns.writes_by(BELAY_USER_PREFIX)?;
        ensure!(
            writes
                .iter()
                .all(|write| write.resource == "handoverpolicies/status"),
            "{writes:#?}"
        );
        ensure!(
            restarts(ns, "web").await? == 0,
            "the dry run restarted the Deployment"
        );

        ns.kubectl(["annotate", "deployment", "web", "belay.dev/handover=Detach"])
            .ok()
            .await?;
        let events = events_with(ns, "web", &["NotProtected: DryRunRejected"]).await?;
        ensure!(events.iter().any(|event| names_key(event)), "{events:#?}");
        ns.kubectl(["delete", "mutatingwebhookconfiguration", ns.name()])
            .ok()
            .await
            .map(drop)
    });
}

/// Installs a webhook that adds an annotation in each update of a pod, and waits until the API server calls it.
async fn stamp_pod_updates(ns: &Namespace, pod: &str) -> anyhow::Result<Webhook> {
    let webhook = Webhook::respond(ns, "stamp", |_| async {
        let patch = json!([{"op": "add", "path": "/metadata/annotations/example.com~1stamp", "value": "1"}]);
        json!({"allowed": true, "patchType": "JSONPatch", "patch": ByteString(patch.to_string().into_bytes())})
    })
    .await?;
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": ns.name()},
        "webhooks": [{"name": "stamp.example.com", "clientConfig": webhook.client_config,
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["pods"]}],
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": ns.name()}},
            "admissionReviewVersions": ["v1"], "sideEffects": "None"}],
    });
    ns.apply(&configuration.to_string()).await?;
    ns.eventually("updates are stamped", SOON, async || {
        let updated = ns
            .kubectl([
                "annotate",
                "pod",
                pod,
                "probe=1",
                "--dry-run=server",
                "--output=json",
            ])
            .ok()
            .await?;
        ensure!(updated.contains("example.com/stamp"), "{updated}");
        Ok(())
    })
    .await?;
    Ok(webhook)
}
