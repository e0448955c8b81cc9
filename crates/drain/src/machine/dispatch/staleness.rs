//! Decides when a forecast that delays a node is repeated. Each one reads the whole cluster.

use belay_objects::{PodDisruptionBudgetSpec, PodDisruptionBudgetStatus};
use jiff::{SignedDuration, Timestamp};

use crate::machine::context::Context;
use crate::machine::pause::{Flow, Pause};
use crate::machine::recheck::{Delay, Recheck};
use crate::machine::requests::Freshness;
use crate::protocol::{Reply, Request};

/// How long a forecast delays a node if nothing changes that the node waits for.
const FORECAST_TTL: SignedDuration = SignedDuration::from_mins(1);

/// The same if another workload has recovered, which can let a later node overtake.
const OVERTAKING_TTL: SignedDuration = SignedDuration::from_secs(15);

/// How often the nodes and the budgets are read while a finding delays a node.
const POLL_INTERVAL: SignedDuration = SignedDuration::from_secs(5);

pub(super) type Budgets = Vec<(PodDisruptionBudgetSpec, PodDisruptionBudgetStatus)>;

/// Returns whether the run's own progress, or the time, makes another forecast worthwhile.
pub(super) fn has_progressed(
    cx: &Context<'_>,
    before: &Recheck,
    now: &Recheck,
    delay: &Delay,
) -> bool {
    if before.node != now.node
        || before.progress.nodes != now.progress.nodes
        || before.is_alone != now.is_alone
    {
        return true;
    }

    let age = cx.elapsed(before.since) - delay.cost;
    if age < delay.cost {
        return false;
    }

    // A forecast that directly follows another node's start precedes that node's evictions, so `before` lacks them.
    let has_moved_since = delay.workloads.iter().any(|workload| {
        !now.progress.missing_pods.contains_key(workload)
            && cx.cache.has_changed_since(workload, before.since)
    });
    if has_moved_since && !delay.is_blocked && age >= POLL_INTERVAL {
        return true;
    }

    let can_overtake = now.progress.can_reorder && age >= OVERTAKING_TTL;
    let mut recovered = before
        .progress
        .missing_pods
        .iter()
        .filter(|(workload, missing)| now.progress.missing_pods.get(*workload) < Some(missing));
    age >= FORECAST_TTL
        || recovered.any(|(workload, _)| can_overtake || delay.workloads.contains(workload))
}

/// Returns whether a node, a pod or a budget has changed that can end a finding.
pub(super) fn has_cause_changed(
    cx: &mut Context<'_>,
    since: Timestamp,
    delay: &Delay,
    known_budgets: &mut Budgets,
) -> Flow<bool> {
    // Something always changes in a large cluster, which must not be read for more than a fifth of the time.
    if cx.elapsed(since) < POLL_INTERVAL.max(delay.cost * 5) {
        return Ok(false);
    }

    let freshness = Freshness::Polled(since, POLL_INTERVAL);
    cx.read(Request::ListNodes, freshness)?;
    let Reply::Budgets(budgets) = &*cx.read(Request::ListBudgets, freshness)? else {
        return Err(Pause::wrong_reply());
    };
    let budgets: Vec<_> = budgets
        .iter()
        .filter(|budget| {
            delay
                .workloads
                .iter()
                .any(|workload| workload.namespace() == Some(&budget.metadata.namespace))
        })
        .map(|budget| (budget.spec.clone(), budget.status.clone()))
        .collect();

    let has_changed = budgets != *known_budgets
        || cx.nodes.changed_at > since
        || delay
            .workloads
            .iter()
            .any(|workload| cx.cache.has_changed_since(workload, since));
    *known_budgets = budgets;
    Ok(has_changed)
}
