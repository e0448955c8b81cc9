//! Karpenter reads deletion costs as the cost of disrupting a pod. A very low value makes a full node look empty, and
//! Karpenter then deletes the node without checking whether its pods fit elsewhere.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::karpenter::{Consolidation, Decision, Karpenter};
use belay_e2e::world::{Namespace, test_on};

use crate::karpenter::scene::{NEVER, PATIENCE, PODS_PER_NODE, Scene, cluster, costs_enabled};
use crate::karpenter::values::{COST, annotate, ensure_ranked_except, has_belay_cost};

const NODES: usize = 3;

/// A `consolidateAfter` that lets Karpenter remove nodes immediately.
const IMMEDIATELY: Duration = Duration::ZERO;

#[test]
fn karpenter_treats_node_with_minimum_costs_as_empty() {
    let cluster = cluster();
    test_on(&cluster, "lowest", async |ns: &Namespace| {
        let karpenter = Karpenter::start(&cluster, &[]).await?;
        let scene = Scene::create(ns, NODES).await?;
        let node = scene
            .pool
            .wait_until_initialized(NODES, PATIENCE)
            .await?
            .swap_remove(1);
        for pod in scene.pods_on(&node).await? {
            annotate(ns, &pod.name, COST, Some(&i32::MIN.to_string())).await?;
        }
        scene
            .pool
            .consolidate(Consolidation::WhenEmpty, IMMEDIATELY)
            .await?;
        let decisions = ns
            .eventually(
                "Karpenter makes a disruption decision",
                PATIENCE,
                async || {
                    let decisions = karpenter.decisions()?;
                    ensure!(!decisions.is_empty(), "no decisions yet");
                    Ok(decisions)
                },
            )
            .await?;
        let expected = Decision {
            reason: "Empty".into(),
            pods: PODS_PER_NODE,
            replacements: 0,
            nodes: vec![node],
        };
        ensure!(
            decisions == [expected],
            "Karpenter decided on {decisions:?}"
        );
        Ok(())
    });
}

#[test]
fn belay_costs_let_karpenter_remove_only_truly_empty_nodes() {
    let cluster = cluster();
    test_on(&cluster, "belay", async |ns: &Namespace| {
        let karpenter = Karpenter::start(&cluster, &[]).await?;
        let plain = cluster.namespace("plain").await?;
        let (with_belay, without_belay) =
            tokio::try_join!(Scene::create(ns, NODES), Scene::create(&plain, NODES))?;
        cluster.install_belay(costs_enabled(ns, NEVER)).await?;
        let order = ns
            .eventually(
                "the pods of one pool have Belay's deletion costs",
                PATIENCE,
                async || {
                    ensure!(
                        with_belay.pods().await?.iter().all(has_belay_cost),
                        "some pods lack Belay's deletion cost"
                    );
                    ensure_ranked_except(&with_belay.pods().await?, &[])
                },
            )
            .await?;

        // Start with the underutilized policy. Only its metrics show that Karpenter evaluates all nodes.
        for policy in [
            Consolidation::WhenEmptyOrUnderutilized,
            Consolidation::WhenEmpty,
        ] {
            for scene in [&with_belay, &without_belay] {
                scene.pool.consolidate(policy, IMMEDIATELY).await?;
            }
            wait_for_two_evaluations(ns, &karpenter, policy).await?;
            let decisions = karpenter.decisions()?;
            ensure!(
                decisions.is_empty(),
                "Karpenter disrupted full nodes with {policy}: {decisions:?}"
            );
        }

        let first_node_pods = pods_per_workload(&with_belay, &order[0]).await?;
        for scene in [&with_belay, &without_belay] {
            scene
                .pool
                .consolidate(Consolidation::WhenEmptyOrUnderutilized, IMMEDIATELY)
                .await?;
            scene.scale_down(first_node_pods).await?;
        }
        for scene in [&with_belay, &without_belay] {
            scene.filled(NODES - 1).await?;
        }
        let decisions = karpenter.decisions()?;
        let evicted = Evicted::read(&with_belay, &without_belay)?;
        println!("pods that Karpenter evicted to remove one of {NODES} nodes after a scale-down:");
        println!(
            "without Belay: {} pods; with Belay: {}",
            evicted.without_belay, evicted.with_belay
        );
        let empty = |nodes: &[String]| Decision {
            reason: "Empty".into(),
            pods: 0,
            replacements: 0,
            nodes: nodes.into(),
        };
        let (belay_pool_decisions, control_decisions): (Vec<_>, Vec<_>) = decisions
            .into_iter()
            .partition(|decision| decision.nodes.iter().any(|node| order.contains(node)));
        ensure!(
            belay_pool_decisions == [empty(&order[..1])],
            "with Belay: {belay_pool_decisions:?}"
        );
        ensure!(
            evicted.with_belay == 0,
            "Karpenter evicted {} pods in the pool with Belay's costs",
            evicted.with_belay
        );
        // Control: without Belay, Karpenter must evict pods to remove a node.
        let removed_nodes: usize = control_decisions
            .iter()
            .map(|decision| decision.nodes.len())
            .sum();
        ensure!(
            removed_nodes == 1 && evicted.without_belay > 0,
            "without Belay: {control_decisions:?}, {} pods",
            evicted.without_belay
        );
        Ok(())
    });
}

/// Waits for two more evaluations of both pools by Karpenter. The first one may already have started.
async fn wait_for_two_evaluations(
    ns: &Namespace,
    karpenter: &Karpenter,
    policy: Consolidation,
) -> anyhow::Result<()> {
    let reason = match policy {
        Consolidation::WhenEmpty => "reason=\"empty\"",
        Consolidation::WhenEmptyOrUnderutilized => "consolidation_type=\"single\"",
    };
    let count_metric = "karpenter_voluntary_disruption_decision_evaluation_duration_seconds_count";
    let before = karpenter.metric_sum(count_metric, reason).await?;
    if policy == Consolidation::WhenEmptyOrUnderutilized {
        ns.eventually(
            "Karpenter reports all nodes as eligible",
            PATIENCE,
            async || {
                let eligible = "karpenter_voluntary_disruption_eligible_nodes";
                let nodes = karpenter
                    .metric_sum(eligible, "reason=\"underutilized\"")
                    .await?;
                ensure!(nodes as usize == 2 * NODES, "{nodes} nodes are eligible");
                Ok(())
            },
        )
        .await?;
    }
    ns.eventually(
        "Karpenter completes two evaluations",
        PATIENCE,
        async || {
            let evaluated = karpenter.metric_sum(count_metric, reason).await? - before;
            ensure!(evaluated >= 2.0, "{evaluated} evaluations so far");
            Ok(())
        },
    )
    .await
}

/// Counts each Deployment's pods on a node.
async fn pods_per_workload(scene: &Scene<'_>, node: &str) -> anyhow::Result<[usize; 2]> {
    let pods = scene.pods_on(node).await?;
    Ok([0, 1].map(|index| {
        let prefix = format!("{}-", scene.workloads[index].name());
        pods.iter()
            .filter(|pod| pod.name.starts_with(&prefix))
            .count()
    }))
}

/// The number of pods that Karpenter evicted with and without Belay.
struct Evicted {
    with_belay: usize,
    without_belay: usize,
}

impl Evicted {
    fn read(with_belay: &Scene<'_>, without_belay: &Scene<'_>) -> anyhow::Result<Self> {
        let writes = Karpenter::pod_writes(with_belay.ns.cluster())?;
        let evicted = |scene: &Scene<'_>| {
            let evictions = writes
                .iter()
                .filter(|write| write.resource == "pods/eviction" && write.code == 201);
            evictions
                .filter(|write| write.namespace == scene.ns.name())
                .count()
        };
        Ok(Self {
            with_belay: evicted(with_belay),
            without_belay: evicted(without_belay),
        })
    }
}
