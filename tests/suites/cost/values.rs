//! Helpers for reading deletion costs and checking scale-downs.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail, ensure};
use belay_e2e::world::{Belay, Namespace, PodInfo, Web, Workload};
use serde_json::Value;

use crate::busy_support::{COST, mark, record};
use crate::cost::stage::{PATIENCE, wait_until_settled};
use crate::support::SOON;

/// The maximum magnitude of a cost that Belay writes.
const BOUND: i32 = 1 << 20;

/// Costs on one node differ by multiples of this. The remainder is the node's rank.
const TIER: i32 = 2048;

/// Returns the cost that Belay set on a pod. Fails if the pod's cost does not match Belay's record.
pub(crate) fn belay_cost(pod: &PodInfo) -> anyhow::Result<Option<i32>> {
    match (mark(pod, COST), record(pod)?.remove(COST)) {
        (None, None) => Ok(None),
        (Some(value), Some(Some(recorded))) if value == recorded => {
            let number: i32 = value
                .parse()
                .with_context(|| format!("{} has cost {value:?}", pod.name))?;
            ensure!(
                (-BOUND..0).contains(&number) && number.to_string() == value,
                "{} has cost {value:?}",
                pod.name
            );
            Ok(Some(number))
        }
        (value, recorded) => bail!(
            "{} has cost {value:?}, but Belay's record has {recorded:?}",
            pod.name
        ),
    }
}

/// Returns the node rank that a cost encodes.
pub(crate) fn rank(value: i32) -> i32 {
    value % TIER
}

/// Pins a workload's pods to one node.
pub(crate) fn only_on<'a>(web: Web<'a>, node: &str) -> Web<'a> {
    let node = node.to_owned();
    web.edit(move |deployment| {
        let pod = deployment.spec.template.spec.get_or_insert_default();
        pod.node_selector
            .get_or_insert_default()
            .insert("kubernetes.io/hostname".into(), node);
    })
}

/// Returns a workload's non-terminating pods, sorted by name. Fails unless all replicas are bound and Ready.
pub(crate) async fn ready_pods(workload: &Workload) -> anyhow::Result<Vec<PodInfo>> {
    let mut pods = workload.pods().await?;
    pods.retain(|pod| !pod.terminating);
    let wanted = workload.deployment().await?.spec.replicas.unwrap_or(1);
    ensure!(
        pods.len() == wanted as usize,
        "{} has {} pods, not {wanted}",
        workload.name(),
        pods.len()
    );
    for pod in &pods {
        ensure!(
            pod.ready && !pod.node.is_empty(),
            "{} is not ready",
            pod.name
        );
    }
    pods.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(pods)
}

/// Returns the number of a workload's pods on each of these nodes.
pub(crate) async fn placement(workload: &Workload, nodes: &[String]) -> anyhow::Result<Vec<usize>> {
    let pods = ready_pods(workload).await?;
    Ok(nodes
        .iter()
        .map(|node| pods.iter().filter(|pod| pod.node == *node).count())
        .collect())
}

/// Returns Belay's cost for each node. Fails if a pod has no cost, or if pods on one node have different costs.
pub(crate) fn by_node(pods: &[PodInfo]) -> anyhow::Result<BTreeMap<String, i32>> {
    let mut node_costs = BTreeMap::new();
    for pod in pods {
        let value = belay_cost(pod)?.with_context(|| format!("{} has no cost", pod.name))?;
        let first = *node_costs.entry(pod.node.clone()).or_insert(value);
        ensure!(
            first == value,
            "{} has cost {value}, but other pods on {} have {first}",
            pod.name,
            pod.node
        );
    }
    Ok(node_costs)
}

/// Waits until a workload's pods have settled and have their nodes' ranks. Returns the nodes in emptying order.
pub(crate) async fn order(
    ns: &Namespace,
    belay: &Belay,
    workload: &Workload,
) -> anyhow::Result<Vec<String>> {
    wait_until_settled(ns, belay).await?;
    ns.eventually(
        &format!("the costs of {} match its nodes' ranks", workload.name()),
        PATIENCE,
        async || {
            let node_costs = by_node(&ready_pods(workload).await?)?;
            let mut order: Vec<(i32, String)> = node_costs
                .into_iter()
                .map(|(node, value)| (value, node))
                .collect();
            order.sort_unstable();
            ensure!(
                order.windows(2).all(|pair| pair[0].0 < pair[1].0),
                "nodes share a rank: {order:?}"
            );
            Ok(order.into_iter().map(|(_, node)| node).collect())
        },
    )
    .await
}

/// Waits until a workload's pods have their nodes' ranks, and the ranks ascend in the order of `nodes`.
pub(crate) async fn ranked_in_order(
    ns: &Namespace,
    workload: &Workload,
    nodes: &[&String],
) -> anyhow::Result<()> {
    ns.eventually(
        &format!("{} has ascending costs on {nodes:?}", workload.name()),
        PATIENCE,
        async || {
            let node_costs = by_node(&ready_pods(workload).await?)?;
            let ordered_costs: Option<Vec<i32>> = nodes
                .iter()
                .map(|node| node_costs.get(*node).copied())
                .collect();
            let ordered_costs = ordered_costs
                .with_context(|| format!("some of the nodes have no pod: {node_costs:?}"))?;
            ensure!(
                ordered_costs.is_sorted_by(|one, next| one < next),
                "the ranks are {node_costs:?}"
            );
            Ok(())
        },
    )
    .await
}

/// Scales a workload down, checks that the pods with the lowest costs were deleted, and returns those pods.
pub(crate) async fn shrink(
    ns: &Namespace,
    workload: &Workload,
    replicas: i32,
) -> anyhow::Result<Vec<PodInfo>> {
    let before = ready_pods(workload).await?;
    let remaining_uids = resize(ns, workload, replicas).await?;
    let (survivors, deleted_pods): (Vec<_>, Vec<_>) = before
        .into_iter()
        .partition(|pod| remaining_uids.contains(&pod.uid));
    ensure!(
        survivors.len() == remaining_uids.len(),
        "{} has new pods",
        workload.name()
    );
    let highest = deleted_pods.iter().map(cost).max();
    if let Some(highest) = highest {
        let lower: Vec<_> = survivors
            .iter()
            .filter(|pod| cost(pod) < highest)
            .map(|pod| (&pod.name, cost(pod)))
            .collect();
        ensure!(
            lower.is_empty(),
            "a pod with cost {highest} was deleted, but lower costs remain: {lower:?}"
        );
    }
    Ok(deleted_pods)
}

/// Scales a workload, waits until all replicas are Ready, and returns their UIDs.
pub(crate) async fn resize(
    ns: &Namespace,
    workload: &Workload,
    replicas: i32,
) -> anyhow::Result<BTreeSet<String>> {
    workload.scale(replicas).await?;
    ns.eventually(
        &format!("{} has {replicas} pods", workload.name()),
        SOON,
        async || {
            let pods = ready_pods(workload).await?;
            Ok(pods.into_iter().map(|pod| pod.uid).collect())
        },
    )
    .await
}

/// Returns a pod's deletion cost as the ReplicaSet controller reads it, regardless of who set it.
pub(crate) fn cost(pod: &PodInfo) -> i32 {
    mark(pod, COST)
        .and_then(|value| value.parse().ok())
        .unwrap_or(0)
}

/// Describes each pod's node and cost, for failure messages.
pub(crate) fn describe_costs(pods: &[PodInfo]) -> Vec<String> {
    let line = |pod: &PodInfo| {
        format!(
            "{} on {} has cost {:?}",
            pod.name,
            pod.node,
            mark(pod, COST)
        )
    };
    pods.iter().map(line).collect()
}

/// Returns the Events with this reason about an object, from all namespaces.
pub(crate) async fn events_by_reason(
    ns: &Namespace,
    reason: &str,
    object: &str,
) -> anyhow::Result<Vec<Value>> {
    // kubectl can take seconds, which is too slow: this runs for each pod, and before a pause expires.
    let path = format!("/apis/events.k8s.io/v1/events?fieldSelector=reason%3D{reason}");
    let mut list: Value = ns
        .client()
        .request(http::Request::get(path).body(Vec::new())?)
        .await?;
    let Value::Array(mut events) = list["items"].take() else {
        bail!("the API server listed no items")
    };
    events.retain(|event| event["reason"] == *reason && event["regarding"]["name"] == *object);
    Ok(events)
}
