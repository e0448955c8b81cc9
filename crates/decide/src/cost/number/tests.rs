use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;
use crate::cost::view::MOST_NODES;
use crate::testing::runner;

fn is_row(ranks: &[i32]) -> bool {
    ranks.windows(2).all(|two| two[0] < two[1]) && ranks.iter().all(|rank| (1 - RANKS..0).contains(rank))
}

proptest! {
    #![proptest_config(runner(500))]

    #[test]
    fn a_row_ascends_within_its_range_and_keeps_what_stands_unless_it_counts_it(
        standing in btree_set(1 - RANKS..0, 0..500),
        new in vec(0..500_usize, 0..500),
    ) {
        let mut row: Vec<Option<i32>> = standing.into_iter().map(Some).collect();
        for at in new {
            row.insert(at.min(row.len()), None);
        }
        let (ranks, anew) = number(&row);
        prop_assert_eq!(ranks.len(), row.len());
        prop_assert!(is_row(&ranks), "{ranks:?}");
        let changed = row.iter().zip(&ranks).filter(|(old, new)| old.is_some_and(|old| old != **new)).count();
        prop_assert!(changed <= anew);
    }
}

#[test]
fn every_number_of_nodes_that_may_be_ranked_fits() {
    for count in [0, 1, 2, 50, MOST_NODES] {
        let (ranks, anew) = number(&vec![None; count]);
        assert!(is_row(&ranks) && ranks.len() == count && anew == 0, "{count}");
    }
    // Worst case: all existing ranks are packed at one end.
    let mut crowded: Vec<_> = (1..MOST_NODES as i32).map(|rank| Some(-rank)).rev().collect();
    crowded.push(None);
    assert!(is_row(&number(&crowded).0));
}

#[test]
fn a_node_that_comes_or_goes_leaves_the_others_alone() {
    let (before, _) = number(&[None; 50]);
    for at in 0..=50 {
        let mut row: Vec<_> = before.iter().copied().map(Some).collect();
        row.insert(at, None);
        let (mut after, anew) = number(&row);
        after.remove(at);
        assert_eq!((after, anew), (before.clone(), 0));
    }
}

#[test]
fn a_gap_that_is_used_up_costs_some_neighbours_only() {
    let (mut ranks, _) = number(&[None; 50]);
    for expected in [0, 0, 0, 0, 8] {
        let mut row: Vec<_> = ranks.into_iter().map(Some).collect();
        row.insert(25, None);
        let (numbered, anew) = number(&row);
        assert_eq!(anew, expected);
        ranks = numbered;
    }
}

/// Simulates node churn, and returns how many nodes are renumbered per 100 added nodes.
fn anew_per_node(count: usize, mut place: impl FnMut(usize, usize) -> usize) -> usize {
    let (mut ranks, _) = number(&vec![None; count]);
    let mut total = 0;
    for round in 0..1000 {
        ranks.remove(round * 7919 % count);
        let mut row: Vec<_> = ranks.into_iter().map(Some).collect();
        row.insert(place(round, count), None);
        let (numbered, anew) = number(&row);
        assert!(is_row(&numbered));
        total += anew;
        ranks = numbered;
    }
    total / 10
}

#[test]
fn nodes_that_come_and_go_for_long_cost_a_few_others() {
    for count in [10, 50, 100] {
        assert!(anew_per_node(count, |_, count| count - 1) <= 200, "at the end");
        assert!(anew_per_node(count, |_, _| 0) <= 200, "at the front");
        assert!(anew_per_node(count, |round, count| round * 104_729 % count) <= 100, "anywhere");
    }
}
