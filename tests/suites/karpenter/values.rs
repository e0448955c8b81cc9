//! Helpers that read and write the deletion costs of pods.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Namespace, PodInfo};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

/// The annotation that a ReplicaSet's scale-down reads.
pub(crate) const COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// Belay's record of what it wrote.
const RECORD: &str = "belay.dev/managed";

/// Returns a pod's deletion cost, regardless of who set it.
pub(crate) fn cost(pod: &PodInfo) -> Option<i32> {
    pod.pod.annotations().get(COST)?.parse().ok()
}

/// Returns the deletion cost that Belay recorded for a pod.
pub(crate) fn record(pod: &PodInfo) -> Option<String> {
    let record: Value = serde_json::from_str(pod.pod.annotations().get(RECORD)?).ok()?;
    record[COST].as_str().map(str::to_owned)
}

/// Returns whether a pod's deletion cost matches Belay's record.
pub(crate) fn has_belay_cost(pod: &PodInfo) -> bool {
    record(pod).is_some_and(|recorded| pod.pod.annotations().get(COST) == Some(&recorded))
}

/// Returns the deletion cost of each node's pods. Fails if the pods on a node have different costs.
pub(crate) fn by_node(pods: &[PodInfo]) -> anyhow::Result<BTreeMap<String, Option<i32>>> {
    let mut node_costs = BTreeMap::new();
    for pod in pods {
        let value = cost(pod);
        let first = *node_costs.entry(pod.node.clone()).or_insert(value);
        ensure!(
            first == value,
            "on {}, {} has cost {value:?} but other pods have {first:?}",
            pod.node,
            pod.name
        );
    }
    Ok(node_costs)
}

/// Checks that the `protected` nodes have no cost and that each other node has a distinct one. Returns the other nodes,
/// lowest cost first.
pub(crate) fn ensure_ranked_except(
    pods: &[PodInfo],
    protected: &[&String],
) -> anyhow::Result<Vec<String>> {
    let mut nodes: Vec<(i32, String)> = Vec::new();
    for (node, value) in by_node(pods)? {
        if protected.contains(&&node) {
            ensure!(
                value.is_none(),
                "pods on the protected node {node} have cost {value:?}"
            );
        } else {
            nodes.push((
                value.with_context(|| format!("pods on {node} have no deletion cost"))?,
                node,
            ));
        }
    }
    let values: BTreeSet<i32> = nodes.iter().map(|(value, _)| *value).collect();
    ensure!(
        values.len() == nodes.len(),
        "two nodes share a deletion cost: {nodes:?}"
    );
    nodes.sort();
    Ok(nodes.into_iter().map(|(_, node)| node).collect())
}

/// Sets or removes a pod's annotation.
pub(crate) async fn annotate(
    ns: &Namespace,
    pod: &str,
    key: &str,
    value: Option<&str>,
) -> anyhow::Result<()> {
    let patch = Patch::Merge(json!({ "metadata": { "annotations": { key: value } } }));
    ns.api::<Pod>()
        .patch(pod, &PatchParams::default(), &patch)
        .await?;
    Ok(())
}
