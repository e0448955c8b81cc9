//! Version 0.2.0 cannot return a detached pod, so docs/operations/upgrade.md has steps to take before a rollback.

use anyhow::ensure;
use belay_e2e::world::{Belay, Namespace, policy, test_alone};
use belay_test_programs::released;

use super::{helm, start_blocked_surge, upgrade};
use crate::detach::stage::{detached_without_capacity, evict_once, returned};
use crate::handover::scene::handed_over;
use crate::support::SOON;

#[test]
fn no_pod_stays_detached_after_the_documented_rollback_or_an_uninstall() {
    let (old_source, binary) = (released::LATEST.source().unwrap(), released::LATEST.binary().unwrap());
    test_alone("detached", async |ns: &Namespace| {
        for crds in crate::busy_support::PRESET_CRDS {
            ns.cluster().install_crds(crds).await?;
        }
        Belay::prepare(ns.cluster()).await?;
        Belay::register_image(ns.cluster(), "old", binary);
        let old_chart = old_source.join("charts/belay").display().to_string();
        helm(ns, &["install", "belay", &old_chart, "--create-namespace", "--set=image.repository=old", "--values=-"])
            .await?;
        upgrade(ns).await?;
        ns.eventually("the old webhook replicas have stopped", SOON, async || {
            let selector = "--selector=app.kubernetes.io/component=webhook,!belay.dev/supports-detach";
            let old = ns
                .cluster()
                .kubectl(["get", "pods", "--namespace=belay-system", selector, "--output=name"])
                .ok()
                .await?;
            ensure!(old.trim().is_empty(), "{old}");
            Ok(())
        })
        .await?;
        let (web, victim) = detached_without_capacity(ns).await?;

        ns.apply(&policy("web", "handover: Scale")).await?;
        let chart = Belay::chart()?;
        helm(ns, &["upgrade", "belay", &chart, "--reuse-values", "--set=evictionHold.detach.enabled=false"]).await?;
        returned(ns, &web, &victim).await?;
        helm(ns, &["rollback", "belay", "1"]).await?;
        start_blocked_surge(ns, &victim, "is unschedulable").await?;
        ns.nodes(1).await?;
        handed_over(ns, &victim).await?;

        helm(ns, &["rollback", "belay", "2"]).await?;
        ns.apply(&policy("web", "handover: Detach\nonBlocked: Wait")).await?;
        let victim = web.only_pod().await?;
        evict_once(ns, &victim).await?;
        Belay::in_cluster(ns.cluster()).uninstall().await?;
        returned(ns, &web, &victim).await
    });
}
