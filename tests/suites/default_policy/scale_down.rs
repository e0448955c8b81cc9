//! Scale-downs that race with a detach.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::availability::Availability;
use belay_e2e::world::{Expected, Namespace, Workload};
use belay_testing::chance::SeededRng;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::comparison::{Capacity, seen, with_default_policy};
use super::replicas::on_one_node;
use crate::execute::writes::install_webhook;
use crate::support::SOON;

/// Environment variable for the number of seeded drains.
const DRAINS: &str = "BELAY_SCALE_DOWN_DRAINS";

const DEFAULT_DRAINS: u64 = 6;
const CONCURRENT_DRAINS: usize = 6;
const STARTUP: Duration = Duration::from_secs(2);

/// Delays Belay's detach until the ReplicaSet has chosen a pod to delete, and that deletion until the test allows it.
#[derive(Clone, Default)]
struct Race {
    detach_arrived: CancellationToken,
    deletion_arrived: CancellationToken,
    deletion_allowed: CancellationToken,
}

impl Race {
    async fn review(self, request: Value) -> Option<Value> {
        let user = request["userInfo"]["username"].as_str().unwrap_or_default();
        if user.ends_with(":belay-controller") && request["operation"] == "UPDATE" {
            self.detach_arrived.cancel();
            self.deletion_arrived.cancelled().await;
        } else if user.ends_with(":replicaset-controller") && request["operation"] == "DELETE" {
            self.deletion_arrived.cancel();
            self.deletion_allowed.cancelled().await;
        }
        None
    }
}

/// Drains two replicas. Belay detaches the first pod while the ReplicaSet deletes the pod at the position `deleted`.
async fn race(ns: &Namespace, deleted: usize) -> anyhow::Result<()> {
    // The ReplicaSet would notice a deletion that fails because its pod is already gone.
    let web = ns.web("web").replicas(2).pre_stop(1).ready_after(STARTUP);
    let (web, node) = on_one_node(web).await?;
    let pods = web.pods().await?;
    let cost = "controller.kubernetes.io/pod-deletion-cost=-1";
    ns.kubectl(["annotate", "pod", &pods[deleted].name, cost])
        .ok()
        .await?;

    let race = Race::default();
    let reviewer = race.clone();
    let review = move |request| reviewer.clone().review(request);
    let _webhook = install_webhook(ns, "system:serviceaccount:", &["pods"], review).await?;
    let availability = Availability::watch(ns, "web").await?;

    ns.cordon(&node).await?;
    ns.evict(&pods[0].name, Expected::Held).await?;
    let arrival = tokio::time::timeout(SOON, race.detach_arrived.cancelled());
    arrival.await.context("Belay does not detach the pod")?;
    web.scale(1).await?;
    ns.eventually("the pod is detached", SOON, async || {
        let pod = ns.get("pod", &pods[0].name).await?;
        ensure!(pod["metadata"]["ownerReferences"][0]["kind"] == "Deployment");
        Ok(())
    })
    .await?;
    ns.reconcile("web").await?;
    race.deletion_allowed.cancel();

    drain_without_outage(ns, &node, &web, &availability).await
}

async fn drain_without_outage(
    ns: &Namespace,
    node: &str,
    web: &Workload,
    availability: &Availability,
) -> anyhow::Result<()> {
    // A frozen ReplicaSet would delay the drain for five minutes.
    let exit = ns.drain(node, &[]).await?.exit(SOON * 3).await?;
    ensure!(exit.success(), "{exit}");
    availability.ensure_never_fewer_than(1)?;
    web.available(SOON).await?;
    availability.ensure_never_fewer_than(1)
}

#[test]
fn replica_set_that_deletes_the_detached_pod_keeps_creating_pods() {
    with_default_policy(Capacity::Ample, "same-pod", async |ns: &Namespace| {
        race(ns, 0).await
    });
}

#[test]
fn pod_that_its_replica_set_is_deleting_is_no_replacement() {
    with_default_policy(Capacity::Ample, "other-pod", async |ns: &Namespace| {
        race(ns, 1).await
    });
}

/// Without Belay, each of these drains takes its workload down for one startup.
async fn seeded_drain(ns: &Namespace, seed: u64) -> anyhow::Result<()> {
    let mut rng = SeededRng::from_seed(seed);
    let replicas = rng.choose(&[2, 2, 3, 4]);
    let remaining = rng.choose(&[1, 1, replicas - 1]);
    // The detach follows the eviction by some tens of milliseconds. The longest spread also covers the release.
    let spread_millis = rng.choose(&[100, 100, 400, 8000]);
    let eviction_delay = Duration::from_millis(rng.below(50).try_into()?);
    let scale_down_delay = Duration::from_millis(rng.below(spread_millis).try_into()?);

    let web = ns.web("web").replicas(replicas).ready_after(STARTUP);
    let (web, node) = on_one_node(web).await?;
    seen(ns, &web, Expected::Held).await?;
    let pods = web.pods().await?;
    let availability = Availability::watch(ns, "web").await?;
    ns.cordon(&node).await?;

    let drain = async {
        tokio::time::sleep(eviction_delay).await;
        let evictions = pods.iter().map(|pod| ns.request_eviction(&pod.name));
        futures::future::try_join_all(evictions).await?;
        drain_without_outage(ns, &node, &web, &availability).await
    };
    let scale_down = async {
        tokio::time::sleep(scale_down_delay).await;
        web.scale(remaining).await
    };
    futures::try_join!(drain, scale_down)?;
    web.available(SOON).await?;
    availability.ensure_never_fewer_than(1)
}

#[test]
fn scale_down_at_any_moment_causes_no_outage() {
    with_default_policy(Capacity::Ample, "scaled", async |ns: &Namespace| {
        let drains = std::env::var(DRAINS).map_or(Ok(DEFAULT_DRAINS), |count| count.parse())?;
        let run = async |seed: u64| {
            let own = ns
                .cluster()
                .namespace_named(format!("{}-{seed}", ns.name()))
                .await?;
            let result = seeded_drain(&own, seed).await;
            own.clean_up().await;
            result.with_context(|| format!("seed {seed}"))
        };
        let runs = futures::stream::iter(0..drains).map(&run);
        runs.buffer_unordered(CONCURRENT_DRAINS).try_collect().await
    });
}
