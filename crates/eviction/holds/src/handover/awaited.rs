//! What a hold is waiting for.
//!
//! # Held evictions
//!
//! - `RolloutNotObserved`: The Deployment controller has not observed the latest spec. If this persists, check
//!   kube-controller-manager.
//! - `AwaitingRestart`: Belay's controller is about to restart the Deployment. The message includes any error from the
//!   API server. With strategy `Recreate`, the restart waits while a PodDisruptionBudget denies the eviction.
//!   Otherwise, if this persists, check that the controller has a leader.
//! - `ReleaseUnderWay`: The pod belongs to the newest revision, whose rollout must complete first. Run `kubectl rollout
//!   status`.
//! - `AwaitingSurge`: Belay's controller is about to add a surge pod (`handover: Scale`). If this persists, check that
//!   the controller has a leader and that the workload is not in a rollout.
//! - `AwaitingTurn`: Enough other pods are available, and the controller is about to release this pod or another one
//!   first. No action is needed.
//! - `AwaitingDetach`: Belay's controller is about to detach the pod (`handover: Detach`), or the policy's
//!   `maxDetachedPods` is reached. The message includes any error from the API server. A hold's status keeps this reason
//!   for up to five seconds while the replacement has no node.
//! - `AwaitingEndpointRemoval`: The replacement pod is available, and the old pod is leaving its Services. That takes at
//!   most 15 seconds. No action is needed.

use jiff::Timestamp;

use super::situation::{self, Replacement, Workload};
use crate::node_removal;
use crate::policy::Unsupported;
use crate::view::{PodPhase, PodView, Strategy};

/// What a hold is waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Awaited<'a> {
    /// The Deployment controller has not observed the latest spec, or its ReplicaSet is not in the cache yet.
    Unobserved,
    /// A rollout or the ReplicaSet of the detached pod provides the replacement.
    Rolling(Replacement<'a>),
    /// A rollout has not completed. The held pod belongs to the newest revision, or that revision has no starting pod.
    Rollout,
    /// The Deployment is about to be restarted.
    Restart,
    /// A restart would stop the pod first, and its node has no removal signal.
    NodeRemoval,
    /// The workload is about to be scaled up.
    Surge,
    /// The pod is about to be detached.
    Detach,
    /// The workload has been scaled up, but too few pods are available.
    SurgePod {
        /// The state of the pod that is closest to being available.
        replacement: Replacement<'a>,
        /// The number of available pods other than the held pod.
        serving: usize,
        /// The number of available pods required.
        floor: i32,
    },
    /// Enough pods are available. The controller is about to release this pod, or another held pod first.
    Turn,
    /// The pod is replaced, and proxies are about to stop sending requests to it.
    EndpointRemoval,
}

/// What a denial and a hold's status report.
pub(crate) struct Report {
    pub(crate) reason: &'static str,
    pub(crate) message: String,
    pub(crate) is_write_rejected: bool,
}

/// Checks that no rollout is in progress: all pods, including this one, must belong to the newest revision. Pod
/// health is ignored, so that a pod that never becomes ready does not block the handover of the others.
pub(super) fn check_rolled_out<'a>(
    workload: &Workload<'a>,
    victim: &PodView,
    now: Timestamp,
) -> Result<(), Awaited<'a>> {
    let Some(newest) = workload.newest() else {
        return Err(Awaited::Unobserved);
    };
    if victim.replica_set.as_deref() != Some(&*newest.uid) {
        return Err(awaited_from_rollout(workload, now));
    }

    let status = &workload.deployment.status;
    // The held pod would count as updated if its ReplicaSet were the newest, so the newest does not exist yet.
    if status.updated == 0 {
        return Err(Awaited::Unobserved);
    }
    if status.replicas > status.updated {
        return Err(Awaited::Rollout);
    }
    Ok(())
}

/// Returns what the hold of a pod of an older revision is waiting for.
fn awaited_from_rollout<'a>(workload: &Workload<'a>, now: Timestamp) -> Awaited<'a> {
    let min_ready = workload.min_ready_seconds();
    let (available, starting): (Vec<_>, Vec<_>) = workload
        .newest_pods()
        .partition(|pod| pod.is_available(min_ready, now));
    if starting.is_empty() && !available.is_empty() {
        return Awaited::Rollout;
    }

    let states = starting.iter().map(|pod| {
        let is_on_stable_node = workload.is_stable_node(pod.node.as_deref());
        situation::replacement_state(pod, is_on_stable_node, min_ready)
    });
    Awaited::Rolling(situation::most_advanced(
        workload,
        workload.newest(),
        states,
    ))
}

/// Returns whether the pod has a node, reports no problem, and runs no init container.
fn is_starting_normally(pod: &PodView) -> bool {
    let starting = pod.startup.underway();
    let is_initializing = starting.is_some_and(|it| it.init_container.is_some());
    pod.node.is_some() && pod.problem.is_none() && !is_initializing
}

impl<'a> Awaited<'a> {
    /// Returns the state of the replacement, if the hold is waiting for one.
    pub(super) fn replacement(&self) -> Option<Replacement<'a>> {
        match *self {
            Self::Rolling(replacement) | Self::SurgePod { replacement, .. } => Some(replacement),
            _ => None,
        }
    }

    /// Returns the replacement pod, if the hold is waiting for one that exists.
    pub(super) fn pod(&self) -> Option<&'a PodView> {
        self.replacement()?.pod()
    }

    /// Returns whether a Restart handover's pod belongs to the newest revision, in which case no rollout replaces it.
    pub(crate) fn needs_restart(&self) -> bool {
        matches!(self, Self::Rollout | Self::Restart | Self::NodeRemoval)
    }

    /// Returns the step that a hold's status reports. An ordinary start is one step there, so that it costs one write.
    pub(super) fn summarized(&self) -> Self {
        match self {
            Self::Rolling(Replacement::Starting(pod)) if is_starting_normally(pod) => {
                Self::Rolling(Replacement::NotReady(pod))
            }
            other => other.clone(),
        }
    }

    /// Returns advice for a replacement that runs without an error and is not ready, or an empty text.
    pub fn lock_hint(&self) -> &'static str {
        let runs_unready = self.pod().is_some_and(|pod| {
            pod.phase == PodPhase::Running && pod.ready_since.is_none() && pod.problem.is_none()
        });
        if runs_unready {
            "; if the replacement waits for a lock of this pod, set belay.dev/handover: \"Off\""
        } else {
            ""
        }
    }

    /// Returns whether the API server has rejected the replacement pod.
    pub(super) fn is_refused(&self) -> bool {
        matches!(self.replacement(), Some(Replacement::Refused(_)))
    }

    /// Returns a stable identifier for metrics and conditions.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Unobserved => "RolloutNotObserved",
            Self::Rolling(replacement) | Self::SurgePod { replacement, .. } => replacement.reason(),
            Self::Rollout => "ReleaseUnderWay",
            Self::Restart => "AwaitingRestart",
            Self::NodeRemoval => node_removal::AWAITED,
            Self::Surge => "AwaitingSurge",
            Self::Detach => "AwaitingDetach",
            Self::Turn => "AwaitingTurn",
            Self::EndpointRemoval => "AwaitingEndpointRemoval",
        }
    }

    /// Returns when the replacement pod becomes available, if that is known.
    pub fn available_at(&self) -> Option<Timestamp> {
        match self.replacement()? {
            Replacement::AvailableAt(_, at) => Some(at),
            _ => None,
        }
    }

    /// Returns what to report. If the workload has become `unsupported`, or the API server rejects Belay's write with the
    /// `refusal`, and that prevents this step, the report has that cause.
    pub(crate) fn report(
        &self,
        workload: &Workload<'_>,
        unsupported: Option<Unsupported>,
        refusal: Option<&str>,
    ) -> Report {
        // Pausing changes the spec. Until that change is observed, it is unknown whether a replacement exists.
        let unsupported = unsupported.filter(|_| workload.deployment.is_observed());
        let awaits_write = matches!(self, Self::Restart | Self::Surge | Self::Detach);
        let is_paused = *self == Self::Unobserved && unsupported == Some(Unsupported::Paused);

        let (reason, message, is_write_rejected) = match (unsupported, refusal) {
            (Some(why), _) if awaits_write || is_paused => ("HandoverBlocked", why.advice(), false),
            (None, Some(refusal)) if awaits_write => (self.reason(), refusal.to_owned(), true),
            _ => (self.reason(), self.describe(workload), self.is_refused()),
        };
        Report {
            reason,
            message,
            is_write_rejected,
        }
    }

    /// Describes what the hold is waiting for. The text follows `holding <pod>: ` in a denial.
    pub fn describe(&self, workload: &Workload<'_>) -> String {
        let deployment = workload.deployment;
        let name = deployment.title();

        match self {
            Self::Unobserved => format!("waiting for {name} to start rolling out its latest spec"),
            Self::Rolling(replacement) => replacement.describe(workload),
            Self::Rollout => format!("waiting for the current rollout of {name} to complete"),
            Self::Restart if deployment.strategy == Strategy::Recreate => {
                format!(
                    "waiting for Belay to restart {name}; strategy Recreate stops this pod first"
                )
            }
            Self::Restart => format!("waiting for Belay to restart {name} to replace this pod"),
            Self::NodeRemoval => format!(
                "waiting for the node to be cordoned, because a restart of {name} stops this pod first (strategy Recreate)"
            ),
            Self::Surge => format!("waiting for Belay to add a surge replica to {name}"),
            Self::Detach => {
                format!("waiting for Belay to detach this pod, so that {name} starts a replacement")
            }
            Self::SurgePod {
                replacement,
                serving,
                floor,
            } => {
                let pods = if *floor == 1 {
                    "other pod is"
                } else {
                    "other pods are"
                };
                format!(
                    "{}; this pod keeps serving until {floor} {pods} available (now {serving})",
                    replacement.describe(workload)
                )
            }
            Self::Turn => {
                "enough other pods are available; waiting for Belay to release this pod".to_owned()
            }
            Self::EndpointRemoval => {
                "the replacement pod is available; waiting for this pod to leave its Services"
                    .to_owned()
            }
        }
    }
}
