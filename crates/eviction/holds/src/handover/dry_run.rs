//! Selects the writes that the controller tries as dry runs: the first write of each method that a handover can use.
//!
//! Labels and deletion costs on pods are not tried, because a handover continues without them.

#[cfg(test)]
mod tests;

use jiff::Timestamp;

use super::situation::Workload;
use super::{default_policy, min_ready};
use crate::action::{Action, Detachment};
use crate::policy::{Mode, Settings, default_mode};
use crate::view::handover::{self, HandoverRecord};
use crate::view::hold::{HoldView, WorkloadRef};
use crate::view::surge::SurgeRecord;
use crate::view::{DeploymentView, ObjectRef};

/// Stands for the UID of the held pod in records.
const NO_POD: &str = "dry-run";

/// Returns the methods that a handover tries, in order. Only `Auto` has a second one. Empty if the workload cannot be
/// handed over.
pub fn methods(workload: &Workload<'_>, settings: &Settings) -> Vec<Mode> {
    let is_supported = |mode| {
        let with_mode = Settings {
            mode,
            ..settings.clone()
        };
        workload.supported(&with_mode).is_ok()
    };
    if !is_supported(settings.mode) {
        return Vec::new();
    }

    let fallback = if settings.mode == Mode::Detach {
        default_mode(workload.deployment)
    } else {
        Mode::Detach
    };
    if settings.may_fall_back() && is_supported(fallback) {
        vec![settings.mode, fallback]
    } else {
        vec![settings.mode]
    }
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
    match mode {
        Mode::Detach => detach_write(workload, settings, now),
        Mode::Restart => Some(restart_write(workload.deployment, settings, now)),
        Mode::Scale => Some(scale_write(workload, settings, now)),
    }
}

fn detach_write(workload: &Workload<'_>, settings: &Settings, now: Timestamp) -> Option<Action> {
    // The oldest pod changes least often, so that a rejection keeps its message.
    let oldest = workload
        .active_pods()
        .filter(|pod| !pod.is_detached())
        .min_by_key(|pod| (pod.created_at, &pod.name))?;

    Some(Action::MarkPod {
        pod: oldest.object(),
        labels: default_policy::labels(workload.deployment, settings),
        detach: Some(Detachment {
            owner: WorkloadRef::from_view(workload.deployment),
            since: now,
        }),
    })
}

fn restart_write(deployment: &DeploymentView, settings: &Settings, now: Timestamp) -> Action {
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

    Action::PatchTemplate {
        deployment: object_ref(deployment),
        slot: Some(record.to.clone()),
        records: handover::with_record(&deployment.records, record),
        raise_min_ready_from: min_ready::to_raise(deployment),
        field_manager: settings.field_manager.clone(),
    }
}

fn scale_write(workload: &Workload<'_>, settings: &Settings, now: Timestamp) -> Action {
    let deployment = workload.deployment;
    let (scaler_kind, object) = match workload.autoscaler {
        Some(autoscaler) => (autoscaler.scaler_kind, autoscaler.object.clone()),
        None => (deployment.kind.scaler_kind(), object_ref(deployment)),
    };
    let (original, maximum) = match workload.autoscaler {
        Some(autoscaler) => (autoscaler.minimum, autoscaler.maximum),
        None => (Some(deployment.replicas), i32::MAX),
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

    Action::Surge {
        scaler_kind,
        object,
        number: record.field_value(),
        record: Some(record),
        field_manager: settings.field_manager.clone(),
    }
}

fn object_ref(deployment: &DeploymentView) -> ObjectRef {
    ObjectRef {
        namespace: deployment.namespace.clone(),
        name: deployment.name.clone(),
        uid: deployment.uid.clone(),
        resource_version: deployment.resource_version.clone(),
    }
}
