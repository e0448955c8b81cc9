//! The settings of property tests.

use proptest::test_runner::{Config, RngSeed};

/// Returns a proptest configuration with a fixed seed, so that failures are reproducible. To run more and different
/// cases: `PROPTEST_CASES=100000 PROPTEST_RNG_SEED=7 cargo test -p belay-holds`. A history that violates an invariant
/// becomes a named test, so no seed file is kept.
pub fn runner(cases: u32) -> Config {
    Config {
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(1),
        ..Config::with_cases(cases)
    }
}
