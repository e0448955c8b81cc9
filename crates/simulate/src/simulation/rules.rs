//! How pods stand to each other: which nodes, and which values of a new node's labels, the rules leave.

use super::{Level, Simulator};
use crate::cluster::Pod;
use crate::cluster::requirement::{Requirement, Requirements};
use crate::cluster::topology::{Domains, Group, GroupKind};
use crate::names::Name;
use crate::node_set::NodeSet;

/// How many pods there are where there are fewest, and in how many places.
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

    /// Where there are too few places, another one could come, without any.
    fn of(&self, min_domains: Option<i32>) -> i32 {
        if min_domains.is_some_and(|domains| self.places < domains) { 0 } else { self.least }
    }
}

impl Simulator<'_> {
    /// Keeps those nodes on which the pod would stand as it should to all others.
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
                // To Karpenter a node without the label is in no domain that is known to be free.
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

    /// How many pods there are where there are fewest: of the values that nodes have, as kube-scheduler reckons, and of those
    /// that they could have, as Karpenter does.
    fn least(&self, level: &Level, number: u32) -> i32 {
        let (group, domains) = self.group(number);
        let GroupKind::Spread { min_domains, .. } = group.kind else { return 0 };
        // Another node can always be launched, with a name of its own.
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

    /// What the labels of a new node can be for the pod to stand as it should to all others; else the first rule that they
    /// cannot keep.
    pub(super) fn narrowed(&self, pod: &Pod, level: &Level, node: &Requirements) -> Result<Requirements, u32> {
        let rules = &self.cluster.topology.rules[pod.shape as usize];
        let mut narrowed = node.clone();
        for number in level.rules.iter().chain(&rules.repelled_by) {
            let (group, &Domains { key, .. }) = self.group(*number);
            // To kube-scheduler a node that is known to lack the label is near nobody.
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

    /// The values of one label that one rule leaves to a new node.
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
                // The emptiest one, so that the next pod finds it even.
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
