//! Translates topology groups, and what pods use exclusively on a node, into groups of the packing problem.

use std::collections::{BTreeMap, HashMap};

use belay_packing::{Group, Rule, Topology};
use belay_simulate::ids::{GroupId, Id};
use belay_simulate::model::Cluster;
use belay_simulate::model::requirement::Requirements;
use belay_simulate::model::topology::GroupKind;
use belay_simulate::names::Name;
use belay_simulate::scheduler::Level;

use super::filters::{self, Exclusive};

/// The time to place a pod grows with the number of domains.
const MAX_DOMAINS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Source {
    Topology(GroupId),
    Exclusive(Exclusive),
}

/// The groups that some pod obeys.
#[derive(Default)]
pub(super) struct Groups {
    indexes: HashMap<Source, usize>,
    sources: Vec<Source>,
    /// The values of each entry of `Topology::domains` that is in use, except for hostnames.
    domains: BTreeMap<u32, Vec<Name>>,
}

/// Returns whether the packing problem can express all rules of a level.
pub(super) fn are_supported(cluster: &Cluster, level: &Level) -> bool {
    level.groups.iter().all(|index| {
        let group = &cluster.topology.groups[*index];
        let domains = &cluster.topology.domains[group.domains as usize];
        let has_too_few = matches!(group.kind, GroupKind::Spread { min_domains: Some(min), .. } if min as usize > domains.values.len());
        group.kind != GroupKind::Affinity && (domains.is_host || (domains.values.len() <= MAX_DOMAINS && !has_too_few))
    })
}

impl Groups {
    /// Returns the groups that a shape obeys, and registers them.
    pub(super) fn obeyed(&mut self, cluster: &Cluster, shape: u32, level: &Level) -> Vec<usize> {
        let topology = &cluster.topology;
        for index in level
            .groups
            .iter()
            .map(|group| topology.groups[*group].domains)
        {
            let domains = &topology.domains[index as usize];
            if !domains.is_host {
                // Like Karpenter, count the domains in which only a new node could be.
                let allowed = level.strict.get_or_exists(domains.key);
                let values = domains.values.iter();
                let values = values.filter(|one| {
                    !one.nodes.is_empty() || allowed.allows(&cluster.names, one.value)
                });
                self.domains
                    .entry(index)
                    .or_insert_with(|| values.map(|domain| domain.value).collect());
            }
        }
        let register = |source: Source| {
            *self.indexes.entry(source).or_insert_with(|| {
                self.sources.push(source);
                self.sources.len() - 1
            })
        };
        sorted(
            level
                .groups
                .iter()
                .map(|group| Source::Topology(*group))
                .chain(exclusives(cluster, shape))
                .map(register),
        )
    }

    /// Returns the registered groups that count a shape.
    pub(super) fn counting(&self, cluster: &Cluster, shape: u32) -> Vec<usize> {
        let rules = &cluster.topology.rules[shape as usize];
        let sources = rules.counting().map(Source::Topology);
        sorted(
            sources
                .chain(exclusives(cluster, shape))
                .filter_map(|source| self.indexes.get(&source).copied()),
        )
    }

    /// Returns a new node's domain in each topology.
    pub(super) fn domains_of(
        &self,
        cluster: &Cluster,
        labels: &Requirements,
    ) -> Vec<Option<usize>> {
        let domain = |(index, values): (&u32, &Vec<Name>)| {
            let label = labels
                .get(cluster.topology.domains[*index as usize].key)
                .filter(|one| one.is_listed())?;
            values.binary_search(label.values().first()?).ok()
        };
        self.domains.iter().map(domain).collect()
    }

    /// Returns the topologies. `families` has the result of [`Self::domains_of`] for each family.
    pub(super) fn topologies(
        &self,
        cluster: &Cluster,
        families: &[&[Option<usize>]],
    ) -> Vec<Topology> {
        let topology = |(position, (index, values)): (usize, (&u32, &Vec<Name>))| {
            let domains = &cluster.topology.domains[*index as usize];
            let nodes = domains.node_values.iter_enumerated().map(|(node, value)| {
                values
                    .binary_search(value)
                    .ok()
                    .filter(|_| domains.counted.contains(node))
            });
            let domains = nodes
                .chain(families.iter().map(|family| family[position]))
                .collect();
            Topology {
                domain_count: values.len(),
                domains,
            }
        };
        self.domains.iter().enumerate().map(topology).collect()
    }

    pub(super) fn groups(&self, cluster: &Cluster) -> Vec<Group> {
        let group = |source: &Source| {
            let Source::Topology(index) = *source else {
                return Group {
                    topology: None,
                    rule: Rule::Exclusive,
                    counts: Vec::new(),
                };
            };
            let group = &cluster.topology.groups[index];
            let rule = match group.kind {
                GroupKind::Spread { max_skew, .. } => Rule::MaxSkew(max_skew),
                _ => Rule::Exclusive,
            };
            let values = self
                .domains
                .get(&group.domains)
                .map_or(&[][..], Vec::as_slice);
            let counts = cluster.topology.counts[index].iter();
            let counts = counts
                .filter_map(|(value, count)| Some((values.binary_search(&value).ok()?, count)));
            Group {
                topology: self.domains.keys().position(|one| *one == group.domains),
                rule,
                counts: counts.collect(),
            }
        };
        let mut groups: Vec<Group> = self.sources.iter().map(group).collect();
        for (id, node) in cluster.nodes.iter_enumerated() {
            for index in node
                .pods
                .iter()
                .flat_map(|pod| self.counting(cluster, cluster.pods[*pod].shape))
            {
                let group = &mut groups[index];
                match group.counts.last_mut() {
                    _ if group.topology.is_some() => {}
                    Some((node, count)) if *node == id.index() => *count += 1,
                    _ => group.counts.push((id.index(), 1)),
                }
            }
        }
        groups
    }
}

fn exclusives(cluster: &Cluster, shape: u32) -> impl Iterator<Item = Source> {
    filters::exclusives(&cluster.shapes[shape as usize])
        .into_iter()
        .map(Source::Exclusive)
}

fn sorted(groups: impl Iterator<Item = usize>) -> Vec<usize> {
    let mut groups: Vec<usize> = groups.collect();
    groups.sort_unstable();
    groups.dedup();
    groups
}
