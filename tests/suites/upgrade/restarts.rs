//! Upgrades and rolls back during a Restart handover that has raised the Deployment's `minReadySeconds`.

use anyhow::ensure;
use belay_e2e::programs::released::{self, Release};
use belay_e2e::world::{Belay, Expected, Namespace, PodInfo, Workload, test_alone};
use serde_json::json;

use crate::support::{SOON, awaiting_capacity, hold_in_phase, policy, protected, protected_web};
use crate::upgrade::{helm_with_values, upgrade};

/// The label with the original `minReadySeconds`.
const LABEL: &str = "belay.dev/min-ready-seconds";

const ORIGINAL_SECONDS: i32 = 1;

#[test]
fn min_ready_seconds_is_restored_after_upgrade_and_rollback_from_latest_release() {
    upgrade_and_roll_back(released::LATEST);
}

#[expect(clippy::unwrap_used, reason = "it is the body of several tests")]
pub(super) fn upgrade_and_roll_back(release: Release) {
    let chart = release
        .source()
        .unwrap()
        .join("charts/belay")
        .display()
        .to_string();
    let old_binary = release.binary().unwrap();
    test_alone("restarted", async |ns: &Namespace| {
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
        let web = ns
            .web("web")
            .edit(|deployment| deployment.spec.min_ready_seconds = Some(ORIGINAL_SECONDS));
        // Before 0.4.0, `Auto` restarts a single replica, and the handover must keep that method.
        let method = if [released::THIRD, released::FOURTH].contains(&release) {
            "Auto"
        } else {
            "Restart"
        };
        let (web, victim) = protected_web(web, &awaiting_capacity(method)).await?;
        start_blocked_restart(ns, &victim).await?;
        upgrade(ns).await?;
        let victim = complete_restart(ns, &web, &victim).await?;

        ns.apply(&policy("web", &awaiting_capacity("Restart")))
            .await?;
        protected(ns, "web").await?;
        start_blocked_restart(ns, &victim).await?;
        helm_with_values(ns, &["rollback", "belay", "1"], &json!({})).await?;
        complete_restart(ns, &web, &victim).await.map(drop)
    });
}

/// Starts a restart whose new pod is unschedulable.
async fn start_blocked_restart(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    ns.cordon(&victim.node).await?;
    ns.evict(&victim.name, Expected::Held).await?;
    ns.eventually("the restart has raised minReadySeconds", SOON, async || {
        ns.request_eviction(&victim.name)
            .await?
            .check(Expected::Held)?;
        ensure_raised(ns).await
    })
    .await
}

async fn ensure_raised(ns: &Namespace) -> anyhow::Result<()> {
    let web = ns.get("deployment", "web").await?;
    let label = web["metadata"]["labels"][LABEL]
        .as_str()
        .and_then(|label| label.parse().ok());
    ensure!(
        label == Some(ORIGINAL_SECONDS) && web["spec"]["minReadySeconds"] != ORIGINAL_SECONDS,
        "{web}"
    );
    Ok(())
}

/// Adds a node for the new pod, and returns that pod once the other version has restored the Deployment.
async fn complete_restart(
    ns: &Namespace,
    web: &Workload,
    victim: &PodInfo,
) -> anyhow::Result<PodInfo> {
    ns.evict(&victim.name, Expected::Held).await?;
    ensure_raised(ns).await?;
    ns.nodes(1).await?;
    let hold = hold_in_phase(ns, victim, "Completed").await?;
    ensure!(
        hold["status"]["outcome"] == "HandedOver" && hold["status"]["method"] != "Detach",
        "{hold}"
    );
    ns.eventually("minReadySeconds is restored", SOON, async || {
        let web = ns.get("deployment", "web").await?;
        ensure!(
            web["spec"]["minReadySeconds"] == ORIGINAL_SECONDS
                && web["metadata"]["labels"][LABEL].is_null(),
            "{web}"
        );
        Ok(())
    })
    .await?;
    web.available(SOON).await?;
    ns.eventually("only the new pod remains", SOON, async || {
        web.only_pod().await
    })
    .await
}
