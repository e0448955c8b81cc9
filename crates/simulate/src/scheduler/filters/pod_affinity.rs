//! Pod affinity and anti-affinity (kube-scheduler's InterPodAffinity plugin).

use super::Cycle;
use crate::ids::{GroupId, NodeId};
use crate::model::Cluster;
use crate::model::shape::PodSelector;
use crate::names::Name;
use crate::node_set::NodeSet;

pub(super) fn narrow_by_affinity(cycle: &Cycle<'_>, group: GroupId, open: &mut NodeSet) {
    let domains = cycle.cluster.topology.domains_of(group);
    if is_first_match(cycle, group) {
        open.intersect_with(&domains.labeled);
        return;
    }
    let mut in_matching_domains = cycle.cluster.selection.none();
    occupied(cycle, group).for_each(|value| domains.add(&mut in_matching_domains, value));
    open.intersect_with(&in_matching_domains);
}

pub(super) fn narrow_by_anti_affinity(cycle: &Cycle<'_>, group: GroupId, open: &mut NodeSet) {
    let domains = cycle.cluster.topology.domains_of(group);
    // Karpenter only accepts domains that are known to be empty, so it rejects nodes without the label.
    if cycle.rules.is_karpenter() {
        open.intersect_with(&domains.labeled);
    }
    occupied(cycle, group).for_each(|value| domains.subtract(open, value));
}

/// Returns those of `values` that have a matching pod, or one value if the pod is the first that matches.
pub(super) fn affinity_for_new_node(
    cycle: &Cycle<'_>,
    group: GroupId,
    mut values: Vec<Name>,
) -> Vec<Name> {
    retain_selected(cycle, group, &mut values);
    if is_first_match(cycle, group) {
        return values
            .into_iter()
            .min_by_key(|value| cycle.cluster.text(*value))
            .into_iter()
            .collect();
    }
    values.retain(|value| cycle.state.counts(group).get(*value) > 0);
    values
}

/// Returns those of `values` that have no matching pod.
pub(super) fn anti_affinity_for_new_node(
    cycle: &Cycle<'_>,
    group: GroupId,
    mut values: Vec<Name>,
) -> Vec<Name> {
    retain_selected(cycle, group, &mut values);
    values.retain(|value| cycle.state.counts(group).get(*value) == 0);
    values
}

pub(super) fn explain_affinity(
    cycle: &Cycle<'_>,
    group: GroupId,
    rule: &str,
    domain: &str,
) -> String {
    if !cycle.state.counts(group).is_empty() {
        return format!("{rule} matches no pod {domain}");
    }
    let selector = cycle.cluster.topology.groups[group].selectors.first();
    let namespaces = selector.map(|selector| describe_namespaces(cycle.cluster, selector));
    format!(
        "{rule} matches no pod in {}",
        namespaces.unwrap_or_default()
    )
}

/// Describes a pod because of which an anti-affinity group rejects a node.
pub(super) fn describe_rival(
    cycle: &Cycle<'_>,
    group: GroupId,
    node: NodeId,
    domain: &str,
) -> String {
    let cluster = cycle.cluster;
    match cycle.state.conflicting_pod(cycle.pod, group, node) {
        Some((other, host)) if host == node => {
            format!(
                "{} on {}",
                cluster.real_pod_name(other),
                cluster.node_name(node)
            )
        }
        Some((other, _)) => format!("{} {domain}", cluster.real_pod_name(other)),
        None => format!("another pod {domain}"),
    }
}

/// Returns whether no pod matches an affinity term except the pod itself, which can then start in any domain.
fn is_first_match(cycle: &Cycle<'_>, group: GroupId) -> bool {
    cycle.state.counts(group).is_empty() && cycle.counts_itself(group)
}

/// Returns the domains that have a matching pod.
fn occupied(cycle: &Cycle<'_>, group: GroupId) -> impl Iterator<Item = Name> {
    cycle
        .state
        .counts(group)
        .iter()
        .filter(|(_, count)| *count > 0)
        .map(|(value, _)| value)
}

/// Retains the values that the pod's node selector and node affinity allow.
fn retain_selected(cycle: &Cycle<'_>, group: GroupId, values: &mut Vec<Name>) {
    let required = cycle
        .level
        .strict
        .get_or_exists(cycle.cluster.topology.domains_of(group).key);
    values.retain(|value| required.allows(&cycle.cluster.names, *value));
}

fn describe_namespaces(cluster: &Cluster, selector: &PodSelector) -> String {
    match (&*selector.namespaces, &selector.namespace_selector) {
        ([namespace], None) => format!("namespace {}", cluster.text(*namespace)),
        _ => "the selected namespaces".to_owned(),
    }
}
