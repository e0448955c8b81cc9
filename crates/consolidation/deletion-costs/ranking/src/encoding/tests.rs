use proptest::prelude::*;

use super::*;
use belay_testing::runner;

proptest! {
    #![proptest_config(runner(2000))]

    #[test]
    fn encoding_round_trips_within_bound(
        highest in 1_u32..5000,
        fraction in 0.0..1.0_f64,
        rank in -(RANKS - 1)..=0,
        was_tall: bool,
    ) {
        let encoding = Encoding::select(highest, was_tall);
        let tier = 1 + (f64::from(highest - 1) * fraction) as u32;
        let value = encoding.encode(tier, rank);
        prop_assert!((-MAX_COST_MAGNITUDE..0).contains(&value), "{value}");
        prop_assert_eq!(encoding.tier(value), Some(tier));
        match encoding {
            Encoding::Ranked => prop_assert_eq!(rank_of(value), (rank < 0).then_some(rank)),
            Encoding::Tall => prop_assert_eq!(rank_of(value), None),
        }
        // A higher tier is deleted first regardless of rank. Within a tier, a lower rank is never deleted later.
        prop_assert!(encoding.encode(tier + 1, 0) < value || tier + 1 > highest);
        prop_assert!(encoding.encode(tier, -(RANKS - 1)) <= value);
    }
}

#[test]
fn a_value_without_a_tier_is_a_rank() {
    assert_eq!(rank_of(-17), Some(-17));
    assert_eq!(Encoding::Ranked.tier(-17), None);
    assert_eq!(rank_of(0), None);
}

#[test]
fn arbitrary_values_decode_within_range() {
    for value in [
        i32::MIN,
        -MAX_COST_MAGNITUDE - 1,
        -MAX_COST_MAGNITUDE,
        -TALL,
        -1,
        0,
        1,
        i32::MAX,
    ] {
        for encoding in [Encoding::Ranked, Encoding::Tall] {
            assert!(
                encoding
                    .tier(value)
                    .is_none_or(|tier| tier <= encoding.highest()),
                "{value}"
            );
        }
        assert!(
            rank_of(value).is_none_or(|rank| (1 - RANKS..0).contains(&rank)),
            "{value}"
        );
    }
}

#[test]
fn encoding_selection_has_hysteresis() {
    assert_eq!(Encoding::select(TIERS, false), Encoding::Ranked);
    assert_eq!(Encoding::select(TIERS + 1, false), Encoding::Tall);
    assert_eq!(Encoding::select(TIERS, true), Encoding::Tall);
    assert_eq!(Encoding::select(TIERS / 2, true), Encoding::Ranked);
}
