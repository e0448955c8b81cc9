//! The cases of this run: the same ones each time, unless others are asked for.

use belay_testing::chance::Chance;

/// The numbers of `BELAY_ORACLE_SEED`, or of 1.
pub(crate) fn chance() -> Chance {
    let seed = std::env::var("BELAY_ORACLE_SEED").map_or(1, |seed| seed.parse().expect("the seed is a number"));
    println!("BELAY_ORACLE_SEED={seed}");
    Chance::of_seed(seed)
}
