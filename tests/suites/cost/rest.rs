//! Counts Belay's writes in a cluster with more nodes than it ranks.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Belay, Namespace, PodInfo, Web, Workload, merge};
use serde_json::json;

use crate::busy_support::written_pods;
use crate::cost::stage::{
    PATIENCE, after_passes, all_writes, counted, nodes, off, on, on_own_cluster, wait_until_running,
};
use crate::cost::values::belay_cost;

const WORKLOADS: usize = 10;

/// The annotation that stops Karpenter from disrupting a node.
const DO_NOT_DISRUPT: &str = "karpenter.sh/do-not-disrupt";

#[test]
fn hundred_nodes_cause_writes_only_on_changed_nodes() {
    ensure_writes_only_on_changed_nodes(100, 30);
}

#[test]
fn twenty_nodes_cause_writes_only_on_changed_nodes() {
    ensure_writes_only_on_changed_nodes(20, 5);
}

/// Belay ranks half of the nodes. For 100 nodes, that is the default.
fn ensure_writes_only_on_changed_nodes(node_count: usize, pods_per_node: usize) {
    let (ranked, mut enabled) = (node_count / 2, on());
    merge(&mut enabled, &json!({"deletionCost": {"maxNodes": ranked}}));
    on_own_cluster("writes", off(), async |ns: &Namespace, belay: &Belay| {
        // The capacity equals the pod count, so every node is full.
        nodes(ns, node_count, pods_per_node as u32).await?;
        let replicas = node_count * pods_per_node / WORKLOADS;
        for number in 1..=WORKLOADS {
            idle(ns.web(&format!("web-{number}")).replicas(replicas as i32))
                .create()
                .await?;
        }
        let workload = |number: usize| Workload::named(ns, &format!("web-{number}"));
        wait_for_count(
            ns,
            "available pods",
            node_count * pods_per_node,
            async || {
                let deployments = ns.list("deployments").await?;
                Ok(deployments
                    .iter()
                    .filter_map(|one| one["status"]["availableReplicas"].as_u64())
                    .sum())
            },
        )
        .await?;
        for number in 1..=WORKLOADS {
            workload(number).available(PATIENCE).await?;
        }
        ensure!(
            written_pods(ns)?.is_empty(),
            "patched while costs are disabled: {:?}",
            written_pods(ns)?
        );

        belay.upgrade(enabled).await?;
        wait_until_running(ns, belay).await?;
        // Listing this many pods is slow, so wait for the metric before the first list.
        let written =
            async || counted(belay, "belay_deletion_cost_writes_total", "result=\"Ok\"").await;
        wait_for_count(ns, "written costs", ranked * pods_per_node, written).await?;
        let ranks = wait_for_ranks(ns, ranked).await?;
        after_passes(ns, belay, 2).await?;
        let initial_writes = written_pods(ns)?;
        let (writes, pods, expected) = (
            initial_writes.len(),
            as_set(&initial_writes).len(),
            ranked * pods_per_node,
        );
        ensure!(
            writes == expected && pods == expected,
            "{writes} writes on {pods} pods, expected {expected} of each"
        );

        let writes_before = all_writes(ns)?.len();
        after_passes(ns, belay, 5).await?;
        let new_writes = all_writes(ns)?.split_off(writes_before);
        ensure!(
            new_writes.is_empty(),
            "five passes over an unchanged cluster wrote {new_writes:#?}"
        );

        // Protect a node in the middle of the order.
        let mut order: Vec<(&i32, &String)> =
            ranks.iter().map(|(node, rank)| (rank, node)).collect();
        order.sort_unstable();
        let (_, protected) = *order.get(order.len() / 2).context("no node is ranked")?;
        let protected_node_pods = pods_on_node(ns, protected).await?;
        let before = written_pods(ns)?.len();
        ns.kubectl([
            "annotate",
            "node",
            protected,
            &format!("{DO_NOT_DISRUPT}=true"),
        ])
        .ok()
        .await?;
        let mut expected = ranks.clone();
        expected.remove(protected);
        let remaining_ranks = wait_for_ranks(ns, ranked - 1).await?;
        ensure!(
            remaining_ranks == expected,
            "the ranks of other nodes changed: {remaining_ranks:?}, expected {expected:?}"
        );
        after_passes(ns, belay, 2).await?;
        let new_writes: Vec<String> = written_pods(ns)?.split_off(before);
        ensure!(
            as_set(&new_writes) == protected_node_pods
                && new_writes.len() == protected_node_pods.len(),
            "{} writes, expected {}: {new_writes:?}",
            new_writes.len(),
            protected_node_pods.len()
        );

        // Add an empty node, and then fill it.
        let before = written_pods(ns)?.len();
        let new_node = nodes(ns, 1, pods_per_node as u32).await?.swap_remove(0);
        after_passes(ns, belay, 2).await?;
        let new_writes = written_pods(ns)?.split_off(before);
        ensure!(
            new_writes.is_empty(),
            "adding an empty node caused the writes {new_writes:?}"
        );
        let grown = workload(1);
        grown.scale((replicas + pods_per_node) as i32).await?;
        grown.available(PATIENCE).await?;
        let new_node_pods = pods_on_node(ns, &new_node).await?;
        ensure!(
            new_node_pods.len() == pods_per_node,
            "{} pods are on the new node",
            new_node_pods.len()
        );
        let final_ranks = wait_for_ranks(ns, ranked).await?;
        ensure!(
            final_ranks.contains_key(&new_node),
            "the new node has no rank: {final_ranks:?}"
        );
        after_passes(ns, belay, 3).await?;
        let new_writes = as_set(&written_pods(ns)?.split_off(before));
        let others: Vec<&String> = new_writes.difference(&new_node_pods).collect();
        ensure!(
            others.is_empty(),
            "adding a node caused writes to other pods: {others:?}"
        );
        Ok(())
    });
}

/// Waits until `count` reaches `goal`. It times out only if the count stops growing, so a slow machine takes longer but
/// does not fail.
async fn wait_for_count(
    ns: &Namespace,
    what: &str,
    goal: usize,
    count: impl AsyncFn() -> anyhow::Result<u64>,
) -> anyhow::Result<()> {
    let mut reached = 0;
    while reached < goal as u64 {
        let has_grown = async || {
            Some(count().await?)
                .filter(|count| *count > reached)
                .context("no progress")
        };
        reached = ns
            .eventually(
                &format!("more than {reached} of {goal} {what}"),
                PATIENCE,
                has_grown,
            )
            .await?;
    }
    Ok(())
}

/// Uses an image that serves nothing, to reduce the load on the test machine.
fn idle(web: Web<'_>) -> Web<'_> {
    web.edit(|deployment| {
        let pod = deployment.spec.template.spec.get_or_insert_default();
        for container in &mut pod.containers {
            container.image = Some(IDLE_IMAGE.into());
            container.ports = None;
        }
    })
}

/// Waits until `count` nodes are ranked, and returns the ranks by node. All pods on a ranked node must have its
/// rank, and pods on other nodes must have no cost.
async fn wait_for_ranks(ns: &Namespace, count: usize) -> anyhow::Result<BTreeMap<String, i32>> {
    ns.eventually(
        &format!("the pods on {count} nodes have their node's rank"),
        PATIENCE,
        async || {
            let pods = ns.pods("").await?;
            let mut pods_by_node: BTreeMap<&String, Vec<&PodInfo>> = BTreeMap::new();
            for pod in &pods {
                pods_by_node.entry(&pod.node).or_default().push(pod);
            }
            let mut ranks = BTreeMap::new();
            for (node, pods) in pods_by_node {
                let costs = pods
                    .iter()
                    .map(|pod| belay_cost(pod))
                    .collect::<anyhow::Result<Vec<_>>>()?;
                ensure!(
                    costs.iter().all(|value| *value == costs[0]),
                    "the pods on {node} differ: {costs:?}"
                );
                ranks.extend(costs[0].map(|value| (node.clone(), value)));
            }
            ensure!(ranks.len() == count, "{} nodes have ranks", ranks.len());
            ensure!(
                ranks.values().collect::<BTreeSet<_>>().len() == count,
                "some nodes share a rank: {ranks:?}"
            );
            Ok(ranks)
        },
    )
    .await
}

async fn pods_on_node(ns: &Namespace, node: &str) -> anyhow::Result<BTreeSet<String>> {
    Ok(ns
        .pods("")
        .await?
        .into_iter()
        .filter(|pod| pod.node == node)
        .map(|pod| pod.name)
        .collect())
}

fn as_set(names: &[String]) -> BTreeSet<String> {
    names.iter().cloned().collect()
}
