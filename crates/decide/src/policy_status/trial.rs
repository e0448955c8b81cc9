//! Selects the writes that the controller tries as dry runs: the first write of each method that a handover can use.
//!
//! Labels and deletion costs on pods are not tried, because a handover continues without them.

#[cfg(test)]
mod tests;

use jiff::Timestamp;

use crate::action::{Action, Detachment};
use crate::handover::{Workload, min_ready};
use crate::policy::{Mode, Settings, default_mode};
use crate::view::ObjectRef;
use crate::view::handover::{self, HandoverRecord};
use crate::view::hold::{HoldView, WorkloadRef};
use crate::view::surge::SurgeRecord;

/// Stands for the UID of the held pod in records.
const NO_POD: &str = "dry-run";

/// Returns the methods that a handover tries, in order. Only `Auto` has a second one. Empty if the workload cannot be
/// handed over.
pub fn methods(workload: &Workload<'_>, settings: &Settings) -> Vec<Mode> {
    let fallback = if settings.mode == Mode::Detach {
        default_mode(workload.deployment)
    } else {
        Mode::Detach
    };
    let all = std::iter::once(settings.mode).chain(settings.is_auto.then_some(fallback));
    all.take_while(|mode| {
        workload
            .supported(&Settings {
                mode: *mode,
                ..settings.clone()
            })
            .is_ok()
    })
    .collect()
}

/// Returns whether a handover is changing the workload. A further write would then not be a realistic one.
pub fn is_in_handover(workload: &Workload<'_>, holds: &[&HoldView]) -> bool {
    holds.iter().any(|hold| !hold.status.phase.is_released())
        || workload.deployment.surge.is_some()
        || workload
            .autoscaler
            .is_some_and(|autoscaler| autoscaler.surge.is_some())
}

/// Returns the write that starts a handover with this method, or `None` if the workload has no pod to detach.
pub fn first_write(
    workload: &Workload<'_>,
    settings: &Settings,
    mode: Mode,
    now: Timestamp,
) -> Option<Action> {
    let deployment = workload.deployment;
    let field_manager = settings.field_manager.clone();
    let object = ObjectRef {
        namespace: deployment.namespace.clone(),
        name: deployment.name.clone(),
        uid: deployment.uid.clone(),
        resource_version: deployment.resource_version.clone(),
    };
    match mode {
        Mode::Detach => {
            // The oldest pod changes least often, so that a rejection keeps its message.
            let attached = workload.active_pods().filter(|pod| !pod.is_detached());
            let pod = attached
                .min_by_key(|pod| (pod.created_at, &pod.name))?
                .object();
            let detach = Some(Detachment {
                owner: WorkloadRef::from_view(deployment),
                since: now,
            });
            Some(Action::MarkPod { pod, detach })
        }
        Mode::Restart => {
            let record = HandoverRecord {
                victim: NO_POD.to_owned(),
                requested_at: now,
                deadline: now,
                restarted_at: now,
                from: deployment.slot.clone(),
                to: handover::next_slot(deployment.slot.as_deref()).to_owned(),
                revision: deployment.revision,
                second_try: false,
                rolled_back: false,
            };
            Some(Action::PatchTemplate {
                deployment: object,
                slot: Some(record.to.clone()),
                records: handover::with_record(&deployment.records, record),
                raise_min_ready_from: min_ready::to_raise(deployment),
                field_manager,
            })
        }
        Mode::Scale => {
            let (scaler_kind, object, original, maximum) = match workload.autoscaler {
                Some(scaler) => (
                    scaler.scaler_kind,
                    scaler.object.clone(),
                    scaler.minimum,
                    scaler.maximum,
                ),
                None => (
                    deployment.kind.scaler_kind(),
                    object,
                    Some(deployment.replicas),
                    i32::MAX,
                ),
            };
            let base = deployment.replicas.max(original.unwrap_or(0));
            let record = SurgeRecord {
                workload: deployment.uid.clone(),
                original,
                base,
                floor: base,
                surge: i32::from(base < maximum),
                awaited: vec![NO_POD.to_owned()],
                released: Vec::new(),
                since: now,
                revision: deployment.revision,
                renewed: false,
            };
            let number = record.field_value();
            Some(Action::Surge {
                scaler_kind,
                object,
                number,
                record: Some(record),
                field_manager,
            })
        }
    }
}
