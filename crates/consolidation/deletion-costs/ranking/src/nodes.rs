//! A cluster's nodes, with constant-time lookup and iteration in name order.
//!
//! Computing a value looks up the node of every pod in the ReplicaSet. With 5,000 nodes whose names differ only in the
//! middle, a tree alone would need about a dozen string comparisons per lookup.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use slab::Slab;

use super::view::NodeFacts;

/// A map keyed by node name. Tenants cannot choose node names, so a fast fixed hash is safe. It is cheap enough for
/// the CPU to overlap the memory loads of several lookups.
pub(super) type ByNode<V> = HashMap<Arc<str>, V, foldhash::fast::FixedState>;

/// All nodes, by name.
#[derive(Clone, Default)]
pub struct Nodes {
    all: Slab<NodeFacts>,
    by_name: ByNode<usize>,
    sorted: BTreeMap<Arc<str>, usize>,
}

impl Nodes {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn get(&self, name: &str) -> Option<&NodeFacts> {
        let id = *self.by_name.get(name)?;
        self.all.get(id)
    }

    pub fn get_mut(&mut self, name: &str) -> Option<&mut NodeFacts> {
        let id = *self.by_name.get(name)?;
        self.all.get_mut(id)
    }

    /// Returns the stored name, so that callers can share its allocation.
    pub fn name(&self, name: &str) -> Option<&Arc<str>> {
        self.by_name.get_key_value(name).map(|(name, _)| name)
    }

    /// Inserts or updates a node, and returns its previous state.
    pub fn insert(&mut self, name: Arc<str>, facts: NodeFacts) -> Option<NodeFacts> {
        if let Some(stored) = self.get_mut(&name) {
            return Some(std::mem::replace(stored, facts));
        }

        let id = self.all.insert(facts);
        self.by_name.insert(Arc::clone(&name), id);
        self.sorted.insert(name, id);
        None
    }

    pub fn remove(&mut self, name: &str) -> Option<NodeFacts> {
        let id = self.by_name.remove(name)?;
        self.sorted.remove(name);
        self.all.try_remove(id)
    }

    /// Iterates over the nodes in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &NodeFacts)> {
        self.sorted
            .iter()
            .filter_map(|(name, id)| Some((name, self.all.get(*id)?)))
    }

    /// Iterates over the node names in ascending order.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &Arc<str>> {
        self.sorted.keys()
    }

    /// Iterates mutably over the nodes in arbitrary order.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut NodeFacts> {
        self.all.iter_mut().map(|(_, facts)| facts)
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

impl FromIterator<(Arc<str>, NodeFacts)> for Nodes {
    fn from_iter<I: IntoIterator<Item = (Arc<str>, NodeFacts)>>(all: I) -> Self {
        let mut nodes = Self::new();
        for (name, facts) in all {
            nodes.insert(name, facts);
        }
        nodes
    }
}

impl PartialEq for Nodes {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests;
