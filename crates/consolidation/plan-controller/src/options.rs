//! Converts the `consolidation` section of the configuration to the planner's options.

#[cfg(test)]
mod tests;

use belay_config::{
    Consolidation, ConsolidationMode, CoverageConfig, DestinationsConfig, IsolationConfig,
    MinSavingsConfig, SearchConfig, ZoneBudgetConfig,
};
use belay_plan::{Coverage, MinSavings, PlanOptions, ZoneBudget};
use belay_scheduler::scheduler::{Destinations, Isolation, Search};

/// Returns the options that the section specifies.
pub fn plan_options(config: &Consolidation) -> PlanOptions {
    PlanOptions {
        coverage: match config.coverage {
            CoverageConfig::Cluster => Coverage::Cluster,
            CoverageConfig::NodePool => Coverage::NodePool,
            CoverageConfig::NodePoolAz => Coverage::NodePoolAz,
            CoverageConfig::Hybrid => Coverage::Hybrid,
        },
        isolation: match config.isolation {
            IsolationConfig::None => Isolation::None,
            IsolationConfig::NodePoolStrict => Isolation::NodePoolStrict,
            IsolationConfig::NodePoolAzStrict => Isolation::NodePoolAzStrict,
        },
        destinations: match config.destinations {
            DestinationsConfig::Cluster => Destinations::Cluster,
            DestinationsConfig::NodePool => Destinations::NodePool,
        },
        search: match config.search {
            SearchConfig::Full => Search::Full,
            SearchConfig::Prefixes => Search::Prefixes,
        },
        min_savings: match config.min_savings {
            MinSavingsConfig::PerHour(amount) => MinSavings::PerHour(amount),
            MinSavingsConfig::Percent(percent) => MinSavings::Percent(percent),
        },
        zone_budgets: config.zone_budgets.iter().map(zone_budget).collect(),
        execute_node_pools: match config.mode {
            ConsolidationMode::Execute => config.execute_node_pools.clone(),
            ConsolidationMode::Off | ConsolidationMode::Advise => Vec::new(),
        },
        ..PlanOptions::default()
    }
}

fn zone_budget(config: &ZoneBudgetConfig) -> ZoneBudget {
    ZoneBudget {
        node_pool: config.node_pool.clone(),
        zone: config.zone.clone(),
        nodes: config.nodes.clone(),
    }
}
