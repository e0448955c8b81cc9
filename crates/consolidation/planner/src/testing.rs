//! Plans the small clusters of `belay_scheduler::testing`.

use belay_plan::{Plan, PlanOptions};
use belay_scheduler::testing::Scene;
pub(crate) use belay_testing::runner;

pub(crate) trait PlanScene {
    /// Computes the plan without a time limit.
    fn plan(&self, options: &PlanOptions) -> Plan;
}

impl PlanScene for Scene {
    fn plan(&self, options: &PlanOptions) -> Plan {
        crate::plan(&self.cluster(), options, &mut || true)
    }
}
