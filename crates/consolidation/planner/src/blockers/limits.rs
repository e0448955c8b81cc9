//! Describes the disruption budgets and minimum sizes that limit removals.

use belay_messages::Reason;
use belay_scheduler::model::Cluster;

use super::blocker::{Blocker, BlockingObject};
use crate::budget::Limit;
use crate::context::PlanContext;

/// A node often replaces three others, so a budget of up to this many nodes can prevent every merge.
const SMALL_BUDGET: u32 = 2;

/// Returns the first limit that allows no removal, among those that apply to these candidates.
pub(super) fn first_exhausted<'a>(
    context: &'a PlanContext<'_>,
    set: &[usize],
) -> Option<&'a Limit> {
    context
        .limits_for(set)
        .into_iter()
        .find(|limit| limit.left == 0)
}

/// Describes a limit that allows no removal.
pub(super) fn exhausted(cluster: &Cluster, limit: &Limit) -> Blocker {
    blocker(cluster, limit, |pool, because| {
        format!("the disruption budgets of pool {pool} allow no removal: {because}")
    })
}

/// Describes a limit that stops the autoscaler from removing empty nodes now.
pub(super) fn exhausted_for_empty_nodes(cluster: &Cluster, limit: &Limit) -> Blocker {
    blocker(cluster, limit, |pool, because| {
        format!(
            "the disruption budgets of NodePool {pool} block removal of empty nodes ({because})"
        )
    })
}

/// Describes the first budget that is too small for many merges with the candidate, if there is one.
pub(super) fn prevents_merge(context: &PlanContext<'_>, candidate: usize) -> Option<Blocker> {
    let cluster = context.cluster;
    let limits = context.limits_for(&[candidate]);
    let limit = limits
        .into_iter()
        .find(|limit| limit.left <= SMALL_BUDGET && limit.min_size(cluster).is_none())?;

    let small = blocker(cluster, limit, |pool, because| {
        format!(
            "the disruption budgets of pool {pool} allow too few removals at a time to merge nodes: {because}"
        )
    });
    Some(small.optional_fix(limit.fix_for_merges(cluster)))
}

/// Describes a scheduled budget of 0 that will end. Returns `None` for other limits.
pub(super) fn freeze(cluster: &Cluster, limit: &Limit) -> Option<Blocker> {
    let until = limit.opens_at?;
    let frozen = blocker(cluster, limit, |pool, because| {
        format!("NodePool {pool} allows no removal now: {because}")
    });
    Some(frozen.until(until))
}

/// Describes a limit. For a disruption budget, `message` receives the pool's name and the explanation of the limit.
fn blocker(cluster: &Cluster, limit: &Limit, message: fn(&str, &str) -> String) -> Blocker {
    let pool = cluster.pool_name(limit.pool);
    let blocker = match limit.min_size(cluster) {
        Some(size) => Blocker::new(Reason::MinSize, &size.message).optional_fix(size.fix.clone()),
        None => {
            let message = message(pool, &limit.because(cluster));
            Blocker::new(Reason::DisruptionBudget, message).optional_fix(limit.fix(cluster))
        }
    };
    blocker.by(BlockingObject::PoolBudget(pool.to_owned()))
}

/// Describes a budget that allows fewer than two removals, which prevents merging nodes. `affected` names its candidates.
pub(super) fn too_small(cluster: &Cluster, limit: &Limit, affected: &str) -> String {
    let advice = match limit.fix(cluster) {
        Some(fix) => format!(" {fix}."),
        None if limit.left == 1 => {
            " Nodes can only be merged while the budgets allow at least 2 removals.".to_owned()
        }
        None => String::new(),
    };
    let allowed = if limit.left == 0 {
        "no removals now"
    } else {
        "only one removal at a time"
    };

    let pool = cluster.pool_name(limit.pool);
    let because = limit.because(cluster);
    format!(
        "The disruption budgets of pool {pool} allow {allowed}: {because}. This affects {affected}.{advice}"
    )
}

/// Explains how each limit was computed, after the name of its pool.
pub(crate) fn explain_by_pool(cluster: &Cluster, limits: &[&Limit]) -> String {
    let explain = |limit: &&Limit| {
        format!(
            "{}: {}",
            cluster.pool_name(limit.pool),
            limit.because(cluster)
        )
    };
    limits.iter().map(explain).collect::<Vec<_>>().join("; ")
}
