//! Detach handovers without a webhook or a controller. `belay drain` drives them, and keeps their holds in memory.

use std::fmt;

use jiff::Timestamp;

use super::plan::{HandoverRules, Input, Plan, Trial};
use super::situation::Workload;
use super::{frozen, life_cycle, marks};
use crate::policy::{self, Consent, Mode, OnBlocked, Protection, Settings, Source, Unsupported};
use crate::view::hold::{HoldSpec, HoldStatus, HoldView, hold_name};
use crate::view::{DeploymentView, PodView};

/// Why a workload is not handed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skip {
    OptedOut,
    Unsupported(Unsupported),
}

impl fmt::Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OptedOut => write!(
                f,
                "its annotation {} is Off or invalid",
                policy::HANDOVER_ANNOTATION
            ),
            Self::Unsupported(why) => f.write_str(&why.advice()),
        }
    }
}

pub fn settings(deployment: &DeploymentView) -> Settings {
    let consent = if policy::is_opted_in(deployment.handover.as_deref()) {
        Consent::Owner
    } else {
        Consent::Group
    };
    Settings {
        mode: Mode::Detach,
        consent,
        ..Settings::default()
    }
}

/// Checks whether the workload's pods can be handed over.
pub fn check(workload: &Workload<'_>) -> Result<(), Skip> {
    check_spec(workload.deployment)?;
    let settings = settings(workload.deployment);
    workload.supported(&settings).map_err(Skip::Unsupported)
}

/// Like [`check`], for a handover that has started.
pub fn check_ongoing(workload: &Workload<'_>) -> Result<(), Skip> {
    let mut pods = workload.pods.iter();
    let runs_twice = pods.any(|pod| pod.is_active() && pod.is_detached());
    match check(workload) {
        // The handover returns a detached pod to its ReplicaSet, which then deletes it.
        Err(Skip::Unsupported(Unsupported::ZeroReplicas)) => Ok(()),
        // A pause would prolong the overlap. No further pod is detached.
        Err(Skip::Unsupported(Unsupported::DataStore | Unsupported::WritableVolume))
            if runs_twice =>
        {
            Ok(())
        }
        result => result,
    }
}

/// Checks the conditions that `belay drain` has in addition to those of the controller.
pub fn check_spec(deployment: &DeploymentView) -> Result<(), Skip> {
    // An invalid value, such as `false`, can be a mistyped opt-out.
    let annotation = deployment.handover.as_deref();
    if annotation.is_some() && !policy::is_opted_in(annotation) {
        return Err(Skip::OptedOut);
    }
    policy::check_unassisted_detach(deployment).map_err(Skip::Unsupported)
}

/// Returns a new hold. It has no deadline, because `belay drain` applies its own `--timeout`.
pub fn hold(deployment: &DeploymentView, pod: &PodView, now: Timestamp) -> HoldView {
    let spec = HoldSpec::for_handover(deployment, pod, now, Timestamp::MAX);
    HoldView {
        namespace: pod.namespace.to_string(),
        name: hold_name(spec.reason, &pod.name, &pod.uid),
        uid: spec.victim_uid.clone(),
        resource_version: String::new(),
        created_at: now,
        spec,
        status: HoldStatus {
            method: Some(Mode::Detach),
            ..HoldStatus::default()
        },
    }
}

/// Decides the next writes for a workload's holds. Each call is an eviction request, so no hold is abandoned. A
/// stall releases no hold, because the old pod still serves.
pub fn reconcile(
    workload: &Workload<'_>,
    holds: &mut [HoldView],
    trials: &[Trial],
    now: Timestamp,
) -> Plan {
    for hold in &mut *holds {
        hold.status.last_requested_at = Some(now);
    }

    let victim = |hold: &HoldView| {
        let mut pods = workload.pods.iter().copied();
        pods.find(|pod| *pod.uid == hold.spec.victim_uid)
    };
    let protection = Protection {
        source: Source::Default,
        settings: Settings {
            on_blocked: OnBlocked::Wait,
            ..settings(workload.deployment)
        },
    };
    let input = Input {
        workload: Some(workload),
        protection: Some(&protection),
        holds: holds.iter().map(|hold| (hold, victim(hold))).collect(),
        live: None,
        outlook: None,
        preflight: None,
        trials,
        refused: None,
        rules: &HandoverRules::default(),
        now,
    };

    let mut plan = Plan::default();
    life_cycle::advance(&input, true, &mut plan);
    marks::finish_released(&input, &mut plan);
    frozen::wake_replica_sets(&input, workload, &mut plan);
    plan
}

#[cfg(test)]
mod tests;
