//! Tests of validating, keeping, fitting and renumbering tiers.

use super::*;

fn member(domain: &'static str, place: NodePosition, tier: Option<u32>) -> Member<'static> {
    Member {
        domains: vec![Some(domain)],
        position: place,
        tie_breaker: place.rank(),
        young: false,
        tier,
        last: false,
    }
}

fn young(member: Member<'static>) -> Member<'static> {
    Member {
        young: true,
        ..member
    }
}

fn tiers_of(members: &[Member<'_>]) -> Vec<u32> {
    tiers(members, &[1], 100).into_iter().flatten().collect()
}

use NodePosition::{Ranked, Unranked};

#[test]
fn later_pod_shares_tier_if_no_other_pod_moves() {
    let members = [
        member("a", Ranked(-9), Some(1)),
        member("b", Ranked(-8), Some(1)),
        member("a", Ranked(-3), None),
    ];
    assert_eq!(tiers_of(&members), [1, 1, 1]);
    let [one, other, added] = members;
    assert_eq!(
        tiers_of(&[one, other, young(added)]),
        [1, 1, 1],
        "a new pod that fits should not take the top tier"
    );
}

#[test]
fn unfitting_pod_raises_others_or_takes_top_tier_if_new() {
    let members = [
        member("a", Ranked(-8), Some(1)),
        member("b", Ranked(-9), Some(1)),
        member("a", Ranked(-3), None),
    ];
    assert_eq!(tiers_of(&members), [2, 1, 1]);
    let [one, other, added] = members;
    assert_eq!(tiers_of(&[one, other, young(added)]), [1, 1, 2]);
}

#[test]
fn unranked_nodes_are_interchangeable() {
    assert_eq!(
        tiers_of(&[member("a", Unranked, Some(1)), member("a", Unranked, None)]),
        [1, 2]
    );
    // The first pod's node just lost its rank, or the last pod's node just gained one. The other tiers are kept.
    let (a, b) = (
        |place, tier| member("a", place, Some(tier)),
        |tier| member("b", Unranked, Some(tier)),
    );
    assert_eq!(
        tiers_of(&[
            a(Unranked, 3),
            a(Unranked, 2),
            a(Unranked, 1),
            b(3),
            b(2),
            b(1)
        ]),
        [3, 2, 1, 3, 2, 1]
    );
    assert_eq!(
        tiers_of(&[
            a(Unranked, 3),
            a(Unranked, 2),
            a(Ranked(-9), 1),
            b(3),
            b(2),
            b(1)
        ]),
        [1, 2, 3, 3, 2, 1]
    );
}

#[test]
fn misordered_pods_swap_tiers_if_they_cannot_fit() {
    // No tier between the first and second pod stays balanced with the other domain.
    let members = [
        member("a", Ranked(-9), Some(2)),
        member("a", Ranked(-8), Some(3)),
        member("a", Unranked, Some(1)),
        member("b", Ranked(-20), Some(3)),
        member("b", Ranked(-10), Some(2)),
        member("b", Unranked, Some(1)),
    ];
    assert_eq!(tiers_of(&members), [3, 2, 1, 3, 2, 1]);
}

#[test]
fn new_pod_on_top_does_not_constrain_others() {
    let members = [
        young(member("a", Ranked(-3), Some(5))),
        member("a", Ranked(-2), Some(1)),
        member("a", Ranked(-9), None),
    ];
    assert_eq!(tiers_of(&members), [5, 1, 3]);
}

#[test]
fn fewest_misordered_pods_are_moved() {
    let members = [
        member("a", Ranked(-9), Some(4)),
        member("a", Ranked(-2), Some(3)),
        member("a", Ranked(-8), Some(2)),
        member("a", Ranked(-7), Some(1)),
    ];
    assert_eq!(tiers_of(&members), [4, 1, 2, 1]);
}

#[test]
fn invalid_tiers_are_renumbered() {
    let members = [
        member("a", Ranked(-9), Some(9)),
        member("a", Ranked(-9), Some(8)),
        member("b", Unranked, Some(7)),
    ];
    assert_eq!(tiers_of(&members), [9, 8, 7]);
    let members = [
        member("a", Ranked(-9), Some(7)),
        member("a", Ranked(-9), Some(8)),
        member("b", Unranked, Some(9)),
    ];
    assert_eq!(tiers_of(&members), [2, 1, 1]);
}

#[test]
fn deletion_order_is_used_if_heights_violate_constraints() {
    // By height, a2 would be deleted before b1, leaving two pods on b1 and none on a2.
    let member_on = |node: &'static str, rank| Member {
        domains: vec![Some(&node[..1]), Some(node)],
        ..member("", Ranked(rank), None)
    };
    let members = [
        member_on("a1", -3),
        member_on("a2", -4),
        member_on("b1", -1),
        member_on("b1", -1),
    ];
    let tiers: Vec<_> = tiers(&members, &[1, 1], 100)
        .into_iter()
        .flatten()
        .collect();
    assert_eq!(tiers, [2, 3, 4, 1]);
}

#[test]
fn nearest_tiers_are_tried_for_any_height() {
    assert_eq!(fit::nearest(3..=5, 4), [4, 3, 5]);
    assert_eq!(fit::nearest(3..=5, 90), [5, 4, 3]);
    assert_eq!(fit::nearest(40..=90, 1)[..2], [40, 41]);
    let (low, high) = (5, 3);
    assert_eq!(fit::nearest(low..=high, 4), [0; 0]);
}

/// Each row has two domains by height, starting with the pod deleted last. A turn is a tier and an encoded rank.
#[test]
fn domains_are_balanced_if_higher_pods_are_deleted_first() {
    let tier = |tier, low| Turn::Tier(Reverse(tier), low);
    let table = [
        (
            "the domains alternate",
            vec![tier(1, 0), tier(2, 0)],
            vec![tier(1, -9), tier(2, -9)],
            true,
        ),
        (
            "the fuller domain shrinks first",
            vec![tier(1, 0), tier(2, 0), tier(3, 0)],
            vec![tier(1, 0)],
            true,
        ),
        (
            "the emptier domain shrinks first",
            vec![tier(1, 0), tier(2, 0), tier(3, 0)],
            vec![tier(4, 0)],
            false,
        ),
        (
            "all pods have the same turn",
            vec![tier(1, 0), tier(1, 0)],
            vec![tier(1, 0)],
            false,
        ),
        (
            "one tier, ranks favor the fuller domain",
            vec![tier(1, -1), tier(1, -2)],
            vec![tier(1, -1)],
            true,
        ),
        (
            "one tier, ranks favor the emptier domain",
            vec![tier(1, -1), tier(1, -2)],
            vec![tier(1, -3)],
            false,
        ),
        (
            "one pod per domain has no tier",
            vec![Turn::Last, tier(2, 0)],
            vec![Turn::Last, tier(2, 0)],
            true,
        ),
        (
            "both pods of the fuller domain have no tier",
            vec![Turn::Last, Turn::Last],
            vec![tier(1, 0)],
            false,
        ),
    ];
    for (name, one, other, expected) in table {
        let mut columns = [one, other];
        columns.sort_by_key(|column| Reverse(column.len()));
        assert_eq!(is_balanced(&columns, 1), expected, "{name}");
        columns.swap(0, 1);
        if columns[0].len() == columns[1].len() {
            assert_eq!(is_balanced(&columns, 1), expected, "{name}");
        }
    }
}

#[test]
fn larger_max_skew_allows_more_orders() {
    let tier = |tier| Turn::Tier(Reverse(tier), 0);
    let columns = [vec![tier(1), tier(2), tier(3)], vec![tier(5)]];
    assert_eq!(
        [1, 2, 3].map(|max_skew| is_balanced(&columns, max_skew)),
        [false, false, true]
    );
}
