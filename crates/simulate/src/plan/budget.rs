//! How many nodes may go at once (Karpenter, `pkg/apis/v1/nodepool.go`, `pkg/controllers/disruption/helpers.go`).

use std::collections::{BTreeMap, BTreeSet};

use belay_core::duration;
use jiff::SignedDuration;

use super::handed_over::{hands_over, is_handed_over};
use super::{Candidate, PlanContext, PlanOptions};
use crate::cluster::{Cluster, Pool, PoolKind};
use crate::ids::PoolId;
use crate::names::Name;
use crate::objects::{Budget, IntOrText};
use crate::schedule::Schedule;

/// Karpenter's own where a NodePool has none (`pkg/apis/v1/nodepool.go`).
const DEFAULT: &str = "10%";

/// For this reason nodes are consolidated.
pub(super) const UNDERUTILIZED: &str = "Underutilized";

/// For this reason Karpenter removes nodes without a plan.
pub(super) const EMPTY: &str = "Empty";

/// One limit: so many nodes of a pool, or of a zone of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) pool: PoolId,
    /// Absent for all zones.
    zone: Option<Name>,
    pub(crate) left: u32,
    pub(crate) because: String,
}

/// All limits.
#[derive(Clone, Debug, Default)]
pub(crate) struct Budgets(Vec<Limit>);

/// The nodes of a pool, or of a zone of it.
#[derive(Clone, Copy, Default)]
struct Count {
    nodes: u32,
    disrupted: u32,
}

impl Budgets {
    /// Those for disruptions of this reason.
    pub(crate) fn new(cluster: &Cluster, reason: &str, options: &PlanOptions) -> Self {
        let mut of_pools: BTreeMap<PoolId, Count> = BTreeMap::new();
        let mut of_zones: BTreeMap<(PoolId, Name), Count> = BTreeMap::new();
        for node in &cluster.nodes {
            // Who is not there yet, or is gone but for its object, does not make a share larger.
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
            let is_ours = reason == UNDERUTILIZED && is_named && is_handed_over(pool);
            let count = of_pools.get(&number).copied().unwrap_or_default();
            limits.extend(limit(cluster, reason, number, pool, count, is_ours));
            for budget in options.zone_budgets.iter().filter(|budget| budget.node_pool == cluster.text(pool.name)) {
                let its = of_zones.iter().filter(|((pool, _), _)| *pool == number);
                for ((_, zone), count) in its {
                    let name = cluster.text(*zone);
                    if budget.zone.as_ref().is_none_or(|zone| zone == name) {
                        let (allowed, words) = allowed(&budget.nodes, count.nodes, &format!(" in {name}"));
                        limits.push(Limit { zone: Some(*zone), ..left(number, allowed, &words, *count) });
                    }
                }
            }
        }
        Self(limits)
    }

    /// For each candidate the numbers of the limits that it meets.
    pub(crate) fn met_by(&self, cluster: &Cluster, candidates: &[Candidate]) -> Vec<Box<[usize]>> {
        let meets = |limit: &Limit, candidate: &Candidate| {
            let zone = cluster.nodes[candidate.node].zone;
            limit.pool == candidate.pool && (limit.zone.is_none() || limit.zone == zone)
        };
        let its = |candidate| self.0.iter().enumerate().filter(move |(_, limit)| meets(limit, candidate));
        candidates.iter().map(|candidate| its(candidate).map(|(number, _)| number).collect()).collect()
    }

    /// By their numbers.
    pub(crate) fn limits(&self) -> &[Limit] {
        &self.0
    }

    /// What is left of each limit.
    pub(crate) fn left(&self) -> Left {
        Left(self.0.iter().map(|limit| limit.left).collect())
    }

    /// The limits that any of these meets.
    pub(crate) fn of(&self, context: &PlanContext<'_>, candidates: &[usize]) -> Vec<&Limit> {
        let met: BTreeSet<usize> = candidates.iter().flat_map(|one| context.limits[*one].iter().copied()).collect();
        met.into_iter().map(|number| &self.0[number]).collect()
    }
}

/// What is left of each limit while nodes are chosen.
#[derive(Clone, Debug)]
pub(crate) struct Left(Vec<u32>);

impl Left {
    /// One more may go.
    pub(crate) fn allows(&self, context: &PlanContext<'_>, candidate: usize) -> bool {
        context.limits[candidate].iter().all(|limit| self.0[*limit] > 0)
    }

    /// One more goes, if it may.
    pub(crate) fn take(&mut self, context: &PlanContext<'_>, candidate: usize) -> bool {
        let is_allowed = self.allows(context, candidate);
        if is_allowed {
            context.limits[candidate].iter().for_each(|limit| self.0[*limit] -= 1);
        }
        is_allowed
    }

    /// All of these go, if they may.
    pub(crate) fn take_all(&mut self, context: &PlanContext<'_>, set: &[usize]) -> bool {
        let mut left = self.clone();
        let is_allowed = set.iter().all(|candidate| left.take(context, *candidate));
        if is_allowed {
            *self = left;
        }
        is_allowed
    }

    /// The first of these that may go together, in their order.
    pub(crate) fn first_of(
        mut self,
        context: &PlanContext<'_>,
        candidates: impl IntoIterator<Item = usize>,
    ) -> Vec<usize> {
        candidates.into_iter().filter(|candidate| self.take(context, *candidate)).collect()
    }
}

/// What the budgets of a NodePool leave; absent where none is in force. One that is handed over (`is_ours`) always has one.
fn limit(cluster: &Cluster, reason: &str, number: PoolId, pool: &Pool, count: Count, is_ours: bool) -> Option<Limit> {
    let object = pool.object.as_ref().filter(|_| pool.kind == PoolKind::NodePool)?;
    let default = [Budget { nodes: Some(IntOrText::Text(DEFAULT.to_owned())), ..Budget::default() }];
    let budgets = object.spec.disruption.budgets.as_deref().unwrap_or(&default);
    let mut least: Option<(u32, String)> = None;
    for budget in budgets.iter().filter(|budget| !(is_ours && hands_over(budget))) {
        let Some(is_open) = is_in_force(cluster, budget) else {
            // Of a pool with a budget that cannot be read no node goes, for whatever reason that budget is.
            let words = format!(
                "a budget of the NodePool {} has a schedule or duration that cannot be read, which closes it",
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
    least.map(|(allowed, words)| left(number, allowed, &words, count))
}

fn left(pool: PoolId, allowed: u32, words: &str, count: Count) -> Limit {
    let left = allowed.saturating_sub(count.disrupted);
    let disrupted = match count.disrupted {
        1 => "1 is being disrupted".to_owned(),
        disrupted => format!("{disrupted} are being disrupted"),
    };
    Limit { pool, zone: None, left, because: format!("{words}, {disrupted}") }
}

/// Absent where it cannot be read.
fn is_in_force(cluster: &Cluster, budget: &Budget) -> Option<bool> {
    let (None, None) = (&budget.schedule, &budget.duration) else {
        let schedule = Schedule::parse(budget.schedule.as_deref().unwrap_or_default())?;
        let length = match &budget.duration {
            Some(text) => duration::parse(text)?,
            None => SignedDuration::ZERO,
        };
        return Some(schedule.is_open(length, cluster.now));
    };
    Some(true)
}

/// A number, or a share of the nodes rounded up; what is neither allows nothing.
fn allowed(nodes: &str, of: u32, place: &str) -> (u32, String) {
    let share = nodes.strip_suffix('%').and_then(|share| share.parse::<u32>().ok());
    match (share, nodes.parse::<u32>()) {
        (Some(share), _) => {
            let allowed = (u64::from(share) * u64::from(of)).div_ceil(100) as u32;
            (allowed, format!("{nodes} of {of} nodes{place} is {allowed}"))
        }
        (None, Ok(allowed)) => (allowed, format!("{allowed} of {of} nodes{place} may go at once")),
        (None, Err(_)) => (0, format!("{nodes:?} is no number of nodes, which allows none")),
    }
}
