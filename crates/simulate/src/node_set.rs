//! Sets of nodes, a bit for each.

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
    pub(crate) fn of(nodes: usize, mut is_in: impl FnMut(usize) -> bool) -> Self {
        let mut set = Self::none(nodes);
        (0..nodes).filter(|&node| is_in(node)).for_each(|node| set.insert(node as u32));
        set
    }

    pub(crate) fn insert(&mut self, node: u32) {
        self.0[node as usize / 64] |= 1 << (node % 64);
    }

    pub(crate) fn remove(&mut self, node: u32) {
        self.0[node as usize / 64] &= !(1 << (node % 64));
    }

    pub(crate) fn clear(&mut self) {
        self.0.fill(0);
    }

    /// Keeps one alone, if it is among them.
    pub(crate) fn keep_only(&mut self, node: u32) {
        let is_in = self.contains(node);
        self.clear();
        self.0[node as usize / 64] = u64::from(is_in) << (node % 64);
    }

    pub(crate) fn contains(&self, node: u32) -> bool {
        self.0[node as usize / 64] & (1 << (node % 64)) != 0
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
    pub(crate) fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        self.0.iter().enumerate().flat_map(|(place, word)| {
            let mut rest = *word;
            std::iter::from_fn(move || {
                let bit = rest.trailing_zeros();
                rest &= rest.wrapping_sub(1);
                (bit < 64).then_some(place as u32 * 64 + bit)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(crate::testing::runner(256))]

        #[test]
        fn a_set_is_what_was_put_into_it(nodes in 1_usize..200, one in btree_set(0_u32..200, 0..50), other in btree_set(0_u32..200, 0..50)) {
            let cut = |set: &std::collections::BTreeSet<u32>| set.iter().copied().filter(|node| (*node as usize) < nodes).collect::<std::collections::BTreeSet<_>>();
            let (one, other) = (cut(&one), cut(&other));
            let set = |of: &std::collections::BTreeSet<u32>| NodeSet::of(nodes, |node| of.contains(&(node as u32)));
            let list = |set: &NodeSet| set.iter().collect::<Vec<_>>();
            let (first, second) = (set(&one), set(&other));
            prop_assert_eq!(list(&first), one.iter().copied().collect::<Vec<_>>());
            let mut both = first.clone();
            both.keep(&second);
            prop_assert_eq!(list(&both), one.intersection(&other).copied().collect::<Vec<_>>());
            let mut all = first.clone();
            all.add(&second);
            prop_assert_eq!(list(&all), one.union(&other).copied().collect::<Vec<_>>());
            all.subtract(&second);
            prop_assert_eq!(list(&all), one.difference(&other).copied().collect::<Vec<_>>());
            prop_assert_eq!(NodeSet::all(nodes).iter().count(), nodes);
        }
    }
}
