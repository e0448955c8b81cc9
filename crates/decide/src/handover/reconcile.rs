//! Decides what the controller writes for a workload and its holds.
//!
//! Every open hold is re-evaluated on each change. All state is stored in API objects, so a new leader can resume from
//! any point. Each hold yields at most one sequence of actions, which runs in order and stops at its first failure.
//! The next reconcile observes the result.

use super::plan::{Input, Plan};
use super::{
    churn, deadlines, detach, do_not_disrupt, marks, method, min_ready, proactive, restart,
    revisions, scale, wait,
};
use crate::action::Action;
use crate::policy::Mode;
use crate::view::hold::HoldView;

/// Decides what to write for one workload.
pub fn reconcile(input: &Input<'_>) -> Plan {
    let current = input.workload.zip(input.protection);
    let current = current
        .map(|(workload, protection)| method::current(workload, protection, input.open_holds()));
    // Pods that are already detached are still handed over after a switch to another method.
    let may_detach = input
        .protection
        .is_some_and(|it| it.settings.is_auto || it.settings.mode == Mode::Detach);
    let input = &Input {
        protection: current.as_deref().or(input.protection),
        ..input.clone()
    };
    let mut plan = Plan::default();
    let adjusted = deadlines::adjusted(input);
    let mut holds: Vec<_> = adjusted
        .iter()
        .map(|(hold, victim)| (&**hold, *victim))
        .collect();
    holds.sort_by(|(a, _), (b, _)| {
        (a.spec.requested_at, &a.name).cmp(&(b.spec.requested_at, &b.name))
    });
    let original_input = input;
    let input = &Input {
        holds,
        ..input.clone()
    };
    if proactive::start_proactive_handovers(input, &mut plan).is_break() {
        return plan;
    }
    if let (Some(workload), Some(protection)) = (input.workload, input.protection)
        && churn::skip_repeated_handovers(input, workload, &protection.settings, &mut plan)
            .is_break()
    {
        return plan;
    }
    let holds = input.holds.clone();
    match (input.workload, input.protection) {
        (Some(workload), Some(protection)) if protection.settings.mode == Mode::Scale => {
            scale::reconcile(input, workload, &protection.settings, &holds, &mut plan);
        }
        // Clean up any leftover surge first, so that the holds no longer refer to it.
        _ if scale::end_leftover_surges(input, &holds, &mut plan) => {}
        (Some(workload), Some(protection)) if protection.settings.mode == Mode::Detach => {
            let is_open = |hold: &HoldView| {
                !hold.status.phase.is_released()
                    && hold.spec.workload.uid == workload.deployment.uid
            };
            let (open, others): (Vec<_>, _) =
                holds.into_iter().partition(|(hold, _)| is_open(hold));
            detach::reconcile(
                input,
                workload,
                &protection.settings,
                may_detach,
                &open,
                &mut plan,
            );
            restart::reconcile(input, others, &mut plan);
        }
        _ => restart::reconcile(input, holds, &mut plan),
    }
    if let (Some(workload), Some(protection)) = (input.workload, input.protection) {
        if let Some(switch) = method::fall_back(input, workload, &protection.settings, &plan) {
            return switch;
        }
        wait::reconcile(input, workload, &protection.settings, &mut plan);
    }
    marks::reconcile(input, &mut plan);
    if let Some(workload) = input.workload {
        do_not_disrupt::reconcile(input, workload, &mut plan);
        scale::sync_surge_copy(workload, &mut plan);
        min_ready::restore(input, workload, &mut plan);
        revisions::prune(input, workload, &mut plan);
    }
    deadlines::persist(input, original_input, &mut plan);
    method::record(input, &mut plan);
    if let Some(manager) = input
        .protection
        .and_then(|protection| protection.settings.field_manager.as_ref())
    {
        plan.sequences
            .iter_mut()
            .flatten()
            .for_each(|action| set_field_manager(action, manager));
    }
    plan
}

/// Uses the policy's field manager for replica counts and `minReadySeconds`, as for the pod template's slot annotation.
fn set_field_manager(action: &mut Action, manager: &str) {
    if let Action::Surge { field_manager, .. }
    | Action::Scale { field_manager, .. }
    | Action::RestoreMinReady { field_manager, .. } = action
    {
        *field_manager = Some(manager.to_owned());
    }
}
