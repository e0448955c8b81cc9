//! Upgrades, rolls back and uninstalls while a pod is detached.

use anyhow::ensure;
use belay_e2e::world::{Belay, Expected, Namespace, PodInfo, Workload, policy, test_alone};
use belay_test_programs::released;
use serde_json::json;

use super::{helm, helm_with_values, start_blocked_surge, upgrade};
use crate::detach::stage::{detached, detached_without_capacity, evict_once, gone, returned};
use crate::handover::scene::handed_over;
use crate::support::{SOON, awaiting_capacity, evict_until_allowed, protected_web};

#[test]
fn detached_pods_survive_upgrade_and_rollback_from_latest_release() {
    upgrade_and_roll_back(released::LATEST);
}

#[expect(clippy::unwrap_used, reason = "it is the body of several tests")]
pub(super) fn upgrade_and_roll_back(release: released::Release) {
    let chart = release
        .source()
        .unwrap()
        .join("charts/belay")
        .display()
        .to_string();
    let old_binary = release.binary().unwrap();
    test_alone("detached", async |ns: &Namespace| {
        Belay::prepare(ns.cluster()).await?;
        Belay::register_image(ns.cluster(), "old", old_binary);
        let install = [
            "install",
            "belay",
            &chart,
            "--create-namespace",
            "--set=image.repository=old",
        ];
        helm_with_values(ns, &install, &json!({})).await?;
        ns.nodes(1).await?;
        let (web, victim) =
            protected_web(ns.web("web"), "handover: Detach\nonBlocked: Wait").await?;

        evict_once(ns, &victim).await?;
        upgrade(ns).await?;
        let victim = complete_handover(ns, &web, &victim).await?;

        // After a rollback to 0.3.0, `Auto` would choose a restart, but must finish the handover that has detached the pod.
        ns.apply(&policy("web", "handover: Auto\nonBlocked: Wait"))
            .await?;

        evict_once(ns, &victim).await?;
        helm_with_values(ns, &["rollback", "belay", "1"], &json!({})).await?;
        let victim = complete_handover(ns, &web, &victim).await?;

        helm_with_values(ns, &["rollback", "belay", "2"], &json!({})).await?;

        evict_once(ns, &victim).await?;
        Belay::in_cluster(ns.cluster()).uninstall().await?;
        returned(ns, &web, &victim).await
    });
}

/// Checks that the other version continues the hold, adds a node for the replacement, and returns the replacement.
async fn complete_handover(
    ns: &Namespace,
    web: &Workload,
    victim: &PodInfo,
) -> anyhow::Result<PodInfo> {
    ns.evict(&victim.name, Expected::Held).await?;
    detached(ns, victim).await?;
    ns.nodes(1).await?;
    evict_until_allowed(ns, victim).await?;
    handed_over(ns, victim).await?;
    gone(ns, victim).await?;
    web.available(SOON).await?;
    web.only_pod().await
}

/// The third release cannot return a detached pod, so CHANGELOG.md has steps to take before a rollback.
#[expect(clippy::unwrap_used, reason = "it is the body of a test")]
pub(super) fn roll_back_as_documented_and_uninstall() {
    let (old_source, binary) = (
        released::THIRD.source().unwrap(),
        released::THIRD.binary().unwrap(),
    );
    test_alone("detached", async |ns: &Namespace| {
        for crds in crate::busy_support::PRESET_CRDS {
            ns.cluster().install_crds(crds).await?;
        }
        Belay::prepare(ns.cluster()).await?;
        Belay::register_image(ns.cluster(), "old", binary);
        let old_chart = old_source.join("charts/belay").display().to_string();
        helm(
            ns,
            &[
                "install",
                "belay",
                &old_chart,
                "--create-namespace",
                "--set=image.repository=old",
                "--values=-",
            ],
        )
        .await?;
        upgrade(ns).await?;
        ns.eventually("the old webhook replicas have stopped", SOON, async || {
            let selector =
                "--selector=app.kubernetes.io/component=webhook,!belay.dev/supports-detach";
            let old = ns
                .cluster()
                .kubectl([
                    "get",
                    "pods",
                    "--namespace=belay-system",
                    selector,
                    "--output=name",
                ])
                .ok()
                .await?;
            ensure!(old.trim().is_empty(), "{old}");
            Ok(())
        })
        .await?;
        let (web, victim) = detached_without_capacity(ns).await?;

        ns.apply(&policy("web", &awaiting_capacity("Scale")))
            .await?;
        let chart = Belay::chart()?;
        helm(
            ns,
            &[
                "upgrade",
                "belay",
                &chart,
                "--reuse-values",
                "--set=evictionHold.detach.enabled=false",
            ],
        )
        .await?;
        returned(ns, &web, &victim).await?;
        helm(ns, &["rollback", "belay", "1"]).await?;
        start_blocked_surge(ns, &victim, "is unschedulable").await?;
        ns.nodes(1).await?;
        handed_over(ns, &victim).await?;

        helm(ns, &["rollback", "belay", "2"]).await?;
        ns.apply(&policy("web", "handover: Detach\nonBlocked: Wait"))
            .await?;
        let victim = web.only_pod().await?;
        evict_once(ns, &victim).await?;
        Belay::in_cluster(ns.cluster()).uninstall().await?;
        returned(ns, &web, &victim).await
    });
}
