//! Compares how many pod writes a change to one node causes with Belay and with Karpenter's feature gate. Both use the
//! same nodes and pods, and the writes are counted in the audit log.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::audit::Write;
use belay_e2e::karpenter::{ANNOTATION_DO_NOT_DISRUPT, Karpenter};
use belay_e2e::world::{Belay, Namespace, test_on};

use crate::karpenter::give_way;
use crate::karpenter::scene::{
    PATIENCE, PODS_PER_NODE, Scene, cluster, costs_disabled, costs_enabled, counted,
};
use crate::karpenter::values::{annotate, ensure_ranked_except, has_belay_cost};

const NODES: usize = 10;

/// The feature gate that makes Karpenter rank nodes by deletion cost.
pub(crate) const GATE: &str = "PodDeletionCostManagement=true";

const BELAY: &str = "Belay";
const KARPENTER: &str = "Karpenter";

/// The ranks of the nodes that the test protects, with labels for the table.
const POSITIONS: [(usize, &str); 3] = [
    (0, "first becomes protected"),
    (NODES / 2, "middle becomes protected"),
    (NODES - 1, "last becomes protected"),
];

/// `standDownPeriod`. It is longer than the test needs to check the pause.
const STAND_DOWN: Duration = Duration::from_secs(20);

#[test]
fn belay_writes_only_changed_node_and_pauses_for_karpenter() {
    let cluster = cluster();
    test_on(&cluster, "writes", async |ns: &Namespace| {
        let karpenter = Karpenter::start(&cluster, &[]).await?;
        let scene = Scene::create(ns, NODES).await?;
        let belay = cluster.install_belay(costs_enabled(ns, STAND_DOWN)).await?;
        let mut rows = measure_belay_on_protection(&scene, &belay).await?;
        karpenter.stop().await;
        give_way::belay_pauses_for_karpenter(&scene, &belay, STAND_DOWN).await?;
        belay.upgrade(costs_disabled()).await?;
        rows.extend(measure_karpenter_on_protection(&scene).await?);
        for (row, (index, _)) in rows.iter().zip(POSITIONS.iter().chain(&POSITIONS)) {
            // Karpenter numbers nodes from the last rank, so every node before the protected one is renumbered.
            let expected_other_writes = if row.writer == KARPENTER {
                index * PODS_PER_NODE
            } else {
                0
            };
            ensure!(
                row.node_writes == PODS_PER_NODE && row.other_writes == expected_other_writes,
                "{row:?}, expected {expected_other_writes} writes to pods on other nodes"
            );
        }
        rows.push(measure_karpenter_on_new_node(&scene).await?);
        scene.clear().await?;
        let belay = cluster.install_belay(costs_enabled(ns, STAND_DOWN)).await?;
        let new_node_row = measure_belay_on_new_node(&scene, &belay).await?;
        ensure!(new_node_row.other_writes == 0, "{new_node_row:?}");
        rows.push(new_node_row);
        print(&rows);
        Ok(())
    });
}

/// The number of pod writes that a change to one node caused.
#[derive(Debug)]
struct Row {
    writer: &'static str,
    change: &'static str,
    nodes: usize,
    node_writes: usize,
    other_writes: usize,
}

fn print(rows: &[Row]) {
    println!(
        "pod writes after a change to one node in the ranking ({PODS_PER_NODE} pods per node)"
    );
    println!(
        "{:<28} {:<10} {:>5} {:>11} {:>10} {:>5}",
        "", "", "nodes", "this node", "others", "total"
    );
    for Row {
        writer: who,
        change,
        nodes,
        node_writes: of_the_node,
        other_writes: of_others,
    } in rows
    {
        println!(
            "{change:<28} {who:<10} {nodes:>5} {of_the_node:>11} {of_others:>10} {:>5}",
            of_the_node + of_others
        );
    }
}

async fn measure_belay_on_protection(scene: &Scene<'_>, belay: &Belay) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (index, change) in POSITIONS {
        let node = belay_ranks(scene, belay, &[]).await?.swap_remove(index);
        let before = scene.ns.pod_writes()?.len();
        let protected_pod = protect(scene, &node).await?;
        belay_ranks(scene, belay, &[&node]).await?;
        let writes = scene.ns.pod_writes()?.split_off(before);
        rows.push(row(scene, BELAY, change, &node, &writes).await?);
        unprotect(scene, &protected_pod).await?;
    }
    Ok(rows)
}

async fn measure_belay_on_new_node(scene: &Scene<'_>, belay: &Belay) -> anyhow::Result<Row> {
    let karpenter = Karpenter::start(scene.ns.cluster(), &[]).await?;
    belay_ranks(scene, belay, &[]).await?;
    let before = scene.ns.pod_writes()?.len();
    let node = scene.one_more_node().await?;
    belay_ranks(scene, belay, &[]).await?;
    karpenter.stop().await;
    let writes = scene.ns.pod_writes()?.split_off(before);
    row(scene, BELAY, "new node is added with pods", &node, &writes).await
}

/// Waits until Belay has ranked the nodes and reconciled again. Returns the nodes in rank order.
async fn belay_ranks(
    scene: &Scene<'_>,
    belay: &Belay,
    protected: &[&String],
) -> anyhow::Result<Vec<String>> {
    let ranked = async || {
        let pods = scene.pods().await?;
        ensure!(
            pods.iter()
                .all(|pod| has_belay_cost(pod) || protected.contains(&&pod.node)),
            "some pods lack Belay's deletion cost"
        );
        ensure_ranked_except(&pods, protected)
    };
    scene
        .ns
        .eventually("Belay has ranked the nodes", PATIENCE, ranked)
        .await?;
    wait_for_passes(scene, belay, 2).await?;
    ranked().await
}

/// Waits until Belay has completed `count` more ranking passes.
pub(crate) async fn wait_for_passes(
    scene: &Scene<'_>,
    belay: &Belay,
    count: u64,
) -> anyhow::Result<()> {
    let before = counted(belay, "belay_deletion_cost_passes_total", "").await?;
    let label = format!("Belay completes {count} ranking passes");
    scene
        .ns
        .eventually(&label, PATIENCE, async || {
            let completed = counted(belay, "belay_deletion_cost_passes_total", "")
                .await?
                .saturating_sub(before);
            ensure!(completed >= count, "only {completed} passes so far");
            Ok(())
        })
        .await
}

async fn measure_karpenter_on_protection(scene: &Scene<'_>) -> anyhow::Result<Vec<Row>> {
    let order = karpenter_ranks(scene, &[]).await?;
    let mut rows = Vec::new();
    for (index, change) in POSITIONS {
        let node = &order[index];
        let before = Karpenter::pod_writes(scene.ns.cluster())?.len();
        let protected_pod = protect(scene, node).await?;
        karpenter_ranks(scene, &[node]).await?;
        let writes = Karpenter::pod_writes(scene.ns.cluster())?.split_off(before);
        rows.push(row(scene, KARPENTER, change, node, &writes).await?);
        unprotect(scene, &protected_pod).await?;
        karpenter_ranks(scene, &[]).await?;
    }
    Ok(rows)
}

async fn measure_karpenter_on_new_node(scene: &Scene<'_>) -> anyhow::Result<Row> {
    let before = Karpenter::pod_writes(scene.ns.cluster())?.len();
    let karpenter = Karpenter::start(scene.ns.cluster(), &[GATE]).await?;
    let node = scene.one_more_node().await?;
    karpenter.stop().await;
    karpenter_ranks(scene, &[]).await?;
    let writes = Karpenter::pod_writes(scene.ns.cluster())?.split_off(before);
    row(
        scene,
        KARPENTER,
        "new node is added with pods",
        &node,
        &writes,
    )
    .await
}

/// Runs Karpenter with the feature gate until it has ranked the nodes. Returns the nodes in rank order.
///
/// Karpenter checks for changes once a minute, and notices protection only after another five minutes. A new process
/// checks immediately and makes the same writes.
async fn karpenter_ranks(scene: &Scene<'_>, protected: &[&String]) -> anyhow::Result<Vec<String>> {
    let karpenter = Karpenter::start(scene.ns.cluster(), &[GATE]).await?;
    let ranked = scene
        .ns
        .eventually("Karpenter has ranked its nodes", PATIENCE, async || {
            ensure_ranked_except(&scene.pods().await?, protected)
        })
        .await?;
    karpenter.stop().await;
    Ok(ranked)
}

/// Protects a node by annotating one of its pods, as users do. Returns that pod's name.
async fn protect(scene: &Scene<'_>, node: &str) -> anyhow::Result<String> {
    let pods = scene.pods_on(node).await?;
    annotate(
        scene.ns,
        &pods[0].name,
        ANNOTATION_DO_NOT_DISRUPT,
        Some("true"),
    )
    .await?;
    Ok(pods[0].name.clone())
}

async fn unprotect(scene: &Scene<'_>, pod: &str) -> anyhow::Result<()> {
    annotate(scene.ns, pod, ANNOTATION_DO_NOT_DISRUPT, None).await
}

async fn row(
    scene: &Scene<'_>,
    controller: &'static str,
    change: &'static str,
    node: &str,
    writes: &[Write],
) -> anyhow::Result<Row> {
    // A patch of a new pod can conflict with the kubelet's status update. It is counted like any other write.
    let is_pod_patch = |write: &Write| write.resource == "pods" && matches!(write.code, 200 | 409);
    ensure!(writes.iter().all(is_pod_patch), "other writes: {writes:?}");
    let pods = scene.pods_on(node).await?;
    let node_writes = writes
        .iter()
        .filter(|write| pods.iter().any(|pod| pod.name == write.name))
        .count();
    let nodes = scene.pool.nodes().await?.len();
    Ok(Row {
        writer: controller,
        change,
        nodes,
        node_writes,
        other_writes: writes.len() - node_writes,
    })
}
