//! Remembers how long each pool has waited for its nodes, and how many of its pods were evicted for savings that did
//! not last. A new leader starts with empty state.
//!
//! Savings did not last if the pool's number of pods then changes by more than 10%, its cost rises, or a command causes
//! an unplanned node or is withdrawn during its evictions.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use super::{Execution, Step};

/// How long a pool waits for `consolidateAfter` to end on more of its nodes. In a busy pool, some node always waits.
const MAX_WAIT: SignedDuration = SignedDuration::from_secs(90);

/// How long an eviction counts as recent.
const RECENT: SignedDuration = SignedDuration::from_mins(30);

/// The load has changed if the number of pods differs by more than one in this many.
const ONE_IN: usize = 10;

/// What a pool's next load is compared with.
#[derive(Clone, Copy, Debug)]
struct Load {
    /// The number of pods at the last change, so that a slow drift is also noticed.
    pods: usize,
    cost_per_hour: f64,
    changed_at: Timestamp,
}

/// The pods that a finished command moved in one pool.
#[derive(Clone, Debug)]
struct PoolEvictions {
    pool: String,
    pods: usize,
    finished_at: Timestamp,
}

impl PoolEvictions {
    fn are_recent(&self, now: Timestamp) -> bool {
        now.duration_since(self.finished_at) < RECENT
    }
}

/// The waits and recent evictions of all pools.
#[derive(Clone, Debug, Default)]
pub struct Pacing {
    settling_since: BTreeMap<String, Timestamp>,
    evictions: Vec<PoolEvictions>,
    loads: BTreeMap<String, Load>,
}

impl Pacing {
    /// Records the pools in which many nodes are about to become candidates.
    pub fn record_settling(&mut self, pools: &[String], now: Timestamp) {
        self.settling_since.retain(|pool, _| pools.contains(pool));
        for pool in pools {
            self.settling_since.entry(pool.clone()).or_insert(now);
        }
    }

    /// Records the size of a pool in which no command is running. A higher cost also counts as a change of
    /// the load, because pods can come and go while their number remains the same.
    pub fn record_load(&mut self, pool: &str, pods: usize, cost_per_hour: f64, now: Timestamp) {
        let current = Load {
            pods,
            cost_per_hour,
            changed_at: now,
        };
        let load = self.loads.entry(pool.to_owned()).or_insert(current);

        let have_pods_changed = pods.abs_diff(load.pods) * ONE_IN > load.pods;
        let has_cost_risen = cost_per_hour > load.cost_per_hour + 1e-6;
        if have_pods_changed || has_cost_risen {
            *load = current;
        } else {
            load.cost_per_hour = cost_per_hour;
        }
    }

    /// Returns whether a settling pool must be searched without waiting any longer.
    pub fn has_waited_enough(&self, pool: &str, now: Timestamp) -> bool {
        self.settling_since
            .get(pool)
            .is_some_and(|since| now.duration_since(*since) >= MAX_WAIT)
    }

    /// Returns whether any pool is waiting.
    pub fn is_waiting(&self, now: Timestamp) -> bool {
        self.settling_since
            .keys()
            .any(|pool| !self.has_waited_enough(pool, now))
    }

    /// Records a completed or withdrawn command. If its evictions had started, its planned moves are counted as
    /// evictions, split evenly among its pools.
    pub fn record_finished(
        &mut self,
        execution: &Execution,
        has_unplanned_nodes: bool,
        now: Timestamp,
    ) {
        self.evictions.retain(|evictions| evictions.are_recent(now));
        self.settling_since
            .retain(|pool, _| !execution.node_pools.contains(pool));

        let has_evicted = execution.step == Step::Deleting || execution.evicting_since.is_some();
        if !has_evicted {
            return;
        }

        let share = execution.moves.len() / execution.node_pools.len().max(1);
        for pool in &execution.node_pools {
            self.evictions.push(PoolEvictions {
                pool: pool.clone(),
                pods: share,
                finished_at: now,
            });
        }

        // The command may have saved nothing. Forget the load, so that `recent_evictions` counts the pools' evictions.
        if has_unplanned_nodes || execution.withdrawal.is_some() {
            self.loads
                .retain(|pool, _| !execution.node_pools.contains(pool));
        }
    }

    /// Returns the number of pods that were evicted recently and before the last change of the load, by pool. Under a
    /// steady load, a pool can therefore take all the steps that a small budget requires.
    pub fn recent_evictions(&self, now: Timestamp) -> BTreeMap<String, usize> {
        let mut totals = BTreeMap::new();
        for evictions in &self.evictions {
            let load = self.loads.get(&evictions.pool);
            let has_load_changed = load.is_none_or(|load| evictions.finished_at <= load.changed_at);
            if evictions.are_recent(now) && has_load_changed {
                *totals.entry(evictions.pool.clone()).or_default() += evictions.pods;
            }
        }
        totals
    }
}
