//! Drains hundreds of single replicas at once, and prints how long that takes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use belay_e2e::availability::Availability;
use belay_e2e::world::{BELAY_USER_PREFIX, Belay, Namespace, test_alone};
use futures::future::try_join_all;
use serde_json::json;

use crate::support::SOON;

const NODES: usize = 10;
const DEPLOYMENTS: usize = 300;

const DRAINED_WITHIN: Duration = Duration::from_mins(8);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Setup {
    WithoutBelay,
    WithBelay,
    /// A webhook replica is killed when a third of the pods are held.
    WithKilledWebhook,
}

async fn kill_webhook_midway(ns: &Namespace) -> anyhow::Result<()> {
    let belay = Belay::in_cluster(ns.cluster());
    let pods = belay.webhook_pods().await?;
    ns.eventually("a third of the pods are held", SOON, async || {
        ensure!(ns.holds().await?.len() >= DEPLOYMENTS / 3);
        Ok(())
    })
    .await?;
    belay.kill(pods.first().context("no webhook pod")?)
}

/// Returns how many Deployments lose their pod.
async fn drain_all(ns: &Namespace, setup: Setup) -> anyhow::Result<usize> {
    if setup != Setup::WithoutBelay {
        let values = json!({"evictionHold": {"defaultPolicy": {"enabled": true}}});
        ns.cluster().install_belay(values).await?;
    }

    let nodes = ns.nodes(NODES).await?;
    let mut workloads = Vec::new();
    for number in 0..DEPLOYMENTS {
        workloads.push(
            ns.web(&format!("web-{number}"))
                .idle()
                .grace(1)
                .create()
                .await?,
        );
    }
    let mut availabilities = Vec::new();
    for workload in &workloads {
        workload.available(DRAINED_WITHIN).await?;
        availabilities.push(Availability::watch(ns, workload.name()).await?);
    }
    ns.nodes(NODES).await?;

    let started = Instant::now();
    let cordon = ["cordon"]
        .into_iter()
        .chain(nodes.iter().map(String::as_str));
    ns.kubectl(cordon).ok().await?;
    let drains = try_join_all(nodes.iter().map(async |node| {
        let exit = ns.drain(node, &[]).await?.exit(DRAINED_WITHIN).await?;
        ensure!(exit.success(), "{exit}");
        Ok(())
    }));
    let fault = async {
        if setup == Setup::WithKilledWebhook {
            kill_webhook_midway(ns).await?;
        }
        Ok(())
    };
    futures::try_join!(drains, fault)?;
    println!("{setup:?}: the drains took {:.1?}", started.elapsed());

    let mut writes: BTreeMap<String, usize> = BTreeMap::new();
    for write in ns.writes_by(BELAY_USER_PREFIX)? {
        *writes.entry(write.resource).or_default() += 1;
    }
    println!("{setup:?}: Belay's writes in the namespace: {writes:?}");

    Ok(availabilities
        .iter()
        .filter(|it| it.min_available() == 0)
        .count())
}

fn check(setup: Setup, expected_outages: usize) {
    test_alone("load", async |ns: &Namespace| {
        let outages = drain_all(ns, setup).await?;
        ensure!(
            outages == expected_outages,
            "{outages} Deployments went down"
        );
        Ok(())
    });
}

#[test]
fn every_deployment_goes_down_without_belay() {
    check(Setup::WithoutBelay, DEPLOYMENTS);
}

#[test]
fn no_deployment_goes_down() {
    check(Setup::WithBelay, 0);
}

#[test]
fn no_deployment_goes_down_if_a_webhook_replica_is_killed() {
    check(Setup::WithKilledWebhook, 0);
}
