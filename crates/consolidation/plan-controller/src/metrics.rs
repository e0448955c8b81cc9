//! Consolidation plan metrics. Only the leader reports the gauges.
//!
//! A lane is a set of nodes that the planner searches separately. A command is a set of nodes to remove plus at most
//! one replacement node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use belay_plan::{LaneReport, Plan, PoolSummary, Target};
use jiff::Timestamp;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use belay_metrics::{Unlabelled, register};

/// Maximum number of distinct `node_pool` values, assigned in order of first use. This is more than the largest
/// clusters have at one time.
const MAX_POOLS: usize = 100;

/// The label value for all further pools. It is not a valid pool name.
const OTHERS: &str = "(others)";

type Amount = Gauge<f64, AtomicU64>;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Pool {
    node_pool: String,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Obstacle {
    node_pool: String,
    obstacle: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Search {
    search: &'static str,
}

/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct PlanMetrics {
    computed: Counter,
    timestamp: Family<Unlabelled, Amount>,
    duration: Family<Unlabelled, Amount>,
    nodes: Family<Obstacle, Gauge>,
    cost: Family<Obstacle, Amount>,
    savings: Family<Pool, Amount>,
    target_savings: Family<Unlabelled, Amount>,
    lanes: Family<Search, Gauge>,
    chosen: Family<Pool, Counter>,
    /// The pools that have their own label value.
    pools: Arc<Mutex<BTreeSet<String>>>,
}

impl PlanMetrics {
    pub fn register(registry: &mut Registry) -> Self {
        Self {
            computed: register(
                registry,
                "plans",
                "Number of consolidation plans computed, including plans that are identical to the previous one",
            ),
            timestamp: register(
                registry,
                "plan_timestamp_seconds",
                "Unix time for which the most recent consolidation plan was computed. Reported by the leader",
            ),
            duration: register(
                registry,
                "plan_duration_seconds",
                "Time taken by the search for the most recent consolidation plan. Reported by the leader",
            ),
            nodes: register(
                registry,
                "plan_nodes",
                "Number of nodes in the current consolidation plan, by pool and by the obstacle to their removal: \
                 None (the node can be removed), NoBudget, a reason from the plan, or Other (the node receives moved \
                 pods, or the search found no reason). Pools after the first 100 are reported as (others). Reported \
                 by the leader",
            ),
            cost: register(
                registry,
                "plan_cost_per_hour",
                "Hourly cost of the nodes in the current consolidation plan, by pool and obstacle as in \
                 belay_plan_nodes. Excludes nodes whose price is unknown. Reported by the leader",
            ),
            savings: register(
                registry,
                "plan_savings_per_hour",
                "Hourly savings if all commands in the current consolidation plan were executed, by pool. The savings \
                 of a command that spans pools are split by node price. Reported by the leader",
            ),
            target_savings: register(
                registry,
                "plan_target_savings_per_hour",
                "Hourly savings if all steps of the current consolidation plan's target were executed, as \
                 `belay plan` reports them. Reported by the leader",
            ),
            lanes: register(
                registry,
                "plan_lanes",
                "Number of lanes (groups of nodes that are searched separately) in the current consolidation plan, by \
                 search progress: Searched (completed), Cut (stopped at the deadline) or NotReached (not started \
                 before the deadline). Reported by the leader",
            ),
            chosen: register(
                registry,
                "plan_pools_chosen",
                "Number of times the consolidation plan's best command changed to one that removes nodes from this \
                 pool",
            ),
            pools: Arc::default(),
        }
    }

    /// Returns the `node_pool` label of a pool, within the limit of [`MAX_POOLS`].
    fn label(&self, pool: &str) -> String {
        let mut known = self.pools.lock();
        if known.len() < MAX_POOLS {
            known.insert(pool.to_owned());
        }
        known.get(pool).map_or(OTHERS, String::as_str).to_owned()
    }

    fn clear_pools(&self) {
        self.nodes.clear();
        self.cost.clear();
        self.savings.clear();
    }

    fn set_pools(&self, pools: &BTreeMap<String, PoolSummary>) {
        self.clear_pools();

        for (name, pool) in pools {
            let node_pool = self.label(name);
            for (outcome, tally) in &pool.nodes {
                let labels = Obstacle {
                    node_pool: node_pool.clone(),
                    obstacle: outcome.obstacle(),
                };
                self.nodes.get_or_create(&labels).inc_by(tally.count as i64);
                self.cost.get_or_create(&labels).inc_by(tally.cost_per_hour);
            }
            self.savings
                .get_or_create(&Pool { node_pool })
                .inc_by(pool.savings_per_hour);
        }
    }

    fn set_lanes(&self, lanes: &[LaneReport]) {
        for search in ["Searched", "Cut", "NotReached"] {
            let count = lanes
                .iter()
                .filter(|lane| search_progress(lane) == search)
                .count();
            self.lanes
                .get_or_create(&Search { search })
                .set(count as i64);
        }
    }

    /// Records samples for the metrics that are absent until they are used.
    pub fn count_everything(&self) {
        self.planned(Timestamp::UNIX_EPOCH, Duration::ZERO);
        self.pools_chosen(&["general".to_owned()]);
        let summary = PoolSummary {
            nodes: [(belay_plan::NodeOutcome::Removed, <_>::default())].into(),
            ..PoolSummary::default()
        };
        self.set_pools(&BTreeMap::from([("general".to_owned(), summary)]));
        self.set_lanes(&[]);
        self.target_savings.get_or_create(&Unlabelled {}).set(0.0);
    }
}

/// Returns the `search` label of a lane.
fn search_progress(lane: &LaneReport) -> &'static str {
    match (lane.searched_to_end, lane.sets) {
        (true, _) => "Searched",
        (false, 0) => "NotReached",
        (false, _) => "Cut",
    }
}

impl PlanMetrics {
    /// Records that a plan was computed: the time that it is for, and how long the search took.
    pub fn planned(&self, planned_for: Timestamp, elapsed: Duration) {
        self.computed.inc();
        self.timestamp
            .get_or_create(&Unlabelled {})
            .set(planned_for.as_millisecond() as f64 / 1000.0);
        self.duration
            .get_or_create(&Unlabelled {})
            .set(elapsed.as_secs_f64());
    }

    /// Sets the gauges from the published plan.
    pub fn published(&self, plan: &Plan, target: &Target, pools: &BTreeMap<String, PoolSummary>) {
        self.target_savings
            .get_or_create(&Unlabelled {})
            .set(target.savings_per_hour().as_f64());
        self.set_pools(pools);
        self.set_lanes(&plan.lanes);
    }

    /// Counts a new best command that removes nodes from these pools.
    pub fn pools_chosen(&self, pools: &[String]) {
        for pool in pools {
            let node_pool = self.label(pool);
            self.chosen.get_or_create(&Pool { node_pool }).inc();
        }
    }

    /// Clears the gauges that only the leader reports.
    pub fn clear_plan(&self) {
        self.clear_pools();
        self.target_savings.clear();
        self.lanes.clear();
        self.timestamp.clear();
        self.duration.clear();
    }
}

#[cfg(test)]
mod tests;
