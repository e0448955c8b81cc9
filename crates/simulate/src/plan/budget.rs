//! NodePool disruption budgets (Karpenter, `pkg/apis/v1/nodepool.go`, `pkg/controllers/disruption/helpers.go`).

use std::collections::{BTreeMap, BTreeSet};

use belay_core::duration;
use jiff::SignedDuration;

use super::execute_pools::{has_execute_budget, is_execute_budget};
use super::{Candidate, PlanContext, PlanOptions};
use crate::cluster::{Cluster, Pool, PoolKind};
use crate::ids::PoolId;
use crate::names::Name;
use crate::objects::{Budget, IntOrText};
use crate::schedule::Schedule;

/// Karpenter's default for a NodePool without budgets (`pkg/apis/v1/nodepool.go`).
const DEFAULT: &str = "10%";

/// The disruption reason for consolidation.
pub(super) const UNDERUTILIZED: &str = "Underutilized";

/// The disruption reason for empty nodes, which Karpenter removes independently of any plan.
pub(super) const EMPTY: &str = "Empty";

/// The number of nodes that can still be disrupted in a pool, or in one zone of a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) pool: PoolId,
    /// `None` if the limit applies to the whole pool.
    zone: Option<Name>,
    pub(crate) left: u32,
    pub(crate) because: String,
}

/// The limits of all pools and zones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Budgets(Vec<Limit>);

/// Node counts of a pool, or of one zone of a pool.
#[derive(Clone, Copy, Default)]
struct Count {
    nodes: u32,
    disrupted: u32,
}

impl Budgets {
    /// Computes the limits for this disruption reason.
    pub(crate) fn new(cluster: &Cluster, reason: &str, options: &PlanOptions) -> Self {
        let mut pool_counts: BTreeMap<PoolId, Count> = BTreeMap::new();
        let mut zone_counts: BTreeMap<(PoolId, Name), Count> = BTreeMap::new();
        for node in &cluster.nodes {
            // Uninitialized and terminated nodes do not count toward a percentage.
            let is_group = |pool: &PoolId| cluster.pools[*pool].kind == PoolKind::NodeGroup;
            let is_counted =
                |pool: &PoolId| (node.is_managed || is_group(pool)) && node.is_initialized && !node.is_terminated;
            let Some(pool) = node.pool.filter(is_counted) else {
                continue;
            };
            let counts = [
                Some(pool_counts.entry(pool).or_default()),
                node.zone.map(|zone| zone_counts.entry((pool, zone)).or_default()),
            ];
            for count in counts.into_iter().flatten() {
                count.nodes += 1;
                count.disrupted += u32::from(node.is_deleting || !node.is_ready);
            }
        }
        let mut limits = Vec::new();
        for (pool_id, pool) in cluster.pools.iter_enumerated() {
            let is_listed = options.execute_node_pools.iter().any(|name| name == cluster.text(pool.name));
            let is_execute_mode = reason == UNDERUTILIZED && is_listed && has_execute_budget(pool);
            let count = pool_counts.get(&pool_id).copied().unwrap_or_default();
            limits.extend(node_pool_limit(cluster, reason, pool_id, pool, count, is_execute_mode));
            for budget in options.zone_budgets.iter().filter(|budget| budget.node_pool == cluster.text(pool.name)) {
                let pool_zones = zone_counts.iter().filter(|((pool, _), _)| *pool == pool_id);
                for ((_, zone), count) in pool_zones {
                    let name = cluster.text(*zone);
                    if budget.zone.as_ref().is_none_or(|zone| zone == name) {
                        let (allowed, explanation) = allowed(&budget.nodes, count.nodes, &format!(" in {name}"));
                        limits.push(Limit {
                            zone: Some(*zone),
                            ..remaining_limit(pool_id, allowed, &explanation, *count)
                        });
                    }
                }
            }
        }
        Self(limits)
    }

    /// Returns, for each candidate, the indices of the limits that apply to it.
    pub(crate) fn limit_indices(&self, cluster: &Cluster, candidates: &[Candidate]) -> Vec<Box<[usize]>> {
        let applies = |limit: &Limit, candidate: &Candidate| {
            let zone = cluster.nodes[candidate.node].zone;
            limit.pool == candidate.pool && (limit.zone.is_none() || limit.zone == zone)
        };
        let limits_of = |candidate| self.0.iter().enumerate().filter(move |(_, limit)| applies(limit, candidate));
        candidates.iter().map(|candidate| limits_of(candidate).map(|(index, _)| index).collect()).collect()
    }

    pub(crate) fn limits(&self) -> &[Limit] {
        &self.0
    }

    /// Returns the remaining allowance of each limit.
    pub(crate) fn remaining(&self) -> RemainingBudget {
        RemainingBudget(self.0.iter().map(|limit| limit.left).collect())
    }

    /// Returns the limits that apply to any of these candidates.
    pub(crate) fn limits_for(&self, context: &PlanContext<'_>, candidates: &[usize]) -> Vec<&Limit> {
        let indices: BTreeSet<usize> = candidates.iter().flat_map(|one| context.limits[*one].iter().copied()).collect();
        indices.into_iter().map(|index| &self.0[index]).collect()
    }
}

/// The remaining allowance of each limit while nodes are being chosen.
#[derive(Clone, Debug)]
pub(crate) struct RemainingBudget(Vec<u32>);

impl RemainingBudget {
    /// Returns whether the budgets allow removing this candidate too.
    pub(crate) fn allows(&self, context: &PlanContext<'_>, candidate: usize) -> bool {
        context.limits[candidate].iter().all(|limit| self.0[*limit] > 0)
    }

    /// Charges the candidate to its budgets. Returns false and changes nothing if they do not allow it.
    pub(crate) fn take(&mut self, context: &PlanContext<'_>, candidate: usize) -> bool {
        let is_allowed = self.allows(context, candidate);
        if is_allowed {
            context.limits[candidate].iter().for_each(|limit| self.0[*limit] -= 1);
        }
        is_allowed
    }

    /// Charges all candidates to their budgets. Returns false and changes nothing if they do not allow all of them.
    pub(crate) fn take_all(&mut self, context: &PlanContext<'_>, set: &[usize]) -> bool {
        let mut remaining = self.clone();
        let is_allowed = set.iter().all(|candidate| remaining.take(context, *candidate));
        if is_allowed {
            *self = remaining;
        }
        is_allowed
    }

    /// Selects candidates in order, skipping those that the budgets no longer allow.
    pub(crate) fn select_allowed(
        mut self,
        context: &PlanContext<'_>,
        candidates: impl IntoIterator<Item = usize>,
    ) -> Vec<usize> {
        candidates.into_iter().filter(|candidate| self.take(context, *candidate)).collect()
    }
}

/// Returns the limit set by the strictest active budget of a NodePool, or `None` if no budget is active. A NodePool in
/// Execute mode always has a limit: the budget that disables Karpenter's consolidation is ignored, and `DEFAULT`
/// applies if no other budget is active.
fn node_pool_limit(
    cluster: &Cluster,
    reason: &str,
    pool_id: PoolId,
    pool: &Pool,
    count: Count,
    is_execute_mode: bool,
) -> Option<Limit> {
    let object = pool.object.as_ref().filter(|_| pool.kind == PoolKind::NodePool)?;
    let default = [Budget { nodes: Some(IntOrText::Text(DEFAULT.to_owned())), ..Budget::default() }];
    let budgets = object.spec.disruption.budgets.as_deref().unwrap_or(&default);
    let mut strictest: Option<(u32, String)> = None;
    for budget in budgets.iter().filter(|budget| !(is_execute_mode && is_execute_budget(budget))) {
        let Some(is_active_now) = is_active(cluster, budget) else {
            // An invalid budget blocks the whole pool, regardless of the reasons that it lists.
            let message = format!(
                "NodePool {} has a disruption budget with an invalid schedule or duration, which blocks all removals",
                cluster.text(pool.name)
            );
            return Some(Limit { pool: pool_id, zone: None, left: 0, because: message });
        };
        let covers_reason = budget.reasons.as_ref().is_none_or(|reasons| reasons.iter().any(|one| one == reason));
        if is_active_now && covers_reason {
            let nodes = match &budget.nodes {
                Some(IntOrText::Int(number)) => number.to_string(),
                Some(IntOrText::Text(text)) => text.clone(),
                None => DEFAULT.to_owned(),
            };
            let (allowed, explanation) = allowed(&nodes, count.nodes, "");
            if strictest.as_ref().is_none_or(|(strictest, _)| allowed < *strictest) {
                strictest = Some((allowed, explanation));
            }
        }
    }
    let strictest_or_default = strictest.or_else(|| is_execute_mode.then(|| allowed(DEFAULT, count.nodes, "")));
    strictest_or_default.map(|(allowed, text)| remaining_limit(pool_id, allowed, &text, count))
}

fn remaining_limit(pool: PoolId, allowed: u32, explanation: &str, count: Count) -> Limit {
    let left = allowed.saturating_sub(count.disrupted);
    Limit { pool, zone: None, left, because: format!("{explanation}, {} being removed or NotReady", count.disrupted) }
}

/// Returns whether the budget is active now, or `None` if its schedule or duration is invalid.
fn is_active(cluster: &Cluster, budget: &Budget) -> Option<bool> {
    let (None, None) = (&budget.schedule, &budget.duration) else {
        let schedule = Schedule::parse(budget.schedule.as_deref().unwrap_or_default())?;
        let length = match &budget.duration {
            Some(text) => duration::parse(text)?,
            None => SignedDuration::ZERO,
        };
        return Some(schedule.is_active(length, cluster.now));
    };
    Some(true)
}

/// Resolves a budget's `nodes` to a count and an explanation. A percentage is rounded up. An invalid value allows 0.
fn allowed(nodes: &str, total: u32, zone_suffix: &str) -> (u32, String) {
    let percent = nodes.strip_suffix('%').and_then(|share| share.parse::<u32>().ok());
    match (percent, nodes.parse::<u32>()) {
        (Some(share), _) => {
            let allowed = (u64::from(share) * u64::from(total)).div_ceil(100) as u32;
            (allowed, format!("{allowed} of {total} nodes{zone_suffix} allowed at a time ({nodes})"))
        }
        (None, Ok(allowed)) => (allowed, format!("{allowed} of {total} nodes{zone_suffix} allowed at a time")),
        (None, Err(_)) => (0, format!("no nodes allowed because {nodes:?} is not a number or a percentage")),
    }
}
