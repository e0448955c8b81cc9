//! Inter-pod scheduling rules: topology spread, affinity and anti-affinity.
//!
//! Every rule reduces to a count of pods for each value of a node label. Rules that count the same pods by the same label
//! share one [`Group`], so a workload needs one count regardless of its number of pods. A *domain* is the set of nodes
//! that have the same value for that label, such as a zone.

use std::collections::HashMap;
use std::hash::Hash;

use belay_core::labels::NAMESPACE_NAME;

use super::expression::{Expression, LabelSelector, Labels};
use super::offers::Offers;
use super::selection::Selection;
use super::selector_index::SelectorIndex;
use super::shape::{NodeTerm, PodSelector, PodTerm, Shape, Spread, Toleration};
use super::{Node, Pod};
use crate::ids::{GroupId, Id, IdBox, IdVec, NodeId, PodId};
use crate::names::{Name, Names};
use crate::node_set::NodeSet;

/// The nonzero pod counts for each value of a label, sorted by value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts(Vec<(Name, i32)>);

impl Counts {
    pub(crate) fn get(&self, value: Name) -> i32 {
        self.0
            .binary_search_by_key(&value, |(value, _)| *value)
            .map_or(0, |index| self.0[index].1)
    }

    pub(crate) fn add(&mut self, value: Name, delta: i32) {
        match self.0.binary_search_by_key(&value, |(value, _)| *value) {
            Ok(index) => {
                self.0[index].1 += delta;
                if self.0[index].1 == 0 {
                    self.0.remove(index);
                }
            }
            Err(index) => self.0.insert(index, (value, delta)),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (Name, i32)> + '_ {
        self.0.iter().copied()
    }
}

/// The kind of rule that a group implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GroupKind {
    /// A topology spread constraint.
    Spread {
        max_skew: i32,
        min_domains: Option<i32>,
    },
    /// The pod must share a domain with a counted pod.
    Affinity,
    /// The pod must not share a domain with a counted pod.
    AntiAffinity { is_preference: bool },
    /// Inverse anti-affinity. Counts the pods that have the term, and excludes the pods that it selects.
    InverseAntiAffinity,
}

impl GroupKind {
    /// Returns whether the counted pods exclude other pods from their domain.
    pub fn is_anti_affinity(self) -> bool {
        matches!(self, Self::AntiAffinity { .. } | Self::InverseAntiAffinity)
    }

    /// Returns whether terminating pods are counted. They still enforce required anti-affinity, but no other rule.
    pub(crate) fn counts_terminating(self) -> bool {
        matches!(
            self,
            Self::AntiAffinity {
                is_preference: false
            } | Self::InverseAntiAffinity
        )
    }
}

/// A set of pods that are counted together.
#[derive(Clone, Debug)]
pub struct Group {
    pub kind: GroupKind,
    /// An index into `Topology::domains`.
    pub domains: u32,
    /// A pod is counted if it matches all of these.
    pub(crate) selectors: Box<[PodSelector]>,
}

/// The values of a topology key on the nodes that are eligible for a rule.
#[derive(Clone, Debug)]
pub struct Domains {
    pub key: Name,
    /// The key is the hostname label, so each node is its own domain.
    pub is_host: bool,
    /// The value on each node, including ineligible nodes.
    pub node_values: IdBox<NodeId, Name>,
    /// The eligible nodes.
    pub counted: NodeSet,
    /// The nodes that have the label.
    pub(crate) labeled: NodeSet,
    /// The domains, sorted by value. A value that only a new node could have has no nodes.
    pub values: Vec<Domain>,
    /// The nodes of each domain as a set. Empty if there are more than [`MAX_DOMAIN_SETS`] domains.
    sets: Vec<NodeSet>,
    /// The index of each value in `values`.
    positions: HashMap<Name, usize, foldhash::fast::FixedState>,
}

/// One value of a topology key.
#[derive(Clone, Debug)]
pub struct Domain {
    pub value: Name,
    /// The eligible nodes with this value.
    pub nodes: Box<[NodeId]>,
    /// A new node could have this value.
    pub(crate) is_offered: bool,
}

/// The maximum number of domains to store as sets. A set has a fixed size, so sets only pay off for a few large domains.
const MAX_DOMAIN_SETS: usize = 32;

impl Domains {
    /// Removes the nodes that have this value from a set.
    pub(crate) fn subtract(&self, set: &mut NodeSet, value: Name) {
        let Some(&index) = self.positions.get(&value) else {
            return;
        };
        match self.sets.get(index) {
            Some(nodes) => set.subtract(nodes),
            None => self.values[index]
                .nodes
                .iter()
                .for_each(|node| set.remove(*node)),
        }
    }

    /// Adds the nodes that have this value to a set.
    pub(crate) fn add(&self, set: &mut NodeSet, value: Name) {
        let Some(&index) = self.positions.get(&value) else {
            return;
        };
        self.values[index]
            .nodes
            .iter()
            .for_each(|node| set.insert(*node));
    }
}

/// The groups that apply to a shape.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    /// One group for each spread constraint, in order, and whether the constraint is required.
    pub(crate) spread: Vec<(GroupId, bool)>,
    pub(crate) affinity: Vec<GroupId>,
    pub(crate) preferred_affinity: Vec<GroupId>,
    pub(crate) anti_affinity: Vec<GroupId>,
    pub(crate) preferred_anti_affinity: Vec<GroupId>,
    /// The inverse anti-affinity groups of this shape's own terms.
    pub repels: Vec<GroupId>,
    /// The groups that count this shape.
    pub counted_in: Vec<GroupId>,
    /// The inverse anti-affinity groups that select this shape.
    pub repelled_by: Vec<GroupId>,
}

impl Rules {
    /// Returns the groups of the shape's required terms and constraints.
    pub fn required(&self) -> impl Iterator<Item = GroupId> {
        let spread = self
            .spread
            .iter()
            .filter(|(_, is_required)| *is_required)
            .map(|(group, _)| group);
        spread
            .chain(&self.affinity)
            .chain(&self.anti_affinity)
            .chain(&self.repelled_by)
            .copied()
    }

    /// Returns the groups whose counts a pod of this shape raises.
    pub fn counting(&self) -> impl Iterator<Item = GroupId> {
        self.counted_in.iter().chain(&self.repels).copied()
    }
}

/// All inter-pod rules of a cluster.
#[derive(Debug, Default)]
pub struct Topology {
    pub groups: IdVec<GroupId, Group>,
    /// The initial counts of each group, without the pods that must move regardless of the plan.
    pub counts: IdVec<GroupId, Counts>,
    pub domains: Vec<Domains>,
    /// Indexed by shape.
    pub rules: Vec<Rules>,
}

impl Topology {
    pub fn domains_of(&self, group: GroupId) -> &Domains {
        &self.domains[self.groups[group].domains as usize]
    }

    pub fn rules_of(&self, pod: &Pod) -> &Rules {
        &self.rules[pod.shape as usize]
    }
}

/// The inputs for building a [`Topology`].
pub(crate) struct TopologyBuilder<'a> {
    pub(crate) names: &'a Names,
    pub(crate) nodes: &'a IdVec<NodeId, Node>,
    pub(crate) namespaces: &'a HashMap<Name, Labels>,
    pub(crate) host: Name,
    pub(crate) selection: &'a Selection,
    pub(crate) offers: &'a Offers,
}

/// The identity of a group.
type GroupKey = (GroupKind, u32, Box<[PodSelector]>);

/// The identity of a node filter: the node selector, node affinity and tolerations that a constraint honors.
type FilterKey = (
    Box<[Expression]>,
    Option<Box<[NodeTerm]>>,
    Option<Box<[Toleration]>>,
);

#[derive(Default)]
struct Lookups {
    groups: Vec<Group>,
    group_indexes: Indexes<GroupKey>,
    /// By topology key and filter index.
    domains: Indexes<(Name, u32)>,
    filters: Indexes<FilterKey>,
    counted: Vec<NodeSet>,
    /// The tolerations that each filter honors.
    tolerations: Vec<Option<Box<[Toleration]>>>,
}

fn intern_with<K: Hash + Eq + Clone, V>(
    indexes: &mut Indexes<K>,
    items: &mut Vec<V>,
    key: K,
    make: impl FnOnce(&K) -> V,
) -> u32 {
    *indexes.entry(key).or_insert_with_key(|key| {
        items.push(make(key));
        items.len() as u32 - 1
    })
}

type Indexes<K> = HashMap<K, u32, foldhash::fast::RandomState>;

impl TopologyBuilder<'_> {
    pub(crate) fn build(
        &self,
        shapes: &[std::sync::Arc<Shape>],
        pods: &IdVec<PodId, Pod>,
        must_move: impl Fn(&Pod) -> bool,
    ) -> Topology {
        let mut topology = Topology::default();
        let mut lookups = Lookups::default();
        // Filter 0 accepts all nodes.
        lookups.filters.insert((Box::default(), None, None), 0);
        lookups.counted.push(NodeSet::all(self.nodes.len()));
        lookups.tolerations.push(None);
        for shape in shapes {
            let rules = self.rules(&mut topology, &mut lookups, shape);
            topology.rules.push(rules);
        }
        topology.groups = lookups.groups.into();
        self.assign_groups_to_shapes(&mut topology, shapes);
        topology.counts = vec![Counts::default(); topology.groups.len()].into();
        for pod in pods.iter().filter(|pod| !must_move(pod)) {
            let Some(node) = pod.node else { continue };
            let Topology {
                rules,
                groups,
                counts,
                domains,
            } = &mut topology;
            let rules = &rules[pod.shape as usize];
            for group in rules.counting() {
                let group_info = &groups[group];
                let domains = &domains[group_info.domains as usize];
                let is_counted = !pod.is_terminating || group_info.kind.counts_terminating();
                let value = domains.node_values[node];
                if is_counted && value.is_some() && domains.counted.contains(node) {
                    counts[group].add(value, 1);
                }
            }
        }
        topology
    }

    fn rules(&self, topology: &mut Topology, lookups: &mut Lookups, shape: &Shape) -> Rules {
        let filters: Vec<u32> = shape
            .spread
            .iter()
            .map(|constraint| self.filter(lookups, shape, constraint))
            .collect();
        let Lookups {
            groups,
            group_indexes,
            domains: domain_indexes,
            counted,
            tolerations,
            ..
        } = lookups;
        let mut group = |kind, key, selectors: Box<[PodSelector]>, filter: u32| {
            let domains = intern_with(
                domain_indexes,
                &mut topology.domains,
                (key, filter),
                |(key, filter)| {
                    self.domains(
                        *key,
                        &counted[*filter as usize],
                        tolerations[*filter as usize].as_deref(),
                    )
                },
            );
            let index = intern_with(
                group_indexes,
                groups,
                (kind, domains, selectors),
                |(kind, domains, selectors)| Group {
                    kind: *kind,
                    domains: *domains,
                    selectors: selectors.clone(),
                },
            );
            GroupId::from_index(index as usize)
        };
        let mut terms = |kind, terms: &[PodTerm]| {
            terms
                .iter()
                .map(|term| group(kind, term.key, [term.selector.clone()].into(), 0))
                .collect::<Vec<_>>()
        };
        let mut rules = Rules {
            affinity: terms(GroupKind::Affinity, &shape.affinity),
            preferred_affinity: terms(GroupKind::Affinity, &shape.preferred_affinity),
            anti_affinity: terms(
                GroupKind::AntiAffinity {
                    is_preference: false,
                },
                &shape.anti_affinity,
            ),
            preferred_anti_affinity: terms(
                GroupKind::AntiAffinity {
                    is_preference: true,
                },
                &shape.preferred_anti_affinity,
            ),
            repels: terms(GroupKind::InverseAntiAffinity, &shape.anti_affinity),
            ..Rules::default()
        };
        if let [_, _, ..] = &*shape.affinity {
            // kube-scheduler requires a single pod to match all terms (`interpodaffinity/filtering.go`).
            let all_selectors: Box<[PodSelector]> = shape
                .affinity
                .iter()
                .map(|term| term.selector.clone())
                .collect();
            rules.affinity.extend(
                shape
                    .affinity
                    .iter()
                    .map(|term| group(GroupKind::Affinity, term.key, all_selectors.clone(), 0)),
            );
        }
        for (constraint, filter) in shape.spread.iter().zip(filters) {
            let kind = GroupKind::Spread {
                max_skew: constraint.max_skew,
                min_domains: constraint.min_domains,
            };
            let selector = PodSelector {
                namespaces: [shape.namespace].into(),
                namespace_selector: None,
                labels: constraint.selector.clone(),
            };
            rules.spread.push((
                group(kind, constraint.key, [selector].into(), filter),
                constraint.is_required,
            ));
        }
        rules
    }

    /// Returns the index of the filter that selects a constraint's eligible nodes.
    fn filter(&self, lookups: &mut Lookups, shape: &Shape, constraint: &Spread) -> u32 {
        let (selector, terms) = if constraint.honors_affinity {
            (shape.node_selector.clone(), shape.required_terms.clone())
        } else {
            (Box::default(), None)
        };
        let tolerations = constraint.honors_taints.then(|| shape.tolerations.clone());
        let filter_index = intern_with(
            &mut lookups.filters,
            &mut lookups.counted,
            (selector, terms, tolerations.clone()),
            |(_, _, tolerations)| {
                let mut set = NodeSet::all(self.nodes.len());
                if constraint.honors_affinity {
                    set.intersect_with(&self.selection.by_affinity(self.names, shape));
                }
                if let Some(tolerations) = tolerations {
                    set.intersect_with(&self.selection.by_taints(self.names, tolerations, false));
                }
                set
            },
        );
        lookups
            .tolerations
            .resize(lookups.counted.len(), tolerations);
        filter_index
    }

    fn domains(&self, key: Name, counted: &NodeSet, tolerations: Option<&[Toleration]>) -> Domains {
        let is_host = key == self.host;
        let value = |node: &Node| {
            // The kubelet may not have set the hostname label yet.
            node.label(key)
                .unwrap_or(if is_host { node.name } else { Name::NONE })
        };
        let value_by_node: IdBox<NodeId, Name> = self.nodes.iter().map(value).collect();
        let mut pairs: Vec<(Name, NodeId)> = counted
            .iter()
            .map(|node| (value_by_node[node], node))
            .collect();
        pairs.retain(|(value, _)| value.is_some());
        pairs.sort_unstable();
        let mut values: Vec<Domain> = pairs
            .chunk_by(|one, other| one.0 == other.0)
            .map(|same_value| Domain {
                value: same_value[0].0,
                nodes: same_value.iter().map(|(_, node)| *node).collect(),
                is_offered: false,
            })
            .collect();
        let offered = if is_host {
            Vec::new()
        } else {
            self.offers.values_of(self.names, key, tolerations)
        };
        for value in offered {
            match values.binary_search_by_key(&value, |domain| domain.value) {
                Ok(index) => values[index].is_offered = true,
                Err(index) => values.insert(
                    index,
                    Domain {
                        value,
                        nodes: Box::default(),
                        is_offered: true,
                    },
                ),
            }
        }
        let set = |domain: &Domain| {
            let mut set = NodeSet::none(self.nodes.len());
            domain.nodes.iter().for_each(|node| set.insert(*node));
            set
        };
        let labeled_nodes =
            NodeSet::from_fn(self.nodes.len(), |node| value_by_node[node].is_some());
        let sets = if values.len() <= MAX_DOMAIN_SETS {
            values.iter().map(set).collect()
        } else {
            Vec::new()
        };
        Domains {
            key,
            is_host,
            node_values: value_by_node,
            counted: counted.clone(),
            labeled: labeled_nodes,
            positions: values.iter().map(|domain| domain.value).zip(0..).collect(),
            values,
            sets,
        }
    }

    /// Finds for each shape the groups that select it.
    fn assign_groups_to_shapes(&self, topology: &mut Topology, shapes: &[std::sync::Arc<Shape>]) {
        let mut index = SelectorIndex::new(shapes);
        for (id, group) in topology.groups.iter_enumerated() {
            match group.selectors.first() {
                Some(PodSelector {
                    namespaces,
                    namespace_selector: None,
                    labels: Some(labels),
                }) => {
                    for namespace in namespaces {
                        index.insert(Some(*namespace), labels, id);
                    }
                }
                Some(PodSelector {
                    labels: Some(labels),
                    ..
                }) => index.insert(None, labels, id),
                _ => {}
            }
        }
        for (shape, rules) in shapes.iter().zip(&mut topology.rules) {
            for group_index in &index.candidates(shape) {
                let group = &topology.groups[*group_index];
                if group
                    .selectors
                    .iter()
                    .all(|selector| self.selects(group.kind, selector, shape))
                {
                    match group.kind {
                        GroupKind::InverseAntiAffinity => rules.repelled_by.push(*group_index),
                        _ => rules.counted_in.push(*group_index),
                    }
                }
            }
        }
    }

    fn selects(&self, kind: GroupKind, selector: &PodSelector, shape: &Shape) -> bool {
        let matches_namespace =
            |selector: &LabelSelector| match self.namespaces.get(&shape.namespace) {
                Some(labels) => selector.matches(self.names, labels),
                // If the Namespace was not read, only its name is known. To be conservative, assume that other labels match
                // for anti-affinity but not for affinity.
                None => selector
                    .0
                    .iter()
                    .all(|expression| match self.names.text(expression.key) {
                        NAMESPACE_NAME => expression.matches(self.names, Some(shape.namespace)),
                        _ => kind != GroupKind::Affinity,
                    }),
            };
        (selector.namespaces.contains(&shape.namespace)
            || selector
                .namespace_selector
                .as_ref()
                .is_some_and(matches_namespace))
            && selector
                .labels
                .as_ref()
                .is_some_and(|labels| labels.matches(self.names, &shape.labels))
    }
}
