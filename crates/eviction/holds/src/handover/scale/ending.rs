//! Ends a surge by restoring the replica count and removing the surge record in one write.
//!
//! # Events
//!
//! - `SurgeEnded` (Normal, ScaleBack, workload): The `Scale` handover ended separately from a pod's release. Belay
//!   restored the replica count or the autoscaler's minimum, unless another client had changed it. No action is needed.

use super::scale_target::{ScaleTarget, describe_number};
use super::victim_costs;
use crate::action::Action;
use crate::handover::Workload;
use crate::handover::plan::{Input, Plan};
use crate::policy::Mode;
use crate::view::PodView;
use crate::view::hold::{HoldStatus, HoldView};
use crate::view::surge::{RaisedField, SurgeRecord};

/// Returns the actions that remove the surge record, and restore the scaled field unless another client has changed it.
pub(super) fn end_surge(
    workload: &Workload<'_>,
    scale_target: &ScaleTarget<'_>,
    why: &str,
) -> Vec<Action> {
    let Some(record) = scale_target.record else {
        return Vec::new();
    };

    let mut steps = vec![scale_target.restore()];
    let was_changed = scale_target.was_changed();
    if was_changed || record.is_raised() {
        let (change, number) = if was_changed {
            (
                "was changed by another client and remains at",
                scale_target.number,
            )
        } else {
            ("was restored to", record.original)
        };
        let note = format!(
            "{} of {} {change} {}: {why}",
            scale_target.field(),
            scale_target.name(),
            describe_number(number)
        );
        steps.push(Action::Event(workload.event(
            "SurgeEnded",
            "ScaleBack",
            note,
        )));
    }

    // Scale down directly, because an autoscaler takes minutes to do so.
    let deployment = workload.deployment;
    let has_original_minimum = !was_changed || scale_target.number == record.original;
    let is_own_autoscaler_surge = scale_target.scaler_kind.is_autoscaler()
        && has_original_minimum
        && record.workload == deployment.uid;
    if is_own_autoscaler_surge && record.is_raised() && deployment.replicas == record.raised() {
        steps.push(Action::Scale {
            kind: deployment.kind,
            deployment: deployment.object(),
            replicas: record.base,
        });
    }

    steps
}

/// Returns whether an open hold records the start of a handover that is not a restart.
pub(super) fn refers_to_surge(workload: &Workload<'_>, hold: &HoldView) -> bool {
    !hold.status.phase.is_released()
        && hold.status.restarted_at.is_some()
        && workload.deployment.record_for(hold).is_none()
}

/// Returns the update that clears the surge from an open hold's status, so that the hold continues without it.
pub(super) fn forget_surge(workload: &Workload<'_>, hold: &HoldView) -> Option<Action> {
    if !refers_to_surge(workload, hold) {
        return None;
    }

    let status = HoldStatus {
        restarted_at: None,
        ..hold.status.clone()
    };
    Some(Action::update(hold, status))
}

/// Ends any leftover surge after protection was disabled or switched to another method. Once no surge remains, removes
/// the deletion costs that it set. Returns whether this must finish before the holds are reconciled.
pub(in crate::handover) fn end_leftover_surges(input: &Input<'_>, plan: &mut Plan) -> bool {
    let mode = input.protection.map(|protection| protection.settings.mode);
    let Some(workload) = input.workload else {
        return false;
    };
    if mode == Some(Mode::Scale) {
        return false;
    }

    let scale_targets = ScaleTarget::with_records(workload);
    if scale_targets.is_empty() {
        victim_costs::clear_marks(workload, input.live, plan, input.now);
        return false;
    }

    // Clear the surge from the holds. They would otherwise mistake it for the write of their own method.
    let mut steps = Vec::new();
    if mode.is_some() {
        for (hold, victim) in &input.holds {
            if !victim.is_some_and(PodView::is_detached) {
                steps.extend(forget_surge(workload, hold));
            }
        }
    }
    let must_finish_first = !steps.is_empty();

    let why = "the workload no longer uses handover: Scale";
    for scale_target in &scale_targets {
        steps.extend(end_surge(workload, scale_target, why));
    }
    plan.add(steps);
    must_finish_first
}

/// Syncs the workload's copy of its autoscaler's surge record. The copy is written only after the original, so a
/// scale-up that the API server rejects causes no write here.
pub(in crate::handover) fn sync_surge_copy(workload: &Workload<'_>, plan: &mut Plan) {
    let deployment = workload.deployment;
    let scale_target = ScaleTarget::for_workload(workload);
    // The copy remains accurate until the replica count has dropped to the lowered minimum.
    if !scale_target.scaler_kind.is_autoscaler()
        || deployment.surge.is_some()
        || plan.writes_workload()
        || scale_target.lag(deployment) > 0
    {
        return;
    }

    let record = scale_target.record.filter(|record| record.is_raised());
    let label = |record: &SurgeRecord| RaisedField::Minimum.label(record);
    if record.map(label) != deployment.autoscaler_surge.as_ref().map(label) {
        plan.add(vec![Action::CopySurge {
            kind: deployment.kind,
            workload: deployment.object(),
            record: record.cloned(),
        }]);
    }
}
