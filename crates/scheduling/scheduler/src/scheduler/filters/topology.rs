//! What topology spread, pod affinity and pod anti-affinity share: each is a set of groups that count pods by domain.

use super::{Cycle, Filter, pod_affinity, spread};
use crate::ids::{GroupId, NodeId, PodId};
use crate::model::Cluster;
use crate::model::requirement::{Requirement, Requirements};
use crate::model::shape::PodSelector;
use crate::model::topology::GroupKind;
use crate::names::{Name, Names};
use crate::node_set::NodeSet;

/// Returns whether later placements could satisfy the pod's affinity or topology spread constraints.
pub(in crate::scheduler) fn may_fit_later(cluster: &Cluster, pod: PodId) -> bool {
    let rules = cluster.topology.rules_of(&cluster.pods[pod]);
    !rules.affinity.is_empty() || !rules.preferred_affinity.is_empty() || !rules.spread.is_empty()
}

pub(super) fn narrow(filter: Filter, cycle: &Cycle<'_>, open: &mut NodeSet) {
    for group in groups(filter, cycle) {
        cycle.narrow_by(group, open);
    }
}

pub(super) fn passing(filter: Filter, cycle: &Cycle<'_>) -> NodeSet {
    let mut open = cycle.cluster.selection.all();
    narrow(filter, cycle, &mut open);
    open
}

/// Describes the first of the filter's groups that rejects a node.
pub(super) fn explain(filter: Filter, cycle: &Cycle<'_>, node: NodeId) -> Option<String> {
    let cluster = cycle.cluster;
    let group = groups(filter, cycle).find(|group| rejects(cycle, *group, node))?;
    let domains = cluster.topology.domains_of(group);
    let rule = describe_rule(cluster, group);
    let node_name = cluster.node_name(node);

    if !domains.labeled.contains(node) {
        return Some(format!(
            "{rule} excludes {node_name}, which has no label {}",
            cluster.text(domains.key)
        ));
    }

    let value = domains.node_values[node];
    let domain = if domains.is_host {
        format!("on {node_name}")
    } else {
        format!("in {}, the domain of {node_name}", cluster.text(value))
    };

    let message = match cluster.topology.groups[group].kind {
        GroupKind::Spread { max_skew, .. } => {
            let skew = spread::describe_skew(cycle, group, value);
            format!("{rule} allows maxSkew {max_skew}, but {skew} {domain}")
        }
        GroupKind::Affinity => pod_affinity::explain_affinity(cycle, group, &rule, &domain),
        GroupKind::AntiAffinity { .. } => {
            let rival = pod_affinity::describe_rival(cycle, group, node, &domain);
            format!("{rule} conflicts with {rival}")
        }
        GroupKind::InverseAntiAffinity => {
            let rival = pod_affinity::describe_rival(cycle, group, node, &domain);
            format!("the pod matches the {rule} of {rival}")
        }
    };
    Some(message)
}

fn rejects(cycle: &Cycle<'_>, group: GroupId, node: NodeId) -> bool {
    let mut open = cycle.cluster.selection.all();
    cycle.narrow_by(group, &mut open);
    !open.contains(node)
}

impl Cycle<'_> {
    /// Retains the nodes that one topology group allows.
    pub(in crate::scheduler) fn narrow_by(&self, group: GroupId, open: &mut NodeSet) {
        match self.cluster.topology.groups[group].kind {
            GroupKind::Spread { max_skew, .. } => spread::narrow(self, group, max_skew, open),
            GroupKind::Affinity => pod_affinity::narrow_by_affinity(self, group, open),
            GroupKind::AntiAffinity { .. } | GroupKind::InverseAntiAffinity => {
                pod_affinity::narrow_by_anti_affinity(self, group, open);
            }
        }
    }

    /// Narrows a new node's labels to satisfy all of the pod's topology groups, or returns the first group that fails.
    pub(in crate::scheduler) fn narrow_labels(
        &self,
        node: &Requirements,
    ) -> Result<Requirements, GroupId> {
        let names = &self.cluster.names;
        let topology = &self.cluster.topology;

        let mut narrowed = node.clone();
        for &group in &self.level.groups {
            let key = topology.domains_of(group).key;
            let offered = node.get_or_exists(key);
            // For kube-scheduler, a node without the label has no anti-affinity conflicts.
            if topology.groups[group].kind.is_anti_affinity() && *offered == Requirement::NOTHING {
                continue;
            }

            let values = Requirement::one_of(allowed_values(self, group, node));
            if !offered.intersects(names, &values) {
                return Err(group);
            }
            narrowed.add(names, key, &values);
            if !narrowed.get_or_exists(key).is_listed() {
                return Err(group);
            }
        }
        Ok(narrowed)
    }
}

/// Returns the pod's topology groups that a filter enforces.
fn groups(filter: Filter, cycle: &Cycle<'_>) -> impl Iterator<Item = GroupId> {
    let all = &cycle.cluster.topology.groups;
    cycle
        .level
        .groups
        .iter()
        .copied()
        .filter(move |group| Filter::for_group(all[*group].kind) == filter)
}

/// Returns the values of a group's topology key that a new node can have.
fn allowed_values(cycle: &Cycle<'_>, group: GroupId, node: &Requirements) -> Vec<Name> {
    let values = offered_values(cycle, group, node);
    match cycle.cluster.topology.groups[group].kind {
        GroupKind::Spread { max_skew, .. } => spread::for_new_node(cycle, group, max_skew, values),
        GroupKind::Affinity => pod_affinity::affinity_for_new_node(cycle, group, values),
        GroupKind::AntiAffinity { .. } | GroupKind::InverseAntiAffinity => {
            pod_affinity::anti_affinity_for_new_node(cycle, group, values)
        }
    }
}

/// Returns the known domains of a group that a new node's labels allow, regardless of the group's rule.
fn offered_values(cycle: &Cycle<'_>, group: GroupId, node: &Requirements) -> Vec<Name> {
    let cluster = cycle.cluster;
    let domains = cluster.topology.domains_of(group);
    let offered = node.get_or_exists(domains.key);

    let is_node_name = domains.is_host
        || cluster
            .host
            .is_some_and(|host| node.get(host) == Some(&*offered));
    let mut values: Vec<Name> = if is_node_name {
        offered.values().to_vec()
    } else {
        let known = domains.values.iter().map(|domain| domain.value);
        let counted = cycle.state.counts(group).iter().map(|(value, _)| value);
        known.chain(counted).collect()
    };

    values.sort_unstable();
    values.dedup();
    values.retain(|value| offered.allows(&cluster.names, *value));
    values
}

/// Returns a description such as `podAntiAffinity (app=web, per kubernetes.io/hostname)`.
fn describe_rule(cluster: &Cluster, group: GroupId) -> String {
    let names = &cluster.names;
    let definition = &cluster.topology.groups[group];
    let (field, min_domains) = match definition.kind {
        GroupKind::Spread { min_domains, .. } => ("topologySpreadConstraint", min_domains),
        GroupKind::Affinity => ("podAffinity", None),
        GroupKind::AntiAffinity { .. } | GroupKind::InverseAntiAffinity => {
            ("podAntiAffinity", None)
        }
    };

    let mut parts = describe_selectors(names, &definition.selectors);
    let key = cluster.topology.domains_of(group).key;
    parts.push(format!("per {}", names.text(key)));
    if let Some(count) = min_domains {
        parts.push(format!("minDomains {count}"));
    }
    format!("{field} ({})", parts.join(", "))
}

/// Returns the distinct label requirements of the selectors, or one phrase if there are none.
fn describe_selectors(names: &Names, selectors: &[PodSelector]) -> Vec<String> {
    let mut parts: Vec<String> = selectors
        .iter()
        .filter_map(|selector| selector.labels.as_ref())
        .flat_map(|labels| &labels.0)
        .map(|expression| expression.describe(names))
        .collect();
    // Expressions are ordered by interned name, which depends on the order of the input.
    parts.sort_unstable();
    parts.dedup();

    if parts.is_empty() {
        let has_selector = selectors.iter().all(|selector| selector.labels.is_some());
        let phrase = if has_selector {
            "all pods"
        } else {
            "no labelSelector"
        };
        parts.push(phrase.to_owned());
    }
    parts
}
