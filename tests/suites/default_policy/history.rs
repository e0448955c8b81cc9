//! A completed hold leaves the caches after an hour, and is deleted after three days.

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::world::{Expected, Namespace, test_alone};
use jiff::SignedDuration;
use serde_json::json;

use super::comparison::{Uncordon, drain, seen};
use super::replicas::on_one_node;
use crate::support::{SOON, hold_in_phase, hold_of};

#[test]
fn old_hold_is_archived_and_listed_until_it_expires() {
    test_alone("history", async |ns: &Namespace| {
        let values = json!({"evictionHold": {"defaultPolicy": {"enabled": true}}});
        let belay = ns.cluster().install_belay(values).await?;
        let (web, node) = on_one_node(ns.web("web")).await?;
        let victim = web.only_pod().await?;
        seen(ns, &web, Expected::Held).await?;
        drain(ns, &[&node], &web, Uncordon::Never).await?;

        let hold = hold_in_phase(ns, &victim, "Completed").await?;
        let name = hold["metadata"]["name"].as_str().context("no name")?;
        let completed_at = clock::time().0 - SignedDuration::from_hours(2);
        let patch = json!({"status": {"completedAt": completed_at}}).to_string();
        let backdate = [
            "patch",
            "evictionhold",
            name,
            "--subresource=status",
            "--type=merge",
            "--patch",
            &patch,
        ];
        ns.kubectl(backdate).ok().await?;

        ns.eventually("the hold is archived", SOON, async || {
            let metadata = hold_of(ns, &victim).await?["metadata"].take();
            ensure!(
                metadata["labels"]["belay.dev/archived"].is_string(),
                "{metadata}"
            );
            Ok(())
        })
        .await?;
        let list = belay
            .run(["explain", "workloads", "-n", ns.name()])
            .await?
            .ok()
            .await?;
        ensure!(list.contains("HandedOver, requested at"), "{list}");

        // A new leader checks for expired holds immediately.
        let expire = [
            "label",
            "evictionhold",
            name,
            "--overwrite",
            "belay.dev/archived=1",
        ];
        ns.kubectl(expire).ok().await?;
        belay.force_delete(&belay.leader().await?).await?;
        ns.eventually("the hold is deleted", SOON, async || {
            ensure!(ns.holds().await?.is_empty());
            Ok(())
        })
        .await
    });
}
