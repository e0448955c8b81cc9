//! Decides whether a pod or a volume is tied to one node.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::labels::{HOSTNAME, OS};

use crate::pod_affinity::{Affinity, Expression, NodeSelector, NodeTerm};
use crate::storage::PersistentVolumeSpec;
use crate::workload::HandoverSpec;

impl HandoverSpec {
    /// Returns whether the node selector or the node affinity specifies one node by name.
    pub fn selects_one_node(&self) -> bool {
        selects_one_node(&self.node_selector, &self.affinity)
    }

    /// Returns whether the pod's selectors or claims [can pin it](NodeConstraint::can_pin).
    pub fn can_be_pinned(&self) -> bool {
        NodeConstraint::new(&self.node_selector, &self.affinity)
            .can_pin(self.claims().next().is_some())
    }
}

/// What the selectors of a pod and of its volumes require of a node. The pod is *pinned* if only one node matches.
///
/// A list request cannot express alternative terms or every operator. Omitting a requirement only matches more nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct NodeConstraint {
    name: Option<String>,
    /// Each label must have one of its values.
    labels: Vec<(String, BTreeSet<String>)>,
}

impl NodeConstraint {
    pub fn new(node_selector: &BTreeMap<String, String>, affinity: &Affinity) -> Self {
        let labels = node_selector
            .iter()
            .map(|(key, value)| (key.clone(), [value.clone()].into()))
            .collect();
        affinity
            .node_affinity
            .required
            .iter()
            .fold(Self { name: None, labels }, Self::with_selector)
    }

    #[must_use]
    pub fn with_volume(self, volume: &PersistentVolumeSpec) -> Self {
        volume
            .node_affinity
            .required
            .iter()
            .fold(self, Self::with_selector)
    }

    fn with_selector(mut self, selector: &NodeSelector) -> Self {
        self.name = self
            .name
            .or_else(|| selector.required_name().map(str::to_owned));
        for (key, values) in selector.required_labels() {
            self.labels.push((
                key.to_owned(),
                values.into_iter().map(str::to_owned).collect(),
            ));
        }
        self
    }

    /// Returns whether a pod with this constraint can be pinned, so that its volumes and the nodes must be read.
    pub fn can_pin(&self, has_claims: bool) -> bool {
        // Most charts select Linux, which excludes no node in most clusters.
        let selects_nodes = self
            .labels
            .iter()
            .any(|(key, values)| key != OS || !values.contains("linux"));
        has_claims || self.name.is_some() || selects_nodes
    }

    /// Returns whether the constraint has this node's name, so that no other node must be checked. CSI drivers for local
    /// disks use dedicated labels, such as `topology.topolvm.io/node`, whose value is that name.
    pub fn specifies(&self, node: &str) -> bool {
        self.name.as_deref() == Some(node)
            || self
                .labels
                .iter()
                .any(|(_, values)| values.iter().eq([node]))
    }

    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.labels
            .iter()
            .all(|(key, values)| labels.get(key).is_some_and(|value| values.contains(value)))
    }

    /// Returns the label selector that lists the nodes that [match](Self::matches).
    pub fn label_selector(&self) -> String {
        let requirements = self.labels.iter().map(|(key, values)| {
            format!(
                "{key} in ({})",
                values
                    .iter()
                    .map(String::as_str)
                    .collect::<Vec<_>>()
                    .join(",")
            )
        });
        requirements.collect::<Vec<_>>().join(",")
    }
}

impl NodeSelector {
    /// Returns the node that the `matchFields` of every term specify.
    fn required_name(&self) -> Option<&str> {
        let mut names = self
            .node_selector_terms
            .iter()
            .map(|term| term.match_fields.iter().find_map(only_value));
        names
            .next()?
            .filter(|first| names.all(|name| name == Some(first)))
    }

    /// Returns the labels whose values every term lists, with those values. Each matching node has such labels, but a node
    /// that has them does not always match.
    fn required_labels(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let terms = &self.node_selector_terms;
        let keys = terms
            .iter()
            .take(1)
            .flat_map(|term| &term.match_expressions)
            .map(|label| label.key.as_str());
        keys.filter_map(|key| {
            let mut values = BTreeSet::new();
            for term in terms {
                let lists = term
                    .match_expressions
                    .iter()
                    .filter(|label| label.key == key && label.operator == "In");
                let sets = lists.map(|label| {
                    label
                        .values
                        .iter()
                        .map(String::as_str)
                        .collect::<BTreeSet<_>>()
                });
                values.extend(sets.reduce(|one, other| &one & &other)?);
            }
            Some((key, values))
        })
        .collect()
    }
}

/// Any label other than the hostname could also be set on a new node.
fn selects_one_node(node_selector: &BTreeMap<String, String>, affinity: &Affinity) -> bool {
    let terms = affinity
        .node_affinity
        .required
        .iter()
        .flat_map(|selector| &selector.node_selector_terms);
    // A node must match any one of the terms, so every term must specify the same node.
    let nodes: Option<BTreeSet<&str>> = terms.map(only_node).collect();
    node_selector.contains_key(HOSTNAME) || nodes.is_some_and(|nodes| nodes.len() == 1)
}

/// Returns the only node that a term can match.
fn only_node(term: &NodeTerm) -> Option<&str> {
    let by_label = term
        .match_expressions
        .iter()
        .filter(|requirement| requirement.key == HOSTNAME);
    let by_field = term
        .match_fields
        .iter()
        .filter(|requirement| requirement.key == "metadata.name");
    by_label.chain(by_field).find_map(only_value)
}

fn only_value(requirement: &Expression) -> Option<&str> {
    match requirement.values.as_slice() {
        [value] if requirement.operator == "In" => Some(value),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
