use proptest::prelude::*;

use super::*;
use crate::testing::runner;

proptest! {
    #![proptest_config(runner(2000))]

    #[test]
    fn a_value_says_its_tier_and_rank_and_keeps_the_bound(
        highest in 1_u32..5000,
        part in 0.0..1.0_f64,
        rank in -(RANKS - 1)..=0,
        was_tall: bool,
    ) {
        let code = Code::of(highest, was_tall);
        let tier = 1 + (f64::from(highest - 1) * part) as u32;
        let value = code.encode(tier, rank);
        prop_assert!((-BOUND..0).contains(&value), "{value}");
        prop_assert_eq!(code.tier(value), Some(tier));
        match code {
            Code::Ranked => prop_assert_eq!(rank_of(value), (rank < 0).then_some(rank)),
            Code::Tall => prop_assert_eq!(rank_of(value), None),
        }
        // A higher tier is deleted first regardless of rank. Within a tier, a lower rank is never deleted later.
        prop_assert!(code.encode(tier + 1, 0) < value || tier + 1 > highest);
        prop_assert!(code.encode(tier, -(RANKS - 1)) <= value);
    }
}

#[test]
fn a_value_without_a_tier_is_a_rank() {
    assert_eq!(rank_of(-17), Some(-17));
    assert_eq!(Code::Ranked.tier(-17), None);
    assert_eq!(rank_of(0), None);
}

#[test]
fn what_nobody_wrote_is_read_without_harm() {
    for value in [i32::MIN, -BOUND - 1, -BOUND, -TALL, -1, 0, 1, i32::MAX] {
        for code in [Code::Ranked, Code::Tall] {
            assert!(code.tier(value).is_none_or(|tier| tier <= code.highest()), "{value}");
        }
        assert!(rank_of(value).is_none_or(|rank| (1 - RANKS..0).contains(&rank)), "{value}");
    }
}

#[test]
fn a_set_at_the_edge_does_not_go_to_and_fro() {
    assert_eq!(Code::of(TIERS, false), Code::Ranked);
    assert_eq!(Code::of(TIERS + 1, false), Code::Tall);
    assert_eq!(Code::of(TIERS, true), Code::Tall);
    assert_eq!(Code::of(TIERS / 2, true), Code::Ranked);
}
