//! NodePool disruption budgets (Karpenter, `pkg/apis/v1/nodepool.go`, `pkg/controllers/disruption/helpers.go`).

mod cron;
mod limit;
mod windows;

use belay_objects::NodePoolBudget;
use jiff::Timestamp;

use crate::ids::PoolId;
use crate::model::{Cluster, PoolKind};
use windows::{covers, nodes_of};

pub use limit::{Count, Horizon, Limit, counting_pool};
pub use windows::{DEFAULT, next_window_boundary};

/// The disruption reason for consolidation.
pub const UNDERUTILIZED: &str = "Underutilized";

/// The disruption reason for empty nodes, which Karpenter removes independently of any plan.
pub const EMPTY: &str = "Empty";

/// The disruption reason of an upgrade (Karpenter, `pkg/apis/v1/nodepool.go`, `DisruptionReasonDrifted`).
pub const DRIFTED: &str = "Drifted";

/// The disruption budgets of one NodePool.
#[derive(Debug)]
pub struct PoolBudgets<'a> {
    cluster: &'a Cluster,
    pool: PoolId,
    budgets: Vec<&'a NodePoolBudget>,
}

impl<'a> PoolBudgets<'a> {
    /// Returns `None` for a node group, and for a NodePool that is not in the input.
    pub fn new(cluster: &'a Cluster, pool: PoolId) -> Option<Self> {
        static UNSET: [NodePoolBudget; 1] = [NodePoolBudget {
            nodes: None,
            reasons: None,
            schedule: None,
            duration: None,
        }];

        let info = &cluster.pools[pool];
        if info.kind != PoolKind::NodePool {
            return None;
        }
        let disruption = &info.object.as_ref()?.spec.disruption;
        let budgets = disruption.budgets.as_deref().unwrap_or(&UNSET);

        Some(Self {
            cluster,
            pool,
            budgets: budgets.iter().collect(),
        })
    }

    /// Ignores the budgets for which `applies` returns false.
    pub fn retain(&mut self, mut applies: impl FnMut(&NodePoolBudget) -> bool) {
        self.budgets.retain(|budget| applies(budget));
    }

    /// Returns when the next budget starts, if all budgets have a schedule and none is active.
    pub fn next_start(&self) -> Option<Timestamp> {
        windows::next_start(&self.budgets, self.cluster.now)
    }

    /// Returns the strictest limit among the budgets that cover a disruption reason and are active at the `horizon`, or
    /// `None` if there are none. If any budget has an invalid schedule or duration, the limit is 0.
    pub fn limit(&self, reason: &str, horizon: Horizon, count: &Count) -> Option<Limit> {
        let now = self.cluster.now;
        let opens_at = windows::next_open(&self.budgets, reason, now).filter(|time| *time > now);
        let time = match horizon {
            Horizon::Now => now,
            Horizon::Eventually => opens_at.unwrap_or(now),
        };

        let mut strictest: Option<Limit> = None;
        for budget in &self.budgets {
            let Some(is_active) = windows::is_active(budget, time) else {
                return Some(self.invalid_schedule());
            };
            if !is_active || !covers(budget, reason) {
                continue;
            }

            let mut limit = Limit::new(self.pool, &nodes_of(budget), count, "");
            let is_stricter = strictest
                .as_ref()
                .is_none_or(|strictest| limit.allowed < strictest.allowed);
            if is_stricter {
                limit.schedule = budget
                    .schedule
                    .as_ref()
                    .map(|schedule| format!("with the schedule {schedule:?}"));
                if horizon == Horizon::Now {
                    limit.opens_at = opens_at;
                }
                strictest = Some(limit);
            }
        }
        strictest
    }

    /// An invalid budget blocks the whole pool, regardless of the reasons that it lists.
    fn invalid_schedule(&self) -> Limit {
        let mut limit = Limit::new(self.pool, "0", &Count::default(), "");
        limit.explanation = format!(
            "NodePool {} has a disruption budget with an invalid schedule or duration, which blocks all removals",
            self.cluster.pool_name(self.pool)
        );
        limit
    }
}
