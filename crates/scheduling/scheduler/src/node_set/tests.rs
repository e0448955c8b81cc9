use proptest::collection::btree_set;
use proptest::prelude::*;

use super::*;

proptest! {
    #![proptest_config(crate::testing::runner(256))]

    #[test]
    fn operations_match_btree_set(
        nodes in 1_usize..200,
        one in btree_set(0_usize..200, 0..50),
        other in btree_set(0_usize..200, 0..50),
    ) {
        let cut = |set: &std::collections::BTreeSet<usize>| set.iter().copied().filter(|node| *node < nodes).collect::<std::collections::BTreeSet<_>>();
        let (one, other) = (cut(&one), cut(&other));
        let set = |of: &std::collections::BTreeSet<usize>| NodeSet::from_fn(nodes, |node| of.contains(&node.index()));
        let list = |set: &NodeSet| set.iter().map(NodeId::index).collect::<Vec<_>>();
        let (first, second) = (set(&one), set(&other));
        prop_assert_eq!(list(&first), one.iter().copied().collect::<Vec<_>>());
        let mut both = first.clone();
        both.intersect_with(&second);
        prop_assert_eq!(list(&both), one.intersection(&other).copied().collect::<Vec<_>>());
        let mut all = first.clone();
        all.union_with(&second);
        prop_assert_eq!(list(&all), one.union(&other).copied().collect::<Vec<_>>());
        all.subtract(&second);
        prop_assert_eq!(list(&all), one.difference(&other).copied().collect::<Vec<_>>());
        prop_assert_eq!(NodeSet::all(nodes).iter().count(), nodes);
    }
}
