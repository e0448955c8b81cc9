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
        let mut of_pools: BTreeMap<PoolId, Count> = BTreeMap::new();
        let mut of_zones: BTreeMap<(PoolId, Name), Count> = BTreeMap::new();
        for node in &cluster.nodes {
            // Uninitialized and terminated nodes do not count toward a percentage.
            let is_group = |pool: &PoolId| cluster.pools[*pool].kind == PoolKind::NodeGroup;
            let counts =
                |pool: &PoolId| (node.is_managed || is_group(pool)) && node.is_initialized && !node.is_terminated;
            let Some(pool) = node.pool.filter(counts) else {
                continue;
            };
            let counts = [
                Some(of_pools.entry(pool).or_default()),
                node.zone.map(|zone| of_zones.entry((pool, zone)).or_default()),
            ];
            for count in counts.into_iter().flatten() {
                count.nodes += 1;
                count.disrupted += u32::from(node.is_deleting || !node.is_ready);
            }
        }
        let mut limits = Vec::new();
        for (number, pool) in cluster.pools.iter_enumerated() {
            let is_named = options.execute_node_pools.iter().any(|name| name == cluster.text(pool.name));
            let is_ours = reason == UNDERUTILIZED && is_named && has_execute_budget(pool);
            let count = of_pools.get(&number).copied().unwrap_or_default();
            limits.extend(node_pool_limit(cluster, reason, number, pool, count, is_ours));
            for budget in options.zone_budgets.iter().filter(|budget| budget.node_pool == cluster.text(pool.name)) {
                let its = of_zones.iter().filter(|((pool, _), _)| *pool == number);
                for ((_, zone), count) in its {
                    let name = cluster.text(*zone);
                    if budget.zone.as_ref().is_none_or(|zone| zone == name) {
                        let (allowed, words) = allowed(&budget.nodes, count.nodes, &format!(" in {name}"));
                        limits.push(Limit { zone: Some(*zone), ..remaining_limit(number, allowed, &words, *count) });
                    }
                }
            }
        }
        Self(limits)
    }

    /// Returns, for each candidate, the indices of the limits that apply to it.
    pub(crate) fn limit_indices(&self, cluster: &Cluster, candidates: &[Candidate]) -> Vec<Box<[usize]>> {
        let meets = |limit: &Limit, candidate: &Candidate| {
            let zone = cluster.nodes[candidate.node].zone;
            limit.pool == candidate.pool && (limit.zone.is_none() || limit.zone == zone)
        };
        let its = |candidate| self.0.iter().enumerate().filter(move |(_, limit)| meets(limit, candidate));
        candidates.iter().map(|candidate| its(candidate).map(|(number, _)| number).collect()).collect()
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
        let met: BTreeSet<usize> = candidates.iter().flat_map(|one| context.limits[*one].iter().copied()).collect();
        met.into_iter().map(|number| &self.0[number]).collect()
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
        let mut left = self.clone();
        let is_allowed = set.iter().all(|candidate| left.take(context, *candidate));
        if is_allowed {
            *self = left;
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
    number: PoolId,
    pool: &Pool,
    count: Count,
    is_ours: bool,
) -> Option<Limit> {
    let object = pool.object.as_ref().filter(|_| pool.kind == PoolKind::NodePool)?;
    let default = [Budget { nodes: Some(IntOrText::Text(DEFAULT.to_owned())), ..Budget::default() }];
    let budgets = object.spec.disruption.budgets.as_deref().unwrap_or(&default);
    let mut least: Option<(u32, String)> = None;
    for budget in budgets.iter().filter(|budget| !(is_ours && is_execute_budget(budget))) {
        let Some(is_open) = is_active(cluster, budget) else {
            // An invalid budget blocks the whole pool, regardless of the reasons that it lists.
            let words = format!(
                "NodePool {} has a disruption budget with an invalid schedule or duration, which blocks all removals",
                cluster.text(pool.name)
            );
            return Some(Limit { pool: number, zone: None, left: 0, because: words });
        };
        let is_for = budget.reasons.as_ref().is_none_or(|reasons| reasons.iter().any(|one| one == reason));
        if is_open && is_for {
            let nodes = match &budget.nodes {
                Some(IntOrText::Int(number)) => number.to_string(),
                Some(IntOrText::Text(text)) => text.clone(),
                None => DEFAULT.to_owned(),
            };
            let (allowed, words) = allowed(&nodes, count.nodes, "");
            if least.as_ref().is_none_or(|(least, _)| allowed < *least) {
                least = Some((allowed, words));
            }
        }
    }
    let least = least.or_else(|| is_ours.then(|| allowed(DEFAULT, count.nodes, "")));
    least.map(|(allowed, words)| remaining_limit(number, allowed, &words, count))
}

fn remaining_limit(pool: PoolId, allowed: u32, words: &str, count: Count) -> Limit {
    let left = allowed.saturating_sub(count.disrupted);
    Limit { pool, zone: None, left, because: format!("{words}, {} being removed or NotReady", count.disrupted) }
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
fn allowed(nodes: &str, of: u32, place: &str) -> (u32, String) {
    let share = nodes.strip_suffix('%').and_then(|share| share.parse::<u32>().ok());
    match (share, nodes.parse::<u32>()) {
        (Some(share), _) => {
            let allowed = (u64::from(share) * u64::from(of)).div_ceil(100) as u32;
            (allowed, format!("{allowed} of {of} nodes{place} allowed at a time ({nodes})"))
        }
        (None, Ok(allowed)) => (allowed, format!("{allowed} of {of} nodes{place} allowed at a time")),
        (None, Err(_)) => (0, format!("no nodes allowed because {nodes:?} is not a number or a percentage")),
    }
}
