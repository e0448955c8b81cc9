//! After an outage, Belay makes only the writes that it missed.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Namespace};

use crate::busy_support::written_pods;
use crate::cost::stage::{
    PATIENCE, after_passes, all_writes, cost_test, nodes, passes, wait_until_running,
};
use crate::cost::values::{order, ready_pods, resize};
use crate::support::SOON;

#[test]
fn pods_bound_without_a_webhook_get_one_patch_each() {
    cost_test("no-webhook", async |ns: &Namespace, belay: &Belay| {
        nodes(ns, 2, 3).await?;
        belay.scale(ns, "webhook", 0, PATIENCE).await?;
        let web = ns.web("web").replicas(6).grace(1).create().await?;
        web.available(SOON).await?;
        let nodes = order(ns, belay, &web).await?;
        let mut patched = written_pods(ns)?;
        patched.sort();
        let pods: Vec<_> = ready_pods(&web)
            .await?
            .into_iter()
            .map(|pod| pod.name)
            .collect();
        ensure!(
            patched == pods,
            "expected one patch for each of {pods:?}, got {patched:?}"
        );
        belay.scale(ns, "webhook", 2, PATIENCE).await?;
        wait_until_running(ns, belay).await?;
        // New pods need no patch again. Scaling down first frees capacity for one.
        resize(ns, &web, 5).await?;
        resize(ns, &web, 6).await?;
        ensure!(
            order(ns, belay, &web).await? == nodes,
            "the order differs from {nodes:?}"
        );
        ensure!(written_pods(ns)?.len() == 6, "{:?}", written_pods(ns)?);
        Ok(())
    });
}

#[test]
fn restarted_controllers_write_nothing() {
    cost_test("killed", async |ns: &Namespace, belay: &Belay| {
        nodes(ns, 3, 3).await?;
        let web = ns.web("web").replicas(9).grace(1).create().await?;
        web.available(SOON).await?;
        let nodes = order(ns, belay, &web).await?;
        let writes_before = all_writes(ns)?.len();
        for pod in belay.controller_pods().await? {
            belay.kill(&pod)?;
        }
        ns.eventually("the controllers have restarted", PATIENCE, async || {
            for pod in belay.controller_pods().await? {
                let containers = pod
                    .pod
                    .status
                    .as_ref()
                    .and_then(|status| status.container_statuses.clone());
                let container = containers
                    .into_iter()
                    .flatten()
                    .next()
                    .context("no container")?;
                ensure!(
                    pod.ready && container.restart_count > 0,
                    "{}: {} restarts",
                    pod.name,
                    container.restart_count
                );
            }
            ensure!(
                passes(belay).await? > 0,
                "no controller has ranked the nodes yet"
            );
            Ok(())
        })
        .await?;
        after_passes(ns, belay, 3).await?;
        let mut new_writes = all_writes(ns)?.split_off(writes_before);
        // The new leader reports the node order in an Event on its own pod.
        let leader_event_prefix = format!("{}.", belay.leader().await?.name);
        new_writes.retain(|write| {
            write.resource != "events" || !write.name.starts_with(&leader_event_prefix)
        });
        // The namespaces of earlier tests can still be terminating.
        new_writes.retain(|write| {
            [ns.name(), "belay-system", "default", ""].contains(&&*write.namespace)
        });
        ensure!(new_writes.is_empty(), "{new_writes:#?}");
        ensure!(
            order(ns, belay, &web).await? == nodes,
            "the order differs from {nodes:?}"
        );
        Ok(())
    });
}
