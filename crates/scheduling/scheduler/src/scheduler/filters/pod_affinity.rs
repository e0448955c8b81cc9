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
    for value in occupied(cycle, group) {
        domains.add(&mut in_matching_domains, value);
    }
    open.intersect_with(&in_matching_domains);
}

pub(super) fn narrow_by_anti_affinity(cycle: &Cycle<'_>, group: GroupId, open: &mut NodeSet) {
    let domains = cycle.cluster.topology.domains_of(group);
    // Karpenter only accepts domains that are known to be empty, so it rejects nodes without the label.
    if cycle.rules.is_karpenter() {
        open.intersect_with(&domains.labeled);
    }
    for value in occupied(cycle, group) {
        domains.subtract(open, value);
    }
}

/// Among the `values` that the pod's node selector and node affinity allow, returns those that have a matching pod. If
/// the pod is the first that matches, returns one of them instead.
pub(super) fn affinity_for_new_node(
    cycle: &Cycle<'_>,
    group: GroupId,
    mut values: Vec<Name>,
) -> Vec<Name> {
    retain_selected(cycle, group, &mut values);
    if is_first_match(cycle, group) {
        let first = values
            .into_iter()
            .min_by_key(|value| cycle.cluster.text(*value));
        return Vec::from_iter(first);
    }

    values.retain(|value| cycle.state.counts(group).get(*value) > 0);
    values
}

/// Among the `values` that the pod's node selector and node affinity allow, returns those that have no matching pod.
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
    let namespaces = match selector {
        Some(selector) => describe_namespaces(cycle.cluster, selector),
        None => String::new(),
    };
    format!("{rule} matches no pod in {namespaces}")
}

/// Describes a pod because of which an anti-affinity group rejects a node.
pub(super) fn describe_rival(
    cycle: &Cycle<'_>,
    group: GroupId,
    node: NodeId,
    domain: &str,
) -> String {
    let Some((other, host)) = cycle.state.conflicting_pod(cycle.pod, group, node) else {
        return format!("another pod {domain}");
    };

    let other = cycle.cluster.real_pod_name(other);
    if host == node {
        format!("{other} on {}", cycle.cluster.node_name(node))
    } else {
        format!("{other} {domain}")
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
    let key = cycle.cluster.topology.domains_of(group).key;
    let required = cycle.level.strict.get_or_exists(key);
    values.retain(|value| required.allows(&cycle.cluster.names, *value));
}

fn describe_namespaces(cluster: &Cluster, selector: &PodSelector) -> String {
    match (&*selector.namespaces, &selector.namespace_selector) {
        ([namespace], None) => format!("namespace {}", cluster.text(*namespace)),
        _ => "the selected namespaces".to_owned(),
    }
}
