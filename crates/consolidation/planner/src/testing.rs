//! Plans the small clusters of `belay_scheduler::testing`.

use belay_plan::{Plan, PlanOptions};
use belay_scheduler::testing::Scene;
use proptest::test_runner::{Config, RngSeed};

/// Returns a proptest configuration with a fixed seed. `PROPTEST_CASES` and `PROPTEST_RNG_SEED` override it.
pub(crate) fn runner(cases: u32) -> Config {
    Config {
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(1),
        ..Config::with_cases(cases)
    }
}

pub(crate) trait PlanScene {
    /// Computes the plan without a time limit.
    fn plan(&self, options: &PlanOptions) -> Plan;
}

impl PlanScene for Scene {
    fn plan(&self, options: &PlanOptions) -> Plan {
        crate::plan(&self.cluster(), options, &mut || true)
    }
}
