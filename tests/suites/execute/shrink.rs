//! Underused pools shrink, and neither controller undoes what the other did.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::ensure;
use belay_e2e::clock;
use belay_e2e::karpenter::{Consolidation, Karpenter, Pool, USER};
use belay_e2e::world::{BELAY_USER_PREFIX, Cluster, Namespace, Workload, policy, test_on};
use jiff::Timestamp;

use crate::execute::stage::{
    ensure_nothing_is_left, install, nodes_and_cost, open, plan_event_notes, singleton, start_nodes, status,
    wait_for_launching,
};
use crate::karpenter::scene::{NEVER, PATIENCE, PODS_PER_NODE, Scene, cluster, counted};

/// If set, the test watches larger pools for ten minutes and compares them with a Karpenter-only cluster.
const LONG: &str = "BELAY_EXECUTE_LONG";

const TEN_MINUTES: Duration = Duration::from_mins(10);

/// Karpenter checks every 10 seconds, and waits 15 seconds before it acts.
const KARPENTER_CYCLE: Duration = Duration::from_secs(25);

/// A half-used pool, and a pool whose only node is too large.
struct Underused<'a> {
    shop: Scene<'a>,
    single: Pool<'a>,
    web: Workload,
}

impl<'a> Underused<'a> {
    async fn create(shop: &'a Namespace, single: &'a Namespace, nodes: usize) -> anyhow::Result<Self> {
        let (shop, (single, web)) = tokio::try_join!(Scene::create(shop, nodes), singleton(single))?;
        shop.scale_down([nodes * PODS_PER_NODE / 4; 2]).await?;
        Ok(Self { shop, single, web })
    }

    async fn remaining(&self) -> anyhow::Result<(usize, f64)> {
        nodes_and_cost(&[&self.shop.pool, &self.single]).await
    }
}

/// Returns the names of the NodeClaims on which `user` has performed `verb` since `since`.
fn written_node_claims(cluster: &Cluster, user: &str, verb: &str, since: Timestamp) -> anyhow::Result<Vec<String>> {
    let mut writes = cluster.writes_by(user)?;
    writes
        .retain(|write| write.at >= since && write.resource == "nodeclaims" && write.verb == verb && write.code < 300);
    Ok(writes.into_iter().map(|write| write.name).collect::<BTreeSet<_>>().into_iter().collect())
}

#[test]
fn pools_shrink_without_failed_requests_or_karpenter_conflicts() {
    let baseline_cluster = std::env::var_os(LONG).map(|_| cluster());
    let (cluster, nodes) = (cluster(), if baseline_cluster.is_some() { 12 } else { 4 });
    test_on(&cluster, "shop", async |ns: &Namespace| {
        let karpenter = Karpenter::start(&cluster, &[]).await?;
        let (single, kept) = (cluster.namespace("single").await?, cluster.namespace("kept").await?);
        Pool::create(&kept, Consolidation::WhenEmptyOrUnderutilized, NEVER).await?;
        let executed_pools = [ns, &single, &kept];
        let (belay, pools) =
            tokio::try_join!(install(&cluster, &executed_pools), Underused::create(ns, &single, nodes))?;
        single.apply(&policy("web", "")).await?;
        single.protected("web", PATIENCE).await?;
        let baseline = match &baseline_cluster {
            Some(other_cluster) => Some((
                Karpenter::start(other_cluster, &[]).await?,
                other_cluster.namespace("shop").await?,
                other_cluster.namespace("single").await?,
            )),
            None => None,
        };
        let mut baseline_pools = None;
        if let Some((_, shop, single)) = &baseline {
            baseline_pools = Some(Underused::create(shop, single, nodes).await?);
        }

        let (before, load) = (pools.remaining().await?, single.load("web", 20).await?);
        let (since, started_at) = (clock::now(), Instant::now());
        let by_karpenter = async {
            let Some((_, shop, single)) = &baseline else { return Ok(()) };
            tokio::try_join!(open(shop, false), open(single, false))?;
            single
                .eventually("Karpenter replaces the node", TEN_MINUTES, async || start_nodes(single).await)
                .await
                .map(drop)
        };
        let by_belay = async {
            tokio::try_join!(open(ns, true), open(&single, true))?;
            let replacement = wait_for_launching(ns).await?;
            start_nodes(&single).await?;
            ns.eventually("the pools have shrunk", 2 * PATIENCE, async || {
                let left = pools.remaining().await?;
                ensure!(left.0 == nodes / 2 + 1, "node count and cost are {left:?}");
                ensure_nothing_is_left(ns).await
            })
            .await?;
            Ok((replacement, started_at.elapsed()))
        };
        let ((replacement, shrink_time), ()) = tokio::try_join!(by_belay, by_karpenter)?;
        pools.shop.filled(nodes / 2).await?;
        let (node, name) =
            (pools.web.only_pod().await?.node, replacement["metadata"]["name"].as_str().unwrap_or_default());
        ensure!(ns.get("nodeclaim", name).await?["status"]["nodeName"] == *node, "the singleton runs on {node}");
        let load_results = load.stop().await;
        ensure!(load_results.failed() == 0 && !single.holds().await?.is_empty(), "{load_results}");

        let watch_duration =
            if baseline_cluster.is_some() { TEN_MINUTES.saturating_sub(started_at.elapsed()) } else { KARPENTER_CYCLE };
        let (after, settled_at) = (pools.remaining().await?, clock::now());
        ns.throughout("the pools do not change", watch_duration, async || {
            let left = pools.remaining().await?;
            ensure!(left == after, "node count and cost changed to {left:?}");
            Ok(())
        })
        .await?;
        let by_belay = [
            written_node_claims(&cluster, BELAY_USER_PREFIX, "create", since)?,
            written_node_claims(&cluster, BELAY_USER_PREFIX, "delete", since)?,
        ];
        ensure!(by_belay[0] == [name] && !by_belay[1].contains(&name.to_owned()), "{by_belay:?}");
        let created = written_node_claims(&cluster, USER, "create", since)?;
        ensure!(created.is_empty(), "Karpenter created {created:?}");
        let decisions = karpenter.decisions()?;
        ensure!(decisions.iter().all(|decision| decision.reason == "Empty"), "{decisions:?}");
        let mut late_writes = cluster.writes_by(BELAY_USER_PREFIX)?;
        late_writes.retain(|write| write.at > settled_at && write.resource.starts_with("node"));
        ensure!(late_writes.is_empty(), "{late_writes:?}");
        let withdrawn = counted(&belay, "belay_consolidation_commands_withdrawn_total", "").await?;
        let started = plan_event_notes(&cluster, "ConsolidationStarted").await?;
        ensure!(withdrawn == 0 && started.iter().any(|note| note.starts_with("Removing")), "{started:?}");
        let refused = &status(ns).await?["refused"];
        ensure!(refused.as_array().map(Vec::len) == Some(1) && refused[0]["nodePool"] == kept.name(), "{refused}");

        if let Some((baseline_pools, alone)) = baseline_pools.zip(baseline_cluster.as_ref()) {
            let left = baseline_pools.remaining().await?;
            let by_karpenter = ["create", "delete"]
                .map(|verb| written_node_claims(alone, USER, verb, since).map(|all| all.len()).ok());
            println!(
                "nodes and cost: {before:?} before, {after:?} with Belay after {shrink_time:?}, {left:?} with Karpenter alone"
            );
            println!(
                "NodeClaims created and deleted: {:?} by Belay, {by_karpenter:?} by Karpenter alone",
                by_belay.map(|all| all.len())
            );
            ensure!(after.0 <= left.0 && after.1 <= left.1 + 1e-9, "Belay's result is worse than Karpenter's alone");
        }
        Ok(())
    });
}
