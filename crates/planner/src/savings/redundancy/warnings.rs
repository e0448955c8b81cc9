//! Warns about what the savings cost in resilience.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::eviction::Controller;
use belay_core::quorum;
use belay_core::wording::{abbreviated_list, counted, plural};
use belay_plan_types::{Warning, WarningReason};
use belay_simulate::ids::{NodeId, PodId};
use belay_simulate::model::{Cluster, Node, PoolKind};

use super::{Replicas, Workload, spans, workload_key};
use crate::candidate::is_worker;

/// Compares the cluster `now` with the cluster `after` the last step. `before` has the replicas of `now`.
pub(in crate::savings) fn warnings(
    now: &Cluster,
    before: &Replicas,
    after: &Cluster,
) -> Vec<Warning> {
    let is_single = usable_nodes(after) == 1 && usable_nodes(now) > 1;
    let message =
        "The plan leaves a single worker node, so one node failure would stop every workload.";
    let single = is_single.then(|| Warning::new(WarningReason::LostRedundancy, message));
    let lost = |list: fn(&Cluster) -> BTreeSet<String>, [one, several]: [&str; 2]| {
        let names = Vec::from_iter(&list(now) - &list(after));
        let message = format!(
            "The plan removes all nodes {} {}.",
            plural(names.len(), one, several),
            abbreviated_list(&names)
        );
        (!names.is_empty())
            .then(|| Warning::new(WarningReason::LostRedundancy, message).with_objects(names))
    };
    let later = Replicas::of(after);
    let [nodes, zones] = workloads(now, before, after, &later, is_single);
    let all = [
        single,
        lost(node_groups, ["of node group", "of node groups"]),
        lost(taints, ["with the taint", "with the taints"]),
        lost(
            |cluster| daemon_sets(cluster).into_keys().collect(),
            ["of DaemonSet", "of DaemonSets"],
        ),
        nodes,
        zones,
        majorities(before, after, &later),
    ];
    all.into_iter().flatten().collect()
}

/// Warns about the workloads that end on one node, and about the others that end in one zone.
fn workloads(
    now: &Cluster,
    before: &Replicas,
    after: &Cluster,
    later: &Replicas,
    is_single: bool,
) -> [Option<Warning>; 2] {
    let name = |workload: &Workload| name(now, workload);
    let mut on_one_node: BTreeSet<String> = before.collapsed(later).iter().map(name).collect();
    // With a single node, this would list every agent.
    if !is_single {
        let remaining = daemon_sets(after);
        let sets = daemon_sets(now)
            .into_iter()
            .filter(|(name, count)| *count > 1 && remaining.get(name) == Some(&1));
        on_one_node.extend(sets.map(|(name, _)| name));
    }
    let in_one_zone = later.0.iter().filter(|(workload, pods)| {
        let had_zones = before
            .0
            .get(workload)
            .is_some_and(|pods| spans(pods, |node| now.nodes[node].zone));
        had_zones && spans(pods, Some) && !spans(pods, |node| Some(after.nodes[node].zone))
    });
    let warning = |reason, names: BTreeSet<String>, preposition: &str, domain: &str| {
        let objects = Vec::from_iter(names);
        objects.first()?;
        let message = format!(
            "{} would run {preposition} one {domain} instead of several: {}. To prevent that, use required pod \
             anti-affinity, or a topology spread constraint with minDomains: 2.",
            counted(objects.len(), "workload"),
            abbreviated_list(&objects)
        );
        Some(Warning {
            reason,
            message,
            objects,
        })
    };
    [
        warning(WarningReason::ReducedRedundancy, on_one_node, "on", "node"),
        warning(
            WarningReason::LostRedundancy,
            in_one_zone.map(|(workload, _)| name(workload)).collect(),
            "in",
            "zone",
        ),
    ]
}

/// Warns about StatefulSets that remain on several nodes, but would no longer keep a quorum if one of them fails.
fn majorities(before: &Replicas, after: &Cluster, later: &Replicas) -> Option<Warning> {
    let mut members: BTreeMap<Workload, usize> = BTreeMap::new();
    for pod in after
        .pods
        .iter()
        .filter(|pod| pod.eviction.controller == Controller::StatefulSet)
    {
        *members.entry(workload_key(pod)).or_default() += 1;
    }
    let keeps_quorum = |pods: &[(PodId, NodeId)], majority: usize| {
        let mut nodes: Vec<NodeId> = pods.iter().map(|(_, node)| *node).collect();
        nodes.sort_unstable();
        nodes
            .chunk_by(PartialEq::eq)
            .all(|together| pods.len() - together.len() >= majority)
    };
    let exposed = later.0.iter().filter(|(workload, pods)| {
        let Some(majority) = members.get(workload).copied().and_then(quorum::majority) else {
            return false;
        };
        spans(pods, Some)
            && !keeps_quorum(pods, majority)
            && before
                .0
                .get(workload)
                .is_some_and(|pods| keeps_quorum(pods, majority))
    });
    let mut objects: Vec<String> = exposed.map(|(workload, _)| name(after, workload)).collect();
    objects.sort_unstable();
    objects.first()?;
    let message = format!(
        "The failure of one node would leave {} without a majority of ready pods, which could break a quorum: {}.",
        counted(objects.len(), "StatefulSet"),
        abbreviated_list(&objects)
    );
    Some(Warning {
        reason: WarningReason::LostRedundancy,
        message,
        objects,
    })
}

fn name(cluster: &Cluster, (namespace, name, _): &Workload) -> String {
    format!("{}/{}", cluster.text(*namespace), cluster.text(*name))
}

/// Counts the nodes that can run workloads. Control plane nodes without a taint do, as is usual with K3s.
fn usable_nodes(cluster: &Cluster) -> usize {
    cluster
        .nodes
        .iter()
        .filter(|node| {
            is_worker(node)
                || (node.has_node_object
                    && node
                        .taints
                        .iter()
                        .all(|taint| taint.is_preference(&cluster.names)))
        })
        .count()
}

/// Returns the workers that Karpenter would not launch again.
fn group_nodes(cluster: &Cluster) -> impl Iterator<Item = &Node> {
    let is_in_group = |node: &Node| {
        node.pool
            .is_some_and(|pool| cluster.pools[pool].kind == PoolKind::NodeGroup)
    };
    cluster
        .nodes
        .iter()
        .filter(move |node| is_worker(node) && is_in_group(node))
}

fn node_groups(cluster: &Cluster) -> BTreeSet<String> {
    group_nodes(cluster)
        .filter_map(|node| node.pool)
        .map(|pool| cluster.pool_name(pool).to_owned())
        .collect()
}

fn taints(cluster: &Cluster) -> BTreeSet<String> {
    group_nodes(cluster)
        .flat_map(|node| cluster.reserving_taints(node))
        .map(|taint| taint.text(&cluster.names))
        .collect()
}

/// Counts the bound pods of each DaemonSet.
fn daemon_sets(cluster: &Cluster) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for pod in cluster
        .pods
        .iter()
        .filter(|pod| pod.is_daemon() && pod.node.is_some() && pod.workload.is_some())
    {
        *counts.entry([pod.namespace, pod.workload]).or_default() += 1;
    }
    counts
        .into_iter()
        .map(|(names, count)| (names.map(|name| cluster.text(name)).join("/"), count))
        .collect()
}
