//! Decides whether a pod or a volume is tied to one node.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::labels::HOSTNAME;

use crate::pod::PodSpec;
use crate::pod_affinity::{Affinity, Expression, NodeSelector, NodeTerm};
use crate::storage::PersistentVolumeSpec;
use crate::workload::HandoverSpec;

impl PodSpec {
    /// Returns whether the node selector or the node affinity specifies one node by name.
    pub fn selects_one_node(&self) -> bool {
        selects_one_node(&self.node_selector, &self.affinity)
    }
}

impl HandoverSpec {
    /// Like [`PodSpec::selects_one_node`].
    pub fn selects_one_node(&self) -> bool {
        selects_one_node(&self.node_selector, &self.affinity)
    }
}

impl PersistentVolumeSpec {
    /// Returns whether the volume's node affinity specifies only this node. CSI drivers for local disks use dedicated
    /// topology keys, such as `topology.topolvm.io/node`, whose value is the node's name.
    pub fn is_local_to(&self, node: &str) -> bool {
        let terms = self.node_affinity.required.as_ref().map_or(&[][..], |selector| &selector.node_selector_terms);
        // A hostname label can differ from the node's name.
        let specifies_node = |requirement: &Expression| {
            only_value(requirement)
                .is_some_and(|value| value == node || requirement.key == HOSTNAME && terms.len() == 1)
        };
        // A node must match any one of the terms.
        !terms.is_empty()
            && terms.iter().all(|term| term.match_expressions.iter().chain(&term.match_fields).any(specifies_node))
    }
}

impl NodeSelector {
    /// Returns whether the `matchFields` of every term specify this node.
    pub fn requires_name(&self, node: &str) -> bool {
        let specifies_node = |term: &NodeTerm| term.match_fields.iter().any(|field| only_value(field) == Some(node));
        !self.node_selector_terms.is_empty() && self.node_selector_terms.iter().all(specifies_node)
    }

    /// Returns the labels whose values every term lists, with those values. Each matching node has such labels, but a node
    /// that has them does not always match.
    pub fn required_labels(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let terms = &self.node_selector_terms;
        let keys = terms.iter().take(1).flat_map(|term| &term.match_expressions).map(|label| label.key.as_str());
        keys.filter_map(|key| {
            let mut values = BTreeSet::new();
            for term in terms {
                let lists = term.match_expressions.iter().filter(|label| label.key == key && label.operator == "In");
                let sets = lists.map(|label| label.values.iter().map(String::as_str).collect::<BTreeSet<_>>());
                values.extend(sets.reduce(|one, other| &one & &other)?);
            }
            Some((key, values))
        })
        .collect()
    }
}

/// Any label other than the hostname could also be set on a new node.
fn selects_one_node(node_selector: &BTreeMap<String, String>, affinity: &Affinity) -> bool {
    let terms = affinity.node_affinity.required.iter().flat_map(|selector| &selector.node_selector_terms);
    // A node must match any one of the terms, so every term must specify the same node.
    let nodes: Option<BTreeSet<&str>> = terms.map(only_node).collect();
    node_selector.contains_key(HOSTNAME) || nodes.is_some_and(|nodes| nodes.len() == 1)
}

/// Returns the only node that a term can match.
fn only_node(term: &NodeTerm) -> Option<&str> {
    let by_label = term.match_expressions.iter().filter(|requirement| requirement.key == HOSTNAME);
    let by_field = term.match_fields.iter().filter(|requirement| requirement.key == "metadata.name");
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
