//! Selects the writes that the controller tries as dry runs: the first write of each method that a handover can use.
//!
//! Labels and deletion costs on pods are not tried, because a handover continues without them.

#[cfg(test)]
mod tests;

use jiff::Timestamp;

use super::situation::Workload;
use super::{default_policy, restart, scale};
use crate::action::{Action, Detachment};
use crate::policy::{Mode, Settings, default_mode};
use crate::view::hold::{HoldSpec, HoldView, WorkloadRef};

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
        Mode::Restart => {
            let hold = HoldSpec {
                victim_uid: NO_POD.to_owned(),
                ..HoldSpec::default()
            };
            Some(restart::restart_write(
                workload.deployment,
                &hold,
                false,
                now,
            ))
        }
        Mode::Scale => Some(scale::first_write(workload, NO_POD, now)),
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
