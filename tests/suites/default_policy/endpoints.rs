//! What happens to a detached pod before it stops.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::availability::Availability;
use belay_e2e::world::{Expected, Namespace};
use kube::ResourceExt as _;

use super::comparison::{Capacity, Uncordon, budget, drain, seen, with_default_policy};
use super::replicas::on_one_node;
use crate::detach::stage::evict_once;
use crate::support::{SOON, expire_hold, hold_of};

const STARTUP: Duration = Duration::from_secs(2);

/// Returns the subresources of pods that Belay's controller has written, without immediate repetitions.
fn subresource_writes(ns: &Namespace) -> anyhow::Result<Vec<String>> {
    let writes = ns.writes_by("system:serviceaccount:belay-system:belay-controller")?;
    let mut resources: Vec<String> = writes.into_iter().map(|write| write.resource).collect();
    resources.retain(|resource| resource.starts_with("pods/"));
    resources.dedup();
    Ok(resources)
}

#[test]
fn pod_without_a_hook_gets_no_label_and_loses_no_request() {
    with_default_policy(Capacity::Ample, "unready", async |ns: &Namespace| {
        let (web, _) = on_one_node(ns.web("web")).await?;
        let victim = web.only_pod().await?;
        let gate = web.block_readiness();
        let load = ns.load("web", 50).await?;

        evict_once(ns, &victim).await?;
        let detached = ns.pod_info(&victim.name).await?;
        ensure!(detached.pod.labels() == victim.pod.labels(), "{detached:?}");

        gate.open();
        drain(ns, &[&victim.node], &web, Uncordon::Never).await?;
        let served = load.stop().await;
        ensure!(served.failed() == 0, "{served}");
        let writes = subresource_writes(ns)?;
        ensure!(
            writes.first().is_some_and(|first| first == "pods/status"),
            "{writes:?}"
        );
        Ok(())
    });
}

#[test]
fn pods_of_a_local_service_remain_ready() {
    with_default_policy(Capacity::Ample, "local", async |ns: &Namespace| {
        let (web, node) = on_one_node(ns.web("web").ready_after(STARTUP)).await?;
        let local = r#"{"spec": {"internalTrafficPolicy": "Local"}}"#;
        ns.kubectl(["patch", "service", "web", "--patch", local])
            .ok()
            .await?;
        seen(ns, &web, Expected::Held).await?;

        let drained = drain(ns, &[&node], &web, Uncordon::Never).await?;
        ensure!(
            drained.holds == 1 && drained.min_available == 1,
            "{drained:?}"
        );
        let writes = subresource_writes(ns)?;
        ensure!(
            writes.iter().all(|resource| resource != "pods/status"),
            "{writes:?}"
        );
        Ok(())
    });
}

#[test]
fn budget_that_needs_all_replicas_is_never_violated() {
    with_default_policy(Capacity::Ample, "all-needed", async |ns: &Namespace| {
        let (web, node) = on_one_node(ns.web("web").replicas(2).ready_after(STARTUP)).await?;
        budget(ns, "--min-available=2").await?;
        seen(ns, &web, Expected::Held).await?;

        let availability = Availability::watch(ns, "web").await?;
        drain(ns, &[&node], &web, Uncordon::Never).await?;
        let writes = subresource_writes(ns)?;
        let removals = writes.iter().filter(|resource| *resource == "pods/status");
        ensure!(removals.count() > 0, "{writes:?}");
        availability.ensure_never_fewer_than(2)
    });
}

#[test]
fn drain_after_an_uncordon_gets_a_new_handover() {
    with_default_policy(Capacity::Ample, "again", async |ns: &Namespace| {
        let (web, node) = on_one_node(ns.web("web")).await?;
        let victim = web.only_pod().await?;
        let gate = web.block_readiness();
        evict_once(ns, &victim).await?;
        expire_hold(ns, &victim).await?;

        ns.uncordon(&node).await?;
        ns.eventually("the controller has seen the uncordon", SOON, async || {
            let status = hold_of(ns, &victim).await?["status"].to_string();
            ensure!(status.contains("NodeRemovalCanceled"), "{status}");
            Ok(())
        })
        .await?;

        ns.cordon(&node).await?;
        ns.evict(&victim.name, Expected::Held).await?;
        gate.open();
        let drained = drain(ns, &[&node], &web, Uncordon::Never).await?;
        ensure!(drained.min_available > 0, "{drained:?}");
        Ok(())
    });
}
