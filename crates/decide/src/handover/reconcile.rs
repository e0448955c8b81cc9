//! The controller's step: what to write, given a workload and its holds.
//!
//! Each open hold is looked at afresh on every change; nothing is remembered between calls but what is in the
//! objects, so a new leader goes on where the old one stopped, in any state. Each hold yields at most one
//! sequence of actions, performed in order and abandoned at the first that fails; the next call sees what came
//! of it.

use super::plan::{Input, Plan};
use super::{leaving, restart, revisions, scale};
use crate::action::Action;
use crate::policy::Mode;

/// Decides what to write for one workload.
pub fn reconcile(input: &Input<'_>) -> Plan {
    let mut plan = Plan::default();
    let with_node_deadlines = leaving::with_node_deadlines(input);
    let holds = with_node_deadlines.iter().map(|(hold, victim)| (&**hold, *victim)).collect();
    let before = input;
    let input = &Input { holds, ..input.clone() };
    if leaving::start_proactive_handovers(input, &mut plan).is_break() {
        return plan;
    }
    let mut holds = input.holds.clone();
    holds.sort_by(|(a, _), (b, _)| (a.spec.requested_at, &a.name).cmp(&(b.spec.requested_at, &b.name)));
    match (input.workload, input.protection) {
        (Some(workload), Some(protection)) if protection.settings.mode == Mode::Scale => {
            scale::reconcile(input, workload, &protection.settings, &holds, &mut plan);
        }
        // What is left of a surge goes first: the holds then know nothing of it.
        _ if scale::withdraw(input, &holds, &mut plan) => {}
        _ => restart::reconcile(input, holds, &mut plan),
    }
    if let Some(workload) = input.workload {
        scale::keep_copy(workload, &mut plan);
        revisions::prune(input, workload, &mut plan);
    }
    leaving::note_deadlines(input, before, &mut plan);
    if let Some(manager) = input.protection.and_then(|protection| protection.settings.field_manager.as_ref()) {
        plan.sequences.iter_mut().flatten().for_each(|action| set_field_manager(action, manager));
    }
    plan
}

/// A number that Belay writes belongs to whom the policy names, as a template's slot does.
fn set_field_manager(action: &mut Action, manager: &str) {
    if let Action::Surge { field_manager, .. } | Action::Scale { field_manager, .. } = action {
        *field_manager = Some(manager.to_owned());
    }
}
