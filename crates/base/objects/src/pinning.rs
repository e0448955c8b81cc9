//! Decides whether a pod or a volume is tied to one node.

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::labels::{HOSTNAME, OS};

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
        let has_claims = self.claims().next().is_some();
        NodeConstraint::new(&self.node_selector, &self.affinity).can_pin(has_claims)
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
        Self { name: None, labels }.with_selector(affinity.node_affinity.required.as_ref())
    }

    #[must_use]
    pub fn with_volume(self, volume: &PersistentVolumeSpec) -> Self {
        self.with_selector(volume.node_affinity.required.as_ref())
    }

    fn with_selector(mut self, selector: Option<&NodeSelector>) -> Self {
        let Some(selector) = selector else {
            return self;
        };

        if self.name.is_none() {
            self.name = selector.required_name().map(str::to_owned);
        }
        for (key, values) in selector.required_labels() {
            let values = values.into_iter().map(str::to_owned).collect();
            self.labels.push((key.to_owned(), values));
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

    /// Returns whether the constraint has this node's name, so that other nodes need not be checked. CSI drivers
    /// for local disks use dedicated labels, such as `topology.topolvm.io/node`, whose value is that name.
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
        let mut requirements = Vec::new();
        for (key, values) in &self.labels {
            let values: Vec<&str> = values.iter().map(String::as_str).collect();
            requirements.push(format!("{key} in ({})", values.join(",")));
        }
        requirements.join(",")
    }
}

impl NodeSelector {
    /// Returns the node that the `matchFields` of every term specify.
    fn required_name(&self) -> Option<&str> {
        let mut names = self
            .node_selector_terms
            .iter()
            .map(|term| term.match_fields.iter().find_map(only_value));
        let first = names.next().flatten()?;
        names.all(|name| name == Some(first)).then_some(first)
    }

    /// Returns the labels whose values every term lists, with those values. Each matching node has such labels, but a node
    /// that has them does not always match.
    fn required_labels(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let Some(first_term) = self.node_selector_terms.first() else {
            return BTreeMap::new();
        };
        first_term
            .match_expressions
            .iter()
            .filter_map(|label| Some((label.key.as_str(), self.allowed_values(&label.key)?)))
            .collect()
    }

    /// Returns the values of a label that any term allows, or `None` if a term does not list them.
    fn allowed_values(&self, key: &str) -> Option<BTreeSet<&str>> {
        let mut values = BTreeSet::new();
        for term in &self.node_selector_terms {
            values.extend(listed_values(term, key)?);
        }
        Some(values)
    }
}

/// Returns the values that are in all of a term's `In` expressions for a label, or `None` if it has no such expression.
fn listed_values<'a>(term: &'a NodeTerm, key: &str) -> Option<BTreeSet<&'a str>> {
    term.match_expressions
        .iter()
        .filter(|label| label.key == key && label.operator == "In")
        .map(|label| {
            label
                .values
                .iter()
                .map(String::as_str)
                .collect::<BTreeSet<_>>()
        })
        .reduce(|common, values| &common & &values)
}

/// Only the hostname label and `metadata.name` count, because any other label could also be set on a new node.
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
