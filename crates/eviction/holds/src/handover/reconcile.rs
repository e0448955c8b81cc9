//! Decides what the controller writes for a workload and its holds.
//!
//! Every open hold is re-evaluated on each change. All state is stored in API objects, so a new leader can resume from
//! any point. A plan consists of independent sequences of actions. Each runs in order and stops at its first failure.
//! The next reconcile observes the result.

use std::borrow::Cow;

use super::plan::{Input, Plan};
use super::{
    backoff, churn, deadlines, detach, do_not_disrupt, frozen, marks, method, min_ready, proactive,
    restart, revisions, scale, unneeded, wait,
};
use crate::action::Action;
use crate::policy::{Mode, Protection};
use crate::view::PodView;
use crate::view::hold::HoldView;

/// Decides what to write for one workload.
pub fn reconcile(original: &Input<'_>) -> Plan {
    // The method comes first, because the deadlines depend on it.
    let protection = current_protection(original);
    let mut input = Input {
        protection: protection.as_deref(),
        ..original.clone()
    };

    let mut adjusted_holds = deadlines::adjusted(&input);
    do_not_disrupt::assume_requests(&input, &mut adjusted_holds);
    input.holds = oldest_first(&adjusted_holds);

    plan_writes(&input, original)
}

/// Returns the workload's protection, with the method that applies to its open holds.
fn current_protection<'a>(input: &Input<'a>) -> Option<Cow<'a, Protection>> {
    let protection = input.protection?;
    match input.workload {
        Some(workload) => Some(method::current(workload, protection, input.open_holds())),
        None => Some(Cow::Borrowed(protection)),
    }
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

/// Runs the steps of a reconcile. Their order matters, because later steps read and amend the plan of earlier ones.
///
/// `input` has the current method and deadlines. `original` has the configured method and the stored deadlines.
fn plan_writes(input: &Input<'_>, original: &Input<'_>) -> Plan {
    let mut plan = Plan::default();

    // If one of these steps withdraws or releases holds, or needs Karpenter's version, the other steps wait for the
    // reconcile that observes the result.
    if proactive::start_proactive_handovers(input, &mut plan).is_break() {
        return plan;
    }
    if let Some((workload, settings)) = input.protected_workload()
        && (unneeded::release_holds(input, workload, settings, &mut plan).is_break()
            || churn::skip_repeated_handovers(input, workload, settings, &mut plan).is_break())
    {
        return plan;
    }

    advance_holds(input, may_detach(original), &mut plan);

    // These steps overrule the method: a fallback discards its plan, and a stalled hold is released instead of updated.
    if let Some((workload, settings)) = input.protected_workload() {
        if let Some(switch) = method::fall_back(input, workload, settings, &plan) {
            return switch;
        }
        wait::reconcile(input, workload, settings, &mut plan);
        backoff::reconcile(input, workload, settings, &mut plan);
    }

    // The marks and leases of held pods depend on which holds the plan releases, and which replacements it starts.
    marks::reconcile(input, &mut plan);
    if let Some(workload) = input.workload {
        do_not_disrupt::reconcile(input, workload, &mut plan);
    }

    if let Some(workload) = input.workload {
        scale::sync_surge_copy(workload, &mut plan);
        min_ready::restore(input, workload, &mut plan);
        revisions::prune(input, workload, &mut plan);
        frozen::wake_replica_sets(input, workload, &mut plan);
    }

    // These steps come last, because they complete the writes of all other steps.
    deadlines::persist(input, original, &mut plan);
    method::record(input, &mut plan);
    set_field_manager(input, &mut plan);
    plan
}

/// Returns whether the configured method can detach more pods. Pods that are already detached are still handed over
/// after a switch to another method.
fn may_detach(original: &Input<'_>) -> bool {
    let Some(Protection { settings, .. }) = original.protection else {
        return false;
    };
    settings.is_auto || settings.mode == Mode::Detach
}

/// Passes the holds to the current method, which starts, continues or ends their handovers. A surge that is left over
/// from a Scale handover can postpone this to a later reconcile.
fn advance_holds(input: &Input<'_>, may_detach: bool, plan: &mut Plan) {
    if let Some((workload, settings)) = input.protected_workload()
        && settings.mode == Mode::Scale
    {
        scale::reconcile(input, workload, settings, plan);
        return;
    }

    // Clean up any leftover surge first, so that the holds no longer refer to it.
    let must_finish_first = scale::end_leftover_surges(input, plan);
    if must_finish_first {
        return;
    }

    match input.protected_workload() {
        Some((workload, settings)) if settings.mode == Mode::Detach => {
            let (open, others): (Vec<_>, Vec<_>) = input.holds.iter().partition(|(hold, _)| {
                !hold.status.phase.is_released() && input.workload_of(hold).is_some()
            });
            detach::reconcile(input, workload, settings, may_detach, &open, plan);
            // `restart` also completes released holds, and releases the open holds of a deleted workload.
            restart::reconcile(input, &others, plan);
        }
        _ => restart::reconcile(input, &input.holds, plan),
    }
}

/// Uses the policy's field manager for replica counts and `minReadySeconds`, as for the pod template's slot annotation.
fn set_field_manager(input: &Input<'_>, plan: &mut Plan) {
    let Some(protection) = input.protection else {
        return;
    };
    let Some(manager) = &protection.settings.field_manager else {
        return;
    };

    for action in plan.actions_mut() {
        if let Action::Surge { field_manager, .. }
        | Action::Scale { field_manager, .. }
        | Action::RestoreMinReady { field_manager, .. } = action
        {
            *field_manager = Some(manager.clone());
        }
    }
}
