//! Applies inter-pod rules to existing nodes and to the label values of new nodes.

use super::{Level, Simulator};
use crate::cluster::Pod;
use crate::cluster::requirement::{Requirement, Requirements};
use crate::cluster::topology::{Domains, Group, GroupKind};
use crate::names::Name;
use crate::node_set::NodeSet;

/// The minimum pod count over a set of domains, and the number of domains.
struct Fewest {
    least: i32,
    places: i32,
}

impl Default for Fewest {
    fn default() -> Self {
        Self { least: i32::MAX, places: 0 }
    }
}

impl Fewest {
    fn see(&mut self, count: i32) {
        self.least = self.least.min(count);
        self.places += 1;
    }

    /// Returns the global minimum, which is zero if there are fewer domains than `minDomains`.
    fn of(&self, min_domains: Option<i32>) -> i32 {
        if min_domains.is_some_and(|domains| self.places < domains) { 0 } else { self.least }
    }
}

impl Simulator<'_> {
    /// Retains the nodes that satisfy all inter-pod rules for the pod.
    pub(super) fn keep_by_rules(&self, open: &mut NodeSet, pod: &Pod, level: &Level) {
        let rules = &self.cluster.topology.rules[pod.shape as usize];
        for group in level.rules.iter().chain(&rules.repelled_by) {
            self.keep_by_rule(open, pod, level, *group);
        }
    }

    pub(super) fn keep_by_rule(&self, open: &mut NodeSet, pod: &Pod, level: &Level, number: u32) {
        let (group, domains) = self.group(number);
        let counts = &self.counts[number as usize];
        let counts_itself = self.counts_itself(pod, number);
        match group.kind {
            GroupKind::Spread { max_skew, .. } => {
                let least = self.least(level, number);
                open.keep(&domains.labelled);
                for (value, count) in counts.iter() {
                    if count + i32::from(counts_itself) - least > max_skew {
                        domains.subtract(open, value);
                    }
                }
            }
            GroupKind::Affinity if counts.is_empty() && counts_itself => open.keep(&domains.labelled),
            GroupKind::Affinity => {
                let mut near = NodeSet::none(self.cluster.nodes.len());
                counts.iter().filter(|(_, count)| *count > 0).for_each(|(value, _)| domains.add(&mut near, value));
                open.keep(&near);
            }
            GroupKind::AntiAffinity { .. } | GroupKind::Repelling => {
                // Karpenter only accepts domains that are known to be empty, so it rejects nodes without the label.
                if self.is_karpenters {
                    open.keep(&domains.labelled);
                }
                counts.iter().filter(|(_, count)| *count > 0).for_each(|(value, _)| domains.subtract(open, value));
            }
        }
    }

    fn group(&self, number: u32) -> (&Group, &Domains) {
        let topology = &self.cluster.topology;
        let group = &topology.groups[number as usize];
        (group, &topology.domains[group.domains as usize])
    }

    fn counts_itself(&self, pod: &Pod, group: u32) -> bool {
        self.cluster.topology.rules[pod.shape as usize].counted_in.contains(&group)
    }

    /// Returns the minimum pod count over a spread group's domains. kube-scheduler considers the domains of existing
    /// nodes. Karpenter also considers those that a new node could have.
    fn least(&self, level: &Level, number: u32) -> i32 {
        let (group, domains) = self.group(number);
        let GroupKind::Spread { min_domains, .. } = group.kind else { return 0 };
        // Karpenter can always launch another node, which is an empty hostname domain.
        if domains.is_host && self.is_karpenters {
            return 0;
        }
        let counts = &self.counts[number as usize];
        let allowed = level.strict.of(domains.key);
        let (mut among_nodes, mut possible) = (Fewest::default(), Fewest::default());
        let of_new_node = self.new_node.as_ref().and_then(|node| node.requirements.get(domains.key));
        let of_new_node = of_new_node.filter(|one| one.is_listed()).map_or(&[][..], |one| one.values());
        for domain in &domains.values {
            let count = counts.of(domain.value);
            let is_live = domain.nodes.iter().any(|node| self.takes_some.contains(*node))
                || (count > 0 && of_new_node == [domain.value]);
            if is_live && count == 0 {
                return 0;
            }
            if is_live {
                among_nodes.see(count);
            }
            if (is_live || domain.is_offered || count > 0) && allowed.has(&self.cluster.names, domain.value) {
                possible.see(count);
            }
        }
        let least = among_nodes.of(min_domains);
        if self.is_karpenters { least.min(possible.of(min_domains)) } else { least }
    }

    /// Narrows a new node's requirements to satisfy the pod's inter-pod rules, or returns the first group that fails.
    pub(super) fn narrowed(&self, pod: &Pod, level: &Level, node: &Requirements) -> Result<Requirements, u32> {
        let rules = &self.cluster.topology.rules[pod.shape as usize];
        let mut narrowed = node.clone();
        for number in level.rules.iter().chain(&rules.repelled_by) {
            let (group, &Domains { key, .. }) = self.group(*number);
            // For kube-scheduler, a node without the label has no anti-affinity conflicts.
            if group.kind.is_anti_affinity() && *node.of(key) == Requirement::NOTHING {
                continue;
            }
            let values = self.values(pod, level, *number, node);
            let values = Requirement::one_of(values);
            if !node.of(key).meets(&self.cluster.names, &values) {
                return Err(*number);
            }
            narrowed.add(&self.cluster.names, key, &values);
            if !narrowed.of(key).is_listed() {
                return Err(*number);
            }
        }
        Ok(narrowed)
    }

    /// Returns the values of a rule's topology key that a new node can have.
    fn values(&self, pod: &Pod, level: &Level, number: u32, node: &Requirements) -> Vec<Name> {
        let names = &self.cluster.names;
        let (group, domains) = self.group(number);
        let counts = &self.counts[number as usize];
        let (of_node, of_pod) = (node.of(domains.key), level.strict.of(domains.key));
        let counts_itself = self.counts_itself(pod, number);
        let is_its_name = domains.is_host || self.cluster.host.is_some_and(|host| node.get(host) == Some(&*of_node));
        let mut known: Vec<Name> = if is_its_name {
            of_node.values().to_vec()
        } else {
            domains.values.iter().map(|domain| domain.value).chain(counts.iter().map(|(value, _)| value)).collect()
        };
        known.sort_unstable();
        known.dedup();
        known.retain(|value| of_node.has(names, *value));
        match group.kind {
            GroupKind::Spread { max_skew, .. } => {
                let least = self.least(level, number);
                let skew = |value: &Name| counts.of(*value) + i32::from(counts_itself) - least;
                known.retain(|value| skew(value) <= max_skew);
                // Choose the domain with the fewest pods to keep the spread even.
                let best = known.into_iter().min_by_key(|value| (counts.of(*value), names.text(*value)));
                best.into_iter().collect()
            }
            GroupKind::Affinity => {
                known.retain(|value| of_pod.has(names, *value));
                if counts.is_empty() && counts_itself {
                    let first = known.into_iter().min_by_key(|value| names.text(*value));
                    return first.into_iter().collect();
                }
                known.retain(|value| counts.of(*value) > 0);
                known
            }
            GroupKind::AntiAffinity { .. } | GroupKind::Repelling => {
                known.retain(|value| of_pod.has(names, *value) && counts.of(*value) == 0);
                known
            }
        }
    }
}
