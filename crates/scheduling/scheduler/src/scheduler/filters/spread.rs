//! Topology spread constraints (kube-scheduler's PodTopologySpread plugin).

use super::Cycle;
use crate::ids::GroupId;
use crate::model::topology::GroupKind;
use crate::names::Name;
use crate::node_set::NodeSet;

/// The minimum pod count over a set of domains, and the number of domains.
struct DomainMinimum {
    min: i32,
    domain_count: i32,
}

impl Default for DomainMinimum {
    fn default() -> Self {
        Self {
            min: i32::MAX,
            domain_count: 0,
        }
    }
}

impl DomainMinimum {
    fn observe(&mut self, count: i32) {
        self.min = self.min.min(count);
        self.domain_count += 1;
    }

    /// Returns the global minimum, which is zero if there are fewer domains than `minDomains`.
    fn global_minimum(&self, min_domains: Option<i32>) -> i32 {
        if min_domains.is_some_and(|domains| self.domain_count < domains) {
            0
        } else {
            self.min
        }
    }
}

pub(super) fn narrow(cycle: &Cycle<'_>, group: GroupId, max_skew: i32, open: &mut NodeSet) {
    let domains = cycle.cluster.topology.domains_of(group);
    let max_count = cycle.max_domain_count(group, max_skew);

    open.intersect_with(&domains.labeled);
    for (value, count) in cycle.state.counts(group).iter() {
        if i64::from(count) > max_count {
            domains.subtract(open, value);
        }
    }
}

/// Returns the one of `values` that has the fewest pods, which keeps the spread even, if the skew allows it.
pub(super) fn for_new_node(
    cycle: &Cycle<'_>,
    group: GroupId,
    max_skew: i32,
    values: Vec<Name>,
) -> Vec<Name> {
    let counts = cycle.state.counts(group);
    let max_count = cycle.max_domain_count(group, max_skew);

    let emptiest = values
        .into_iter()
        .filter(|value| i64::from(counts.get(*value)) <= max_count)
        .min_by_key(|value| (counts.get(*value), cycle.cluster.text(*value)));
    Vec::from_iter(emptiest)
}

/// Describes the skew that the pod would cause in a domain. The caller appends the domain.
pub(super) fn describe_skew(cycle: &Cycle<'_>, group: GroupId, value: Name) -> String {
    let count = cycle.state.counts(group).get(value);
    let minimum = min_domain_count(cycle, group);
    let skew = count
        .saturating_sub(minimum)
        .saturating_add(i32::from(cycle.counts_itself(group)));

    let pods = if count == 1 { "pod runs" } else { "pods run" };
    format!(
        "the skew would be {skew}: the minimum per domain is {minimum}, and {count} matching {pods}"
    )
}

impl Cycle<'_> {
    /// Returns the highest count that a domain of a spread group can have before it receives the pod.
    pub(in crate::scheduler) fn max_domain_count(&self, group: GroupId, max_skew: i32) -> i64 {
        let minimum = min_domain_count(self, group);
        i64::from(minimum) + i64::from(max_skew) - i64::from(self.counts_itself(group))
    }
}

/// Returns the minimum pod count over a spread group's domains. kube-scheduler considers the domains of existing nodes.
/// Karpenter also considers those that a new node could have.
fn min_domain_count(cycle: &Cycle<'_>, group: GroupId) -> i32 {
    let topology = &cycle.cluster.topology;
    let state = cycle.state;
    let domains = topology.domains_of(group);
    let GroupKind::Spread { min_domains, .. } = topology.groups[group].kind else {
        return 0;
    };
    // Karpenter assumes that it can launch another node, which is an empty hostname domain.
    if domains.is_host && cycle.rules.is_karpenter() {
        return 0;
    }

    let counts = state.counts(group);
    let allowed = cycle.level.strict.get_or_exists(domains.key);
    let new_node_values = replacement_values(cycle, domains.key);
    let mut among_nodes = DomainMinimum::default();
    let mut among_possible = DomainMinimum::default();
    for domain in &domains.values {
        let count = counts.get(domain.value);
        let has_node = domain
            .nodes
            .iter()
            .any(|node| state.present().contains(*node))
            || (count > 0 && new_node_values == [domain.value]);
        if has_node {
            // No other domain can lower the minimum.
            if count == 0 {
                return 0;
            }
            among_nodes.observe(count);
        }

        let is_possible = has_node || domain.is_offered || count > 0;
        if is_possible && allowed.allows(&cycle.cluster.names, domain.value) {
            among_possible.observe(count);
        }
    }

    let min_count = among_nodes.global_minimum(min_domains);
    if cycle.rules.is_karpenter() {
        min_count.min(among_possible.global_minimum(min_domains))
    } else {
        min_count
    }
}

/// Returns the values that the replacement node can have for a label, if that node exists and the values are listed.
fn replacement_values<'a>(cycle: &Cycle<'a>, key: Name) -> &'a [Name] {
    if let Some(node) = cycle.state.new_node()
        && let Some(requirement) = node.requirements.get(key)
        && requirement.is_listed()
    {
        requirement.values()
    } else {
        &[]
    }
}
