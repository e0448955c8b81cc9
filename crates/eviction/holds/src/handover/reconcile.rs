//! Decides what the controller writes for a workload and its holds.
//!
//! Every open hold is re-evaluated on each change. All state is stored in API objects, so a new leader can resume from
//! any point. A plan consists of independent sequences of actions. Each runs in order and stops at its first failure.
//! The next reconcile observes the result.

use std::borrow::Cow;

use super::plan::{Input, Plan};
use super::{
    backoff, deadlines, do_not_disrupt, frozen, life_cycle, marks, method, min_ready, preflight,
    proactive, released, revisions, scale,
};
use crate::action::Action;
use crate::policy::{Mode, Protection};
use crate::view::PodView;
use crate::view::hold::HoldView;

/// Decides what to write for one workload.
pub fn reconcile(stored: &Input<'_>) -> Plan {
    // The method comes first, because the deadlines depend on it.
    let protection = method::choose(stored);
    let mut input = Input {
        protection: protection.as_deref(),
        ..stored.clone()
    };

    let holds = current_holds(&input);
    input.holds = oldest_first(&holds);

    let mut plan = Plan {
        field_manager: input
            .protected()
            .and_then(|cx| cx.settings.field_manager.clone()),
        ..Plan::default()
    };
    if let Some(cx) = input.protected()
        && proactive::start_proactive_handovers(cx, &mut plan).is_break()
    {
        return plan;
    }

    plan.needs_preflight = preflight::query(stored);
    if plan.needs_preflight.is_some() {
        return plan;
    }

    // A surge of an earlier method must end first, so that no hold refers to it.
    if !scale::end_leftover_surges(&input, &mut plan) {
        released::reconcile(&input, &mut plan);
        life_cycle::advance(&input, may_detach(stored), &mut plan);
    }
    maintain_objects(&input, &mut plan);

    persist_holds(&input, stored, &mut plan);
    plan
}

/// Returns the holds with the method, the deadline and the requests that apply now.
fn current_holds<'a>(input: &Input<'a>) -> Vec<(Cow<'a, HoldView>, Option<&'a PodView>)> {
    let mut holds = Vec::new();
    for (stored, victim) in input.holds.iter().copied() {
        let mut hold = deadlines::with_current_deadline(input, stored);
        if let Some(cx) = input.protected()
            && !hold.status.phase.is_released()
        {
            method::record(cx.settings, &mut hold);
            if do_not_disrupt::is_as_good_as_requested(cx.workload, &hold, victim, input.now) {
                hold.to_mut().status.last_requested_at = Some(input.now);
            }
        }
        holds.push((hold, victim));
    }
    holds
}

/// Sorts holds by their first request. Names break ties, so that the order of the cache does not affect the plan.
fn oldest_first<'a>(
    holds: &'a [(Cow<'a, HoldView>, Option<&'a PodView>)],
) -> Vec<(&'a HoldView, Option<&'a PodView>)> {
    let mut sorted: Vec<_> = holds
        .iter()
        .map(|(hold, victim)| (&**hold, *victim))
        .collect();
    sorted.sort_by_key(|&(hold, _)| (hold.spec.requested_at, &hold.name));
    sorted
}

/// Returns whether the configured method can detach more pods. Pods that are already detached are still handed over
/// after a switch to another method.
fn may_detach(stored: &Input<'_>) -> bool {
    let Some(Protection { settings, .. }) = stored.protection else {
        return false;
    };
    settings.is_auto || settings.mode == Mode::Detach
}

/// Plans the writes to pods, ReplicaSets and the workload that follow from the state of the holds after `plan`.
fn maintain_objects(input: &Input<'_>, plan: &mut Plan) {
    marks::reconcile(input, plan);
    if let Some(cx) = input.protected() {
        backoff::reconcile(cx, plan);
    }
    if let Some(workload) = input.workload {
        do_not_disrupt::reconcile(input, workload, plan);
        scale::sync_surge_copy(workload, plan);
        min_ready::restore(input, workload, plan);
        revisions::prune(input, workload, plan);
        frozen::wake_replica_sets(input, workload, plan);
    }
}

/// Stores a changed deadline or method, for the open holds that the plan does not write anyway.
fn persist_holds(input: &Input<'_>, stored: &Input<'_>, plan: &mut Plan) {
    for hold in input.open_holds() {
        let is_stored = stored.open_holds().any(|stored| {
            stored.uid == hold.uid
                && stored.status.deadline == hold.status.deadline
                && stored.status.method == hold.status.method
        });
        if !is_stored && !plan.writes_hold(hold) {
            plan.add(vec![Action::update(hold, hold.status.clone())]);
        }
    }
}
