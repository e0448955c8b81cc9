//! Warns about what the savings cost in resilience.

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::eviction::Controller;
use belay_kube_rules::quorum;
use belay_messages::wording::{abbreviated_list, counted, plural};
use belay_messages::{Warning, WarningReason};
use belay_scheduler::ids::{NodeId, PodId};
use belay_scheduler::model::{Cluster, Node, PoolKind};

use super::{Replicas, Workload, spans, spans_nodes, workload_key};
use crate::candidate::{is_worker, pool_kind};

/// Warns about redundancy that the cluster has `now`, but not `after` the last step. `before` has the replicas of
/// `now`.
pub(in crate::savings) fn warnings(
    now: &Cluster,
    before: &Replicas,
    after: &Cluster,
) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let leaves_single_node = usable_nodes(after) == 1 && usable_nodes(now) > 1;
    if leaves_single_node {
        let message =
            "The plan leaves a single worker node, so one node failure would stop every workload.";
        warnings.push(Warning::new(WarningReason::LostRedundancy, message));
    }

    let lost = |list: fn(&Cluster) -> BTreeSet<String>| &list(now) - &list(after);
    warnings.extend(all_nodes_removed(
        lost(node_groups),
        "of node group",
        "of node groups",
    ));
    warnings.extend(all_nodes_removed(
        lost(taints),
        "with the taint",
        "with the taints",
    ));
    warnings.extend(all_nodes_removed(
        lost(daemon_set_names),
        "of DaemonSet",
        "of DaemonSets",
    ));

    let later = Replicas::of(after);
    let mut on_one_node: BTreeSet<String> = before
        .collapsed(&later)
        .iter()
        .map(|workload| name(now, workload))
        .collect();
    // The warning about a single worker node already covers the DaemonSets.
    if !leaves_single_node {
        on_one_node.extend(collapsed_daemon_sets(now, after));
    }
    warnings.extend(concentrated(
        WarningReason::ReducedRedundancy,
        on_one_node,
        "on one node",
    ));

    let in_one_zone = collapsed_into_one_zone(now, before, after, &later);
    warnings.extend(concentrated(
        WarningReason::LostRedundancy,
        in_one_zone,
        "in one zone",
    ));

    warnings.extend(majorities(before, after, &later));
    warnings
}

/// Warns that no node is left for any of `names`. `one` and `several` are the words that introduce them.
fn all_nodes_removed(names: BTreeSet<String>, one: &str, several: &str) -> Option<Warning> {
    if names.is_empty() {
        return None;
    }

    let names = Vec::from_iter(names);
    let message = format!(
        "The plan removes all nodes {} {}.",
        plural(names.len(), one, several),
        abbreviated_list(&names)
    );
    Some(Warning::new(WarningReason::LostRedundancy, message).with_objects(names))
}

/// Returns the DaemonSets that have several pods now, and one after the steps.
fn collapsed_daemon_sets(now: &Cluster, after: &Cluster) -> impl Iterator<Item = String> {
    let remaining = daemon_sets(after);
    daemon_sets(now)
        .into_iter()
        .filter(move |(name, count)| *count > 1 && remaining.get(name) == Some(&1))
        .map(|(name, _)| name)
}

/// Returns the workloads that run in several zones now, and on several nodes of one zone after the steps.
fn collapsed_into_one_zone(
    now: &Cluster,
    before: &Replicas,
    after: &Cluster,
    later: &Replicas,
) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (workload, pods) in &later.0 {
        let had_zones = before
            .0
            .get(workload)
            .is_some_and(|pods| spans(pods, |node| now.nodes[node].zone));
        if had_zones && spans_nodes(pods) && !spans(pods, |node| Some(after.nodes[node].zone)) {
            names.insert(name(now, workload));
        }
    }
    names
}

/// Warns about workloads that end in one `place`, such as `on one node`. The warning lists all of them.
fn concentrated(
    reason: WarningReason,
    workloads: BTreeSet<String>,
    place: &str,
) -> Option<Warning> {
    if workloads.is_empty() {
        return None;
    }

    let objects = Vec::from_iter(workloads);
    let message = format!(
        "{} would run {place} instead of several: {}. To prevent that, use required pod anti-affinity, or a \
         topology spread constraint with minDomains: 2.",
        counted(objects.len(), "workload"),
        abbreviated_list(&objects)
    );
    Some(Warning {
        reason,
        message,
        objects,
    })
}

/// Warns about StatefulSets that remain on several nodes, but would no longer keep a quorum if one of them fails.
fn majorities(before: &Replicas, after: &Cluster, later: &Replicas) -> Option<Warning> {
    let mut members: BTreeMap<Workload, usize> = BTreeMap::new();
    for pod in &after.pods {
        if pod.eviction.controller == Controller::StatefulSet {
            *members.entry(workload_key(pod)).or_default() += 1;
        }
    }

    let mut objects = Vec::new();
    for (workload, pods) in &later.0 {
        let Some(majority) = members.get(workload).copied().and_then(quorum::majority) else {
            continue;
        };
        if spans_nodes(pods)
            && !keeps_quorum(pods, majority)
            && before
                .0
                .get(workload)
                .is_some_and(|pods| keeps_quorum(pods, majority))
        {
            objects.push(name(after, workload));
        }
    }
    if objects.is_empty() {
        return None;
    }

    objects.sort_unstable();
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

/// Returns whether a `majority` of pods remains if any one node fails.
fn keeps_quorum(pods: &[(PodId, NodeId)], majority: usize) -> bool {
    let mut nodes: Vec<NodeId> = pods.iter().map(|(_, node)| *node).collect();
    nodes.sort_unstable();
    nodes
        .chunk_by(PartialEq::eq)
        .all(|together| pods.len() - together.len() >= majority)
}

fn name(cluster: &Cluster, workload: &Workload) -> String {
    format!(
        "{}/{}",
        cluster.text(workload.namespace),
        cluster.text(workload.name)
    )
}

/// Counts the nodes that can run workloads. Control plane nodes without a taint do, as is usual with K3s.
fn usable_nodes(cluster: &Cluster) -> usize {
    let is_untainted = |node: &Node| {
        node.taints
            .iter()
            .all(|taint| taint.is_preference(&cluster.names))
    };
    cluster
        .nodes
        .iter()
        .filter(|node| is_worker(node) || (node.has_node_object && is_untainted(node)))
        .count()
}

/// Returns the workers that Karpenter would not launch again.
fn group_nodes(cluster: &Cluster) -> impl Iterator<Item = &Node> {
    cluster
        .nodes
        .iter()
        .filter(|node| is_worker(node) && pool_kind(cluster, node) == Some(PoolKind::NodeGroup))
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

fn daemon_set_names(cluster: &Cluster) -> BTreeSet<String> {
    daemon_sets(cluster).into_keys().collect()
}

/// Counts the bound pods of each DaemonSet.
fn daemon_sets(cluster: &Cluster) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for pod in &cluster.pods {
        if pod.is_daemon() && pod.node.is_some() && pod.workload.is_some() {
            *counts.entry([pod.namespace, pod.workload]).or_default() += 1;
        }
    }

    counts
        .into_iter()
        .map(|(names, count)| (names.map(|name| cluster.text(name)).join("/"), count))
        .collect()
}
