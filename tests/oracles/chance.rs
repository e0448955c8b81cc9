//! The random source for generated cases. It is deterministic, and `BELAY_ORACLE_SEED` selects other cases.

use belay_testing::chance::SeededRng;

/// Returns a generator seeded with `BELAY_ORACLE_SEED`, or with 1 by default.
pub(crate) fn chance() -> SeededRng {
    let seed = std::env::var("BELAY_ORACLE_SEED")
        .map_or(1, |seed| seed.parse().expect("the seed is a number"));
    println!("BELAY_ORACLE_SEED={seed}");
    SeededRng::from_seed(seed)
}
