//! Resolves which nodes can access a device.

use std::collections::{BTreeMap, HashMap};

use belay_objects::{Expression, NodeSelector, NodeTerm};

/// A node's name and labels.
pub(super) type Node<'a> = (&'a str, &'a BTreeMap<String, String>);

/// The node selection of a slice or device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeAccess {
    /// `nodeName`. `None` if the node is not in the inventory.
    Local(Option<u32>),
    /// `nodeSelector`, as an index into the selections.
    Selected(u32),
    /// `allNodes`.
    Everywhere,
    /// No known selection field is set.
    Nowhere,
}

/// A node selector and its matching nodes, in ascending order.
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) selector: NodeSelector,
    pub(super) nodes: Vec<u32>,
}

/// A resolver for node selections, used while an inventory is built.
pub(super) struct NodeAccessResolver<'a> {
    nodes: &'a [Node<'a>],
    by_name: HashMap<&'a str, u32>,
    /// A label index for the keys that selectors use. It avoids quadratic work if each node has its own selector.
    by_label: HashMap<&'a str, HashMap<&'a str, Vec<u32>>>,
    selection_ids: HashMap<&'a NodeSelector, u32>,
    pub(super) selections: Vec<Selection>,
}

impl<'a> NodeAccessResolver<'a> {
    pub(super) fn new(nodes: &'a [Node<'a>]) -> Self {
        Self {
            nodes,
            by_name: nodes.iter().map(|(name, _)| *name).zip(0..).collect(),
            by_label: HashMap::new(),
            selection_ids: HashMap::new(),
            selections: Vec::new(),
        }
    }

    /// Resolves the node selection fields of a slice or device.
    pub(super) fn resolve(
        &mut self,
        node_name: &str,
        all_nodes: bool,
        selector: Option<&'a NodeSelector>,
    ) -> NodeAccess {
        if !node_name.is_empty() {
            NodeAccess::Local(self.by_name.get(node_name).copied())
        } else if all_nodes {
            NodeAccess::Everywhere
        } else if let Some(selector) = selector {
            NodeAccess::Selected(self.intern_selection(selector))
        } else {
            NodeAccess::Nowhere
        }
    }

    /// Returns the distinct nodes that any of `accesses` selects, in ascending order.
    pub(super) fn selected_nodes(&self, accesses: &[NodeAccess]) -> Vec<u32> {
        let mut nodes = Vec::new();
        for access in accesses {
            match *access {
                NodeAccess::Local(node) => nodes.extend(node),
                NodeAccess::Selected(index) => nodes.extend(&self.selections[index as usize].nodes),
                NodeAccess::Everywhere => nodes.extend(0..self.nodes.len() as u32),
                NodeAccess::Nowhere => {}
            }
        }

        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Returns the index of a selector's [`Selection`]. Each distinct selector is evaluated once.
    fn intern_selection(&mut self, selector: &'a NodeSelector) -> u32 {
        if let Some(known) = self.selection_ids.get(selector) {
            return *known;
        }

        let mut nodes = Vec::new();
        for term in &selector.node_selector_terms {
            for node in self.candidates(term) {
                if matches_term(term, self.nodes[node as usize]) {
                    nodes.push(node);
                }
            }
        }
        nodes.sort_unstable();
        nodes.dedup();

        let id = self.selections.len() as u32;
        self.selections.push(Selection {
            selector: selector.clone(),
            nodes,
        });
        self.selection_ids.insert(selector, id);
        id
    }

    /// Returns a superset of the nodes that match a term.
    fn candidates(&mut self, term: &'a NodeTerm) -> Vec<u32> {
        let is_in = |expression: &&Expression| expression.operator == "In";
        if let Some(named) = term.match_fields.iter().find(is_in) {
            return named
                .values
                .iter()
                .filter_map(|name| self.by_name.get(&**name).copied())
                .collect();
        }

        let Some(labelled) = term.match_expressions.iter().find(is_in) else {
            return (0..self.nodes.len() as u32).collect();
        };
        let by_value = self
            .by_label
            .entry(&labelled.key)
            .or_insert_with(|| nodes_by_label_value(self.nodes, &labelled.key));
        labelled
            .values
            .iter()
            .filter_map(|value| by_value.get(&**value))
            .flatten()
            .copied()
            .collect()
    }
}

fn nodes_by_label_value<'a>(nodes: &[Node<'a>], key: &str) -> HashMap<&'a str, Vec<u32>> {
    let mut by_value: HashMap<_, Vec<_>> = HashMap::new();
    for ((_, labels), node) in nodes.iter().zip(0..) {
        if let Some(value) = labels.get(key) {
            by_value.entry(value.as_str()).or_default().push(node);
        }
    }
    by_value
}

/// Returns whether a term matches a node. An empty term matches none (`component-helpers/scheduling/corev1/nodeaffinity`).
fn matches_term(term: &NodeTerm, (name, labels): Node<'_>) -> bool {
    if *term == NodeTerm::default() {
        return false;
    }

    let matches_field = |field: &Expression| {
        let value = (field.key == "metadata.name").then_some(name);
        field.matches_node_value(value)
    };
    let matches_label = |label: &Expression| {
        let value = labels.get(&label.key).map(String::as_str);
        label.matches_node_value(value)
    };
    term.match_fields.iter().all(matches_field) && term.match_expressions.iter().all(matches_label)
}
