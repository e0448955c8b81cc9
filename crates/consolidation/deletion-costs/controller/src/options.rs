//! Converts the `deletionCost` section of the configuration to the options of the ranking.

#[cfg(test)]
mod tests;

use belay_config::DeletionCost;
use belay_cost_ranking::Options;
use belay_cost_ranking::cluster::Cluster;

/// Returns the options that the section specifies.
pub fn ranking_options(config: &DeletionCost) -> Options {
    let pools = config
        .node_pools
        .iter()
        .map(|name| name.as_str().into())
        .collect();
    Options {
        max_nodes: config.max_nodes,
        pools: (!config.node_pools.is_empty()).then_some(pools),
        span_zones: config.spread_zones,
        settle: config.settle(),
    }
}

/// Returns an empty cluster that is ranked as the section specifies.
pub fn empty_cluster(config: &DeletionCost) -> Cluster {
    Cluster::new(ranking_options(config), config.initial_pause())
}
