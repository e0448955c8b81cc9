//! Underused pools shrink, and neither controller undoes what the other did.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::clock;
use belay_e2e::karpenter::{Consolidation, Karpenter, Pool, USER};
use belay_e2e::world::{BELAY_USER_PREFIX, Namespace, Workload, policy, test_on};

use crate::execute::stage::{
    ensure_nothing_is_left, install, nodes_and_cost, open, plan_event_notes, singleton,
    start_nodes, status, wait_for_launching, written_node_claims,
};
use crate::karpenter::scene::{NEVER, PATIENCE, PODS_PER_NODE, Scene, cluster, counted};

/// The number of half-used nodes.
const NODES: usize = 4;

/// Karpenter checks every 10 seconds, and waits 15 seconds before it acts.
const KARPENTER_CYCLE: Duration = Duration::from_secs(25);

/// A half-used pool, and a pool whose only node is too large.
struct Underused<'a> {
    shop: Scene<'a>,
    single: Pool<'a>,
    web: Workload,
}

impl<'a> Underused<'a> {
    async fn create(shop: &'a Namespace, single: &'a Namespace) -> anyhow::Result<Self> {
        let (shop, (single, web)) =
            tokio::try_join!(Scene::create(shop, NODES), singleton(single))?;
        shop.scale_down([NODES * PODS_PER_NODE / 4; 2]).await?;
        Ok(Self { shop, single, web })
    }

    async fn remaining(&self) -> anyhow::Result<(usize, f64)> {
        nodes_and_cost(&[&self.shop.pool, &self.single]).await
    }
}

/// Waits until Karpenter has run its whole disruption loop once. The loop's last step is single-node consolidation, and
/// the first such evaluation can belong to a loop that started earlier.
async fn wait_for_disruption_loop(ns: &Namespace, karpenter: &Karpenter) -> anyhow::Result<()> {
    let metric = "karpenter_voluntary_disruption_decision_evaluation_duration_seconds_count";
    let evaluations = async || {
        karpenter
            .metric_sum(metric, r#"consolidation_type="single""#)
            .await
    };
    let before = evaluations().await?;
    ns.eventually(
        "Karpenter completes two evaluations",
        PATIENCE,
        async || {
            let completed = evaluations().await? - before;
            ensure!(completed >= 2.0, "{completed} evaluations so far");
            Ok(())
        },
    )
    .await
}

#[test]
fn pools_shrink_without_failed_requests_or_karpenter_conflicts() {
    let cluster = cluster();
    test_on(&cluster, "shop", async |ns: &Namespace| {
        let karpenter = Karpenter::start(&cluster, &[]).await?;
        let (single, kept) = (
            cluster.namespace("single").await?,
            cluster.namespace("kept").await?,
        );
        Pool::create(&kept, Consolidation::WhenEmptyOrUnderutilized, NEVER).await?;
        let executed_pools = [ns, &single, &kept];
        let (belay, pools) = tokio::try_join!(
            install(&cluster, &executed_pools),
            Underused::create(ns, &single)
        )?;
        single.apply(&policy("web", "")).await?;
        single.protected("web", PATIENCE).await?;

        let (load, since) = (single.load("web", 20).await?, clock::now());
        open(&single).await?;
        let replacement = wait_for_launching(&single).await?;
        // If both pools were open from the start, the optimizer could combine them in one command.
        open(ns).await?;
        start_nodes(&single).await?;
        ns.eventually("the pools have shrunk", 2 * PATIENCE, async || {
            let left = pools.remaining().await?;
            ensure!(left.0 == NODES / 2 + 1, "node count and cost are {left:?}");
            ensure_nothing_is_left(ns).await
        })
        .await?;
        pools.shop.filled(NODES / 2).await?;
        let (node, name) = (
            pools.web.only_pod().await?.node,
            replacement["metadata"]["name"].as_str().unwrap_or_default(),
        );
        ensure!(
            ns.get("nodeclaim", name).await?["status"]["nodeName"] == *node,
            "the singleton runs on {node}"
        );
        let load_results = load.stop().await;
        ensure!(
            load_results.failed() == 0 && !single.holds().await?.is_empty(),
            "{load_results}"
        );

        let (after, settled_at) = (pools.remaining().await?, clock::now());
        let ensure_unchanged = async || {
            let left = pools.remaining().await?;
            ensure!(left == after, "node count and cost changed to {left:?}");
            Ok(())
        };
        tokio::try_join!(
            ns.throughout(
                "the pools do not change",
                KARPENTER_CYCLE,
                &ensure_unchanged
            ),
            wait_for_disruption_loop(ns, &karpenter),
        )?;
        ensure_unchanged().await?;
        let by_belay = [
            written_node_claims(&cluster, BELAY_USER_PREFIX, "create", since)?,
            written_node_claims(&cluster, BELAY_USER_PREFIX, "delete", since)?,
        ];
        ensure!(
            by_belay[0] == [name] && !by_belay[1].contains(&name.to_owned()),
            "{by_belay:?}"
        );
        let created = written_node_claims(&cluster, USER, "create", since)?;
        ensure!(created.is_empty(), "Karpenter created {created:?}");
        let decisions = karpenter.decisions()?;
        ensure!(
            decisions.iter().all(|decision| decision.reason == "Empty"),
            "{decisions:?}"
        );
        let mut evictions = Karpenter::pod_writes(&cluster)?;
        evictions.retain(|write| write.resource == "pods/eviction" && write.code < 300);
        ensure!(
            evictions.is_empty(),
            "Karpenter evicted pods that Belay should have moved: {evictions:?}"
        );
        let mut late_writes = cluster.writes_by(BELAY_USER_PREFIX)?;
        late_writes.retain(|write| write.at > settled_at && !write.dry_run);
        late_writes.retain(|write| {
            write.resource.starts_with("node") || write.resource.starts_with("pods/")
        });
        ensure!(late_writes.is_empty(), "{late_writes:?}");
        let withdrawn = counted(&belay, "belay_consolidation_commands_withdrawn_total", "").await?;
        let started = plan_event_notes(&cluster, "ConsolidationStarted").await?;
        ensure!(
            withdrawn == 0 && started.iter().any(|note| note.starts_with("Removing")),
            "{started:?}"
        );
        let refused = &status(ns).await?["refused"];
        ensure!(
            refused.as_array().map(Vec::len) == Some(1) && refused[0]["nodePool"] == kept.name(),
            "{refused}"
        );
        Ok(())
    });
}
