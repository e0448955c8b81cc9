//! Registers the metrics of all capabilities. Both servers export them, whether a capability is enabled or not.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use belay_cost_controller::metrics::CostMetrics;
use belay_execute_controller::metrics::CommandMetrics;
use belay_metrics::Metrics;
use belay_plan_controller::metrics::PlanMetrics;

pub(crate) struct ServerMetrics {
    /// The registry, with the metrics of evictions.
    pub(crate) registry: Arc<Metrics>,
    pub(super) costs: CostMetrics,
    pub(super) commands: CommandMetrics,
    pub(super) plans: PlanMetrics,
}

impl ServerMetrics {
    pub(crate) fn new() -> Self {
        let registry = Arc::new(Metrics::default());
        Self {
            costs: registry.register(CostMetrics::register),
            commands: registry.register(CommandMetrics::register),
            plans: registry.register(PlanMetrics::register),
            registry,
        }
    }

    /// Records samples for the metrics that are absent until they are used.
    #[cfg(test)]
    pub(crate) fn count_everything(&self) {
        self.registry.count_everything();
        self.costs.count_everything();
        self.commands.command_started("general", false);
        self.plans.count_everything();
    }
}
