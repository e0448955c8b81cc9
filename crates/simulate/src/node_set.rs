//! Sets of nodes, a bit for each.

use crate::ids::{Id, NodeId};

/// A set of nodes of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeSet(Vec<u64>);

impl NodeSet {
    /// None of so many nodes.
    pub(crate) fn none(nodes: usize) -> Self {
        Self(vec![0; nodes.div_ceil(64)])
    }

    /// All of so many nodes.
    pub(crate) fn all(nodes: usize) -> Self {
        let mut words = vec![u64::MAX; nodes.div_ceil(64)];
        if let (Some(last), rest @ 1..) = (words.last_mut(), nodes % 64) {
            *last = (1 << rest) - 1;
        }
        Self(words)
    }

    /// Those of so many nodes for which it is so.
    pub(crate) fn of(nodes: usize, mut is_in: impl FnMut(NodeId) -> bool) -> Self {
        let mut set = Self::none(nodes);
        NodeId::all(nodes).filter(|&node| is_in(node)).for_each(|node| set.insert(node));
        set
    }

    pub(crate) fn insert(&mut self, node: NodeId) {
        self.0[node.index() / 64] |= 1 << (node.index() % 64);
    }

    pub(crate) fn remove(&mut self, node: NodeId) {
        self.0[node.index() / 64] &= !(1 << (node.index() % 64));
    }

    pub(crate) fn clear(&mut self) {
        self.0.fill(0);
    }

    /// Keeps one alone, if it is among them.
    pub(crate) fn keep_only(&mut self, node: NodeId) {
        let is_in = self.contains(node);
        self.clear();
        self.0[node.index() / 64] = u64::from(is_in) << (node.index() % 64);
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.0[node.index() / 64] & (1 << (node.index() % 64)) != 0
    }

    /// Keeps those that are in the other too.
    pub(crate) fn keep(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(one, other)| *one &= other);
    }

    /// Adds those of the other.
    pub(crate) fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(one, other)| *one |= other);
    }

    /// Takes out those of the other.
    pub(crate) fn subtract(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(one, other)| *one &= !other);
    }

    /// Becomes the other, without a new allocation.
    pub(crate) fn copy_from(&mut self, other: &Self) {
        self.0.clear();
        self.0.extend_from_slice(&other.0);
    }

    /// A bit for each node, the first one lowest.
    pub(crate) fn words(&self) -> &[u64] {
        &self.0
    }

    /// In ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.0.iter().enumerate().flat_map(|(place, word)| {
            let mut rest = *word;
            std::iter::from_fn(move || {
                let bit = rest.trailing_zeros();
                rest &= rest.wrapping_sub(1);
                (bit < 64).then_some(NodeId::from_index(place * 64 + bit as usize))
            })
        })
    }
}

#[cfg(test)]
mod tests;
