//! Counts Belay's writes in a cluster of 100 nodes and 3,000 pods.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Belay, Namespace, PodInfo, Web, Workload};

use crate::busy_support::written_pods;
use crate::cost::stage::{
    PATIENCE, after_passes, all_writes, counted, nodes, off, on, on_own_cluster, wait_until_running,
};
use crate::cost::values::belay_cost;

const NODES: usize = 100;
const PODS_PER_NODE: usize = 30;
const WORKLOADS: usize = 10;

/// The default number of ranked nodes.
const RANKED: usize = 50;

/// The annotation that stops Karpenter from disrupting a node.
const DO_NOT_DISRUPT: &str = "karpenter.sh/do-not-disrupt";

#[test]
fn hundred_nodes_cause_writes_only_on_changed_nodes() {
    on_own_cluster("hundred", off(), async |ns: &Namespace, belay: &Belay| {
        // The capacity equals the pod count, so every node is full.
        nodes(ns, NODES, PODS_PER_NODE as u32).await?;
        let replicas = NODES * PODS_PER_NODE / WORKLOADS;
        for number in 1..=WORKLOADS {
            idle(ns.web(&format!("web-{number}")).replicas(replicas as i32)).create().await?;
        }
        let all = |number: usize| Workload::named(ns, &format!("web-{number}"));
        for number in 1..=WORKLOADS {
            all(number).available(PATIENCE * 2).await?;
        }
        ensure!(written_pods(ns)?.is_empty(), "patched while costs are disabled: {:?}", written_pods(ns)?);

        belay.upgrade(on()).await?;
        wait_until_running(ns, belay).await?;
        // Listing this many pods is slow, so wait for the metric before the first list.
        ns.eventually("the initial costs are written", PATIENCE, async || {
            let written = counted(belay, "belay_deletion_cost_writes_total", "result=\"Ok\"").await?;
            ensure!(written >= (RANKED * PODS_PER_NODE) as u64, "only {written} costs are written");
            Ok(())
        })
        .await?;
        let ranks = ranked(ns, RANKED).await?;
        after_passes(ns, belay, 2).await?;
        let first = written_pods(ns)?;
        let (writes, pods, expected) = (first.len(), as_set(&first).len(), RANKED * PODS_PER_NODE);
        ensure!(writes == expected && pods == expected, "{writes} writes on {pods} pods, expected {expected} of each");

        let quiet = all_writes(ns)?.len();
        after_passes(ns, belay, 5).await?;
        let since = all_writes(ns)?.split_off(quiet);
        ensure!(since.is_empty(), "five passes over an unchanged cluster wrote {since:#?}");

        // Protect a node in the middle of the order.
        let mut order: Vec<(&i32, &String)> = ranks.iter().map(|(node, rank)| (rank, node)).collect();
        order.sort_unstable();
        let (_, protected) = *order.get(order.len() / 2).context("no node is ranked")?;
        let own = on_node(ns, protected).await?;
        let before = written_pods(ns)?.len();
        ns.kubectl(["annotate", "node", protected, &format!("{DO_NOT_DISRUPT}=true")]).ok().await?;
        let mut expected = ranks.clone();
        expected.remove(protected);
        let left = ranked(ns, RANKED - 1).await?;
        ensure!(left == expected, "the ranks of other nodes changed: {left:?}, expected {expected:?}");
        after_passes(ns, belay, 2).await?;
        let since: Vec<String> = written_pods(ns)?.split_off(before);
        ensure!(
            as_set(&since) == own && since.len() == own.len(),
            "{} writes, expected {}: {since:?}",
            since.len(),
            own.len()
        );

        // Add an empty node, and then fill it.
        let before = written_pods(ns)?.len();
        let new = nodes(ns, 1, PODS_PER_NODE as u32).await?.swap_remove(0);
        after_passes(ns, belay, 2).await?;
        let since = written_pods(ns)?.split_off(before);
        ensure!(since.is_empty(), "adding an empty node caused the writes {since:?}");
        let grown = all(1);
        grown.scale((replicas + PODS_PER_NODE) as i32).await?;
        grown.available(PATIENCE).await?;
        let own = on_node(ns, &new).await?;
        ensure!(own.len() == PODS_PER_NODE, "{} pods are on the new node", own.len());
        let after = ranked(ns, RANKED).await?;
        ensure!(after.contains_key(&new), "the new node has no rank: {after:?}");
        after_passes(ns, belay, 3).await?;
        let since = as_set(&written_pods(ns)?.split_off(before));
        let others: Vec<&String> = since.difference(&own).collect();
        ensure!(others.is_empty(), "adding a node caused writes to other pods: {others:?}");
        Ok(())
    });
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
async fn ranked(ns: &Namespace, count: usize) -> anyhow::Result<BTreeMap<String, i32>> {
    ns.eventually(&format!("the pods on {count} nodes have their node's rank"), PATIENCE, async || {
        let pods = ns.pods("").await?;
        let mut of_node: BTreeMap<&String, Vec<&PodInfo>> = BTreeMap::new();
        for pod in &pods {
            of_node.entry(&pod.node).or_default().push(pod);
        }
        let mut ranks = BTreeMap::new();
        for (node, pods) in of_node {
            let values = pods.iter().map(|pod| belay_cost(pod)).collect::<anyhow::Result<Vec<_>>>()?;
            ensure!(values.iter().all(|value| *value == values[0]), "the pods on {node} differ: {values:?}");
            ranks.extend(values[0].map(|value| (node.clone(), value)));
        }
        ensure!(ranks.len() == count, "{} nodes have ranks", ranks.len());
        ensure!(ranks.values().collect::<BTreeSet<_>>().len() == count, "some nodes share a rank: {ranks:?}");
        Ok(ranks)
    })
    .await
}

async fn on_node(ns: &Namespace, node: &str) -> anyhow::Result<BTreeSet<String>> {
    Ok(ns.pods("").await?.into_iter().filter(|pod| pod.node == node).map(|pod| pod.name).collect())
}

fn as_set(names: &[String]) -> BTreeSet<String> {
    names.iter().cloned().collect()
}
