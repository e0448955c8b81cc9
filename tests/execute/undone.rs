//! A command that cannot be completed leaves nothing behind.

use anyhow::ensure;
use belay_e2e::karpenter::{ANNOTATION_DO_NOT_DISRUPT, Karpenter};
use belay_e2e::world::{Namespace, test_on};

use crate::scene::{PATIENCE, cluster, counted};
use crate::stage::{
    delay_nodes, ensure_nodes_are_clean, ensure_nothing_is_left, install, launching, open, singleton, told, values,
};

#[test]
fn a_replacement_that_never_comes_is_withdrawn_and_neither_advise_nor_an_uninstallation_leaves_anything_behind() {
    let cluster = cluster();
    test_on(&cluster, "undone", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        let named = [ns];
        let (belay, (pool, web)) = tokio::try_join!(install(&cluster, &named), singleton(ns))?;
        let pod = web.only_pod().await?;
        delay_nodes(ns, "1h").await?;
        open(ns, true).await?;
        let claim = launching(ns).await?;
        let (meta, node_pool) = (&claim["metadata"], ns.get("nodepool", ns.name()).await?);
        let hash = "karpenter.sh/nodepool-hash";
        ensure!(meta["annotations"][hash] == node_pool["metadata"]["annotations"][hash], "{claim:#}");
        ensure!(meta["annotations"][ANNOTATION_DO_NOT_DISRUPT] == "true", "{claim:#}");

        // As Karpenter does when there is no capacity, or its patience ends.
        ns.kubectl(["delete", "nodeclaim", meta["name"].as_str().unwrap_or_default(), "--wait=false"]).ok().await?;
        ns.eventually("the command is withdrawn, and that is told once", PATIENCE, async || {
            ensure_nothing_is_left(ns).await?;
            let notes = told(&cluster, "ConsolidationWithdrawn").await?;
            ensure!(matches!(&notes[..], [note] if note.contains("ReplacementFailed")), "{notes:?}");
            Ok(())
        })
        .await?;
        let withdrawn = counted(&belay, "belay_consolidation_commands_withdrawn_total", "ReplacementFailed").await?;
        ensure!(withdrawn == 1, "{withdrawn} are counted");

        // The next leader knows of no backoff.
        belay.kill(&belay.leader().await?)?;
        launching(ns).await?;
        let found = belay.run(["cleanup", "--dry-run"]).await?.output().await?;
        ensure!(found.stdout().contains(&format!("Node {}: belay.dev/consolidating", pod.node)), "{found}");
        belay.upgrade(values("Advise", &named)).await?;
        ns.eventually("nothing is left", PATIENCE, async || ensure_nothing_is_left(ns).await).await?;

        belay.upgrade(values("Execute", &named)).await?;
        launching(ns).await?;
        belay.uninstall().await?;
        ns.eventually("nothing is left", PATIENCE, async || ensure_nodes_are_clean(ns).await).await?;
        ensure!(pool.initialized(1, PATIENCE).await? == [&*pod.node], "the node has changed");
        ensure!(web.only_pod().await?.name == pod.name, "the pod has changed");
        Ok(())
    });
}
