//! What is counted of plans. Only the leader serves the gauges.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use belay_simulate::plan::{LaneReport, Plan, PoolSummary};
use jiff::Timestamp;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Metrics;

/// Pools that are told apart, in the order in which they are met: more than the largest clusters have at one time.
const POOLS: usize = 100;

/// What the others are called together. No pool can have this name.
const OTHERS: &str = "(others)";

type Amount = Gauge<f64, AtomicU64>;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Unlabelled {}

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

/// What is counted of plans.
#[derive(Debug, Default)]
pub(super) struct Plans {
    made: Counter,
    at: Family<Unlabelled, Amount>,
    took: Family<Unlabelled, Amount>,
    nodes: Family<Obstacle, Gauge>,
    cost: Family<Obstacle, Amount>,
    savings: Family<Pool, Amount>,
    lanes: Family<Search, Gauge>,
    chosen: Family<Pool, Counter>,
    pools: Mutex<BTreeSet<String>>,
}

impl Plans {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let it = Self::default();
        registry.register("plans", "Plans that were made", it.made.clone());
        registry.register("plan_timestamp_seconds", "The moment for which the last plan was made", it.at.clone());
        registry.register("plan_duration_seconds", "How long its search took", it.took.clone());
        registry.register("plan_nodes", "Nodes by pool and by what keeps them", it.nodes.clone());
        registry.register("plan_cost_per_hour", "What these nodes cost, as far as that is known", it.cost.clone());
        registry.register("plan_savings_per_hour", "What the plan's commands save, by pool", it.savings.clone());
        registry.register("plan_lanes", "Lanes by how far they were searched", it.lanes.clone());
        registry.register("plan_pools_chosen", "New winners with nodes of this pool", it.chosen.clone());
        it
    }

    fn label(&self, pool: &str) -> String {
        let mut known = self.pools.lock();
        if known.len() < POOLS {
            known.insert(pool.to_owned());
        }
        known.get(pool).map_or(OTHERS, String::as_str).to_owned()
    }

    fn clear_pools(&self) {
        self.nodes.clear();
        self.cost.clear();
        self.savings.clear();
    }

    fn pools(&self, pools: &BTreeMap<String, PoolSummary>) {
        self.clear_pools();
        for (name, pool) in pools {
            let node_pool = self.label(name);
            for (outcome, tally) in &pool.nodes {
                let labels = Obstacle { node_pool: node_pool.clone(), obstacle: outcome.obstacle() };
                self.nodes.get_or_create(&labels).inc_by(tally.count as i64);
                self.cost.get_or_create(&labels).inc_by(tally.cost_per_hour);
            }
            self.savings.get_or_create(&Pool { node_pool }).inc_by(pool.savings_per_hour);
        }
    }

    fn lanes(&self, lanes: &[LaneReport]) {
        let how_far = |lane: &LaneReport| match (lane.searched_to_end, lane.sets) {
            (true, _) => "Searched",
            (false, 0) => "NotReached",
            (false, _) => "Cut",
        };
        for search in ["Searched", "Cut", "NotReached"] {
            let count = lanes.iter().filter(|lane| how_far(lane) == search).count();
            self.lanes.get_or_create(&Search { search }).set(count as i64);
        }
    }

    /// Serves a series of each.
    #[cfg(any(test, feature = "testing"))]
    pub(super) fn count_everything(&self) {
        let nodes = [(belay_simulate::plan::Outcome::Goes, <_>::default())].into();
        self.pools(&[("general".to_owned(), PoolSummary { nodes, ..PoolSummary::default() })].into());
        self.lanes(&[]);
    }
}

impl Metrics {
    /// A plan was made for this moment, in so long.
    pub fn planned(&self, at: Timestamp, took: Duration) {
        self.plans.made.inc();
        self.plans.at.get_or_create(&Unlabelled {}).set(at.as_millisecond() as f64 / 1000.0);
        self.plans.took.get_or_create(&Unlabelled {}).set(took.as_secs_f64());
    }

    /// This plan stands in the cluster.
    pub fn published(&self, plan: &Plan, pools: &BTreeMap<String, PoolSummary>) {
        self.plans.pools(pools);
        self.plans.lanes(&plan.lanes);
    }

    /// A new winner has nodes of these pools.
    pub fn pools_chosen(&self, pools: &[String]) {
        for pool in pools {
            self.plans.chosen.get_or_create(&Pool { node_pool: self.plans.label(pool) }).inc();
        }
    }

    /// This replica does not lead, so it does not know.
    pub fn no_plan(&self) {
        self.plans.clear_pools();
        self.plans.lanes.clear();
        self.plans.at.clear();
        self.plans.took.clear();
    }
}

#[cfg(test)]
mod tests;
