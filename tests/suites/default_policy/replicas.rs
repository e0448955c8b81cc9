//! Which pods the default policy holds, depending on a workload's replicas and budget.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::availability::Availability;
use belay_e2e::world::{Expected, Namespace, Web, Workload};
use serde_json::json;

use super::comparison::{
    Capacity, Uncordon, budget, compare, drain, is_control, seen, with_default_policy,
};
use crate::support::SOON;

const STARTUP: Duration = Duration::from_secs(2);

/// Runs all of the workload's pods on one node, adds an empty node, and returns the first node.
pub(super) async fn on_one_node(web: Web<'_>) -> anyhow::Result<(Workload, String)> {
    let ns = web.namespace();
    let node = ns.nodes(1).await?.remove(0);
    let web = web.grace(1).create().await?;
    web.available(SOON).await?;
    ns.nodes(1).await?;
    Ok((web, node))
}

#[test]
fn single_replica_stays_available_and_its_deployment_is_unchanged() {
    with_default_policy(Capacity::Ample, "single", async |ns: &Namespace| {
        let comparison = compare(ns, async |ns: &Namespace| {
            let (web, node) = on_one_node(ns.web("web").ready_after(STARTUP)).await?;
            seen(ns, &web, Expected::Held).await?;
            drain(ns, &[&node], &web, Uncordon::Never).await
        });
        comparison.await?.ensure_outage_prevented()?;

        let writes = ns.writes_by("system:serviceaccount:belay-system:")?;
        let mut resources = writes.iter().map(|write| &write.resource);
        ensure!(resources.all(|name| name != "deployments"), "{writes:#?}");
        Ok(())
    });
}

#[test]
fn pods_on_one_node_get_one_handover() {
    with_default_policy(Capacity::Ample, "crowded", async |ns: &Namespace| {
        let comparison = compare(ns, async |ns: &Namespace| {
            let web = ns.web("web").replicas(5).rolling(1, 1).ready_after(STARTUP);
            let (web, node) = on_one_node(web).await?;
            seen(ns, &web, Expected::Held).await?;
            drain(ns, &[&node], &web, Uncordon::Never).await
        });
        let comparison = comparison.await?;
        comparison.ensure_outage_prevented()?;
        ensure!(comparison.with_belay.max_pods <= 6, "{comparison:#?}");
        Ok(())
    });
}

#[test]
fn concurrent_drains_do_not_take_the_last_pods_together() {
    with_default_policy(Capacity::Ample, "concurrent", async |ns: &Namespace| {
        let nodes = ns.nodes(3).await?;
        let web = ns.web("web").replicas(3).grace(1).ready_after(STARTUP);
        let web = web.create().await?;
        web.available(SOON).await?;
        ns.nodes(1).await?;

        let availability = Availability::watch(ns, "web").await?;
        let drains = nodes.iter().map(async |node| {
            let exit = ns.drain(node, &[]).await?.exit(SOON * 2).await?;
            ensure!(exit.success(), "{exit}");
            Ok(())
        });
        futures::future::try_join_all(drains).await?;
        availability.ensure_never_fewer_than(1)
    });
}

#[test]
fn budget_sets_the_pace_of_members() {
    with_default_policy(Capacity::Ample, "members", async |ns: &Namespace| {
        let comparison = compare(ns, async |ns: &Namespace| {
            let (web, node) = on_one_node(ns.web("web").replicas(5).rolling(1, 1)).await?;
            budget(ns, "--max-unavailable=1").await?;
            seen(ns, &web, Expected::Allowed).await?;
            drain(ns, &[&node], &web, Uncordon::Never).await
        });
        let comparison = comparison.await?;
        let with = &comparison.with_belay;
        ensure!(
            (with.holds, with.max_pods, with.min_available) == (0, 5, 4),
            "{comparison:#?}"
        );
        comparison.ensure_not_worse()
    });
}

#[test]
fn required_spread_does_not_slow_the_drain() {
    with_default_policy(Capacity::Ample, "spread", async |ns: &Namespace| {
        let comparison = compare(ns, async |ns: &Namespace| {
            let nodes = ns.nodes(3).await?;
            let web = ns.web("web").replicas(6).grace(1).edit(|deployment| {
                let constraint = json!([{"maxSkew": 1, "topologyKey": "kubernetes.io/hostname",
                    "whenUnsatisfiable": "DoNotSchedule", "nodeTaintsPolicy": "Honor",
                    "labelSelector": {"matchLabels": {"app": "web"}}}]);
                let spec = deployment.spec.template.spec.get_or_insert_default();
                spec.topology_spread_constraints = serde_json::from_value(constraint).ok();
            });
            let web = web.create().await?;
            web.available(SOON).await?;
            drain(ns, &[&nodes[0]], &web, Uncordon::Never).await
        });
        let comparison = comparison.await?;
        ensure!(comparison.with_belay.holds == 0, "{comparison:#?}");
        comparison.ensure_not_worse()
    });
}

#[test]
fn long_min_ready_seconds_does_not_slow_the_drain_of_a_workload_with_a_budget() {
    with_default_policy(Capacity::Ample, "min-ready", async |ns: &Namespace| {
        let comparison = compare(ns, async |ns: &Namespace| {
            let nodes = ns.nodes(4).await?;
            let web = ns.web("web").replicas(4).grace(1).min_ready_seconds(180);
            let web = web.create().await?;
            ns.eventually("all pods are ready", SOON, async || {
                let pods = web.pods().await?;
                ensure!(pods.iter().filter(|pod| pod.ready).count() == 4, "{pods:?}");
                Ok(())
            })
            .await?;
            budget(ns, "--max-unavailable=1").await?;
            seen(ns, &web, Expected::Allowed).await?;
            drain(ns, &[&nodes[0]], &web, Uncordon::Never).await
        });
        let comparison = comparison.await?;
        ensure!(comparison.with_belay.holds == 0, "{comparison:#?}");
        comparison.ensure_not_worse()
    });
}

/// Returns whether the drain of a single replica with this budget finishes. `opens` is whether Belay should open it.
async fn drain_with_budget(ns: &Namespace, limit: &str, opens: bool) -> anyhow::Result<bool> {
    let (web, node) = on_one_node(ns.web("web")).await?;
    budget(ns, limit).await?;
    let expected = if opens {
        Expected::Held
    } else {
        Expected::Allowed
    };
    seen(ns, &web, expected).await?;

    let availability = Availability::watch(ns, "web").await?;
    let timeout = if opens && !is_control(ns) {
        "--timeout=2m"
    } else {
        "--timeout=12s"
    };
    let exit = ns.drain(&node, &[timeout]).await?.exit(SOON * 3).await?;
    availability.ensure_never_fewer_than(1)?;
    ensure!(
        exit.success() || availability.max_non_terminating() == 1,
        "{exit}"
    );
    Ok(exit.success())
}

#[test]
fn budget_of_zero_still_blocks_the_drain() {
    with_default_policy(Capacity::Ample, "zero-budget", async |ns: &Namespace| {
        let finishes = compare(ns, async |ns: &Namespace| {
            drain_with_budget(ns, "--max-unavailable=0", false).await
        });
        let finishes = finishes.await?;
        ensure!(
            !finishes.with_belay && !finishes.without_belay,
            "{finishes:?}"
        );
        Ok(())
    });
}

#[test]
fn handover_opens_a_budget_with_min_available() {
    with_default_policy(Capacity::Ample, "min-available", async |ns: &Namespace| {
        let finishes = compare(ns, async |ns: &Namespace| {
            drain_with_budget(ns, "--min-available=1", true).await
        });
        let finishes = finishes.await?;
        ensure!(
            finishes.with_belay && !finishes.without_belay,
            "{finishes:?}"
        );
        Ok(())
    });
}
