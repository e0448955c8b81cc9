//! Decides for how long a handover is known to make progress.
//!
//! Each observation is evidence for a limited time. A state that is not listed here is not progress.

use jiff::{SignedDuration, Timestamp};

use super::awaited::Awaited;
use super::min_ready;
use super::plan::Outlook;
use super::situation::{Replacement, Workload};
use crate::policy::{DEFAULT_READINESS_DEADLINE_SECONDS, Settings};
use crate::view::{Gate, PodPhase, PodView, STALL_WAIT, Starting};

/// How long a rejection must last. It covers one retry of Belay's write, and an admission webhook that restarts. With
/// the client's next retry, the eviction is allowed after about 30 seconds.
pub const REJECTED_WAIT: SignedDuration = SignedDuration::from_secs(25);

/// How long an unschedulable replacement waits for an autoscaler's reaction if the workload has other available pods.
/// Karpenter and Cluster Autoscaler both look for such pods within 10 seconds.
const AUTOSCALER_WAIT: SignedDuration = SignedDuration::from_secs(30);

/// Returns how long a handover can stand still.
pub fn stall_wait(is_unschedulable: bool, is_last_pod: bool) -> SignedDuration {
    if is_unschedulable && !is_last_pod {
        AUTOSCALER_WAIT
    } else {
        STALL_WAIT
    }
}

/// The state of one held pod's handover.
pub(super) struct Handover<'a> {
    pub(super) workload: &'a Workload<'a>,
    pub(super) settings: &'a Settings,
    pub(super) victim: &'a PodView,
    pub(super) awaited: Awaited<'a>,
    /// When the eviction was first requested.
    pub(super) requested_at: Timestamp,
    /// Since when the hold has waited for the same step.
    pub(super) step_since: Timestamp,
    /// The workload has no other available pod that is not released.
    pub(super) is_last_pod: bool,
}

pub(super) fn later(time: Timestamp, duration: SignedDuration) -> Timestamp {
    time.saturating_add(duration).unwrap_or(Timestamp::MAX)
}

impl Handover<'_> {
    /// Returns until when the handover makes progress if nothing changes.
    pub(super) fn progresses_until(&self, outlook: Outlook, now: Timestamp) -> Timestamp {
        // All pods count, because a hold can wait for a rollout, or for the handover of another pod.
        let pods = self
            .workload
            .active_pods()
            .filter(|pod| pod.uid != self.victim.uid);
        let evidence = pods
            .map(|pod| self.pod_progresses_until(pod, outlook, now))
            .chain(self.step_progresses_until());
        evidence.fold(later(self.requested_at, self.stall_wait()), Timestamp::max)
    }

    fn stall_wait(&self) -> SignedDuration {
        stall_wait(
            self.awaited.pod().is_some_and(|pod| pod.unschedulable),
            self.is_last_pod,
        )
    }

    /// Returns whether the scheduler has rejected the replacement pod, or a scheduling gate holds it.
    pub(super) fn is_replacement_unschedulable(&self) -> bool {
        self.awaited
            .pod()
            .is_some_and(|pod| pod.unschedulable || starting(pod).gate == Some(Gate::Scheduling))
    }

    /// Returns whether the containers of the replacement pod have run.
    pub(super) fn has_replacement_started(&self) -> bool {
        match self.awaited {
            Awaited::Turn => true,
            // A pod that was already broken is not the surge pod.
            Awaited::SurgePod {
                replacement: Replacement::NotReady(pod),
                ..
            } => pod.created_at >= self.requested_at,
            _ => self
                .awaited
                .pod()
                .is_some_and(|pod| pod.phase == PodPhase::Running),
        }
    }

    /// Returns the time by which Belay, an autoscaler or a Kubernetes controller must have taken the next step.
    fn step_progresses_until(&self) -> Option<Timestamp> {
        if self.awaited.pod().is_some() {
            return None;
        }
        // The next pod can need the quota of a terminating pod, or wait for it because the strategy is Recreate.
        let is_terminating = self
            .workload
            .pods
            .iter()
            .any(|pod| pod.terminating && !pod.is_finished());
        // Once that pod is gone, the ReplicaSet needs time to retry. `REJECTED_WAIT` limits that.
        let is_refused = self.awaited.is_refused();
        let shutdown = self
            .workload
            .deployment
            .template
            .grace_period_seconds
            .filter(|_| is_terminating || is_refused);
        Some(later(
            later(self.step_since, STALL_WAIT),
            SignedDuration::from_secs(shutdown.unwrap_or(0)),
        ))
    }

    fn pod_progresses_until(&self, pod: &PodView, outlook: Outlook, now: Timestamp) -> Timestamp {
        if let Some(available_at) =
            pod.available_at(min_ready::required_seconds(self.workload.deployment))
        {
            // A pod that becomes available is followed by the next pod of a rollout, or by the next pod's turn.
            return later(available_at, self.stall_wait());
        }
        let starting = starting(pod);
        if pod.node.is_none() {
            return if starting.is_nominated || pod.unschedulable && outlook.is_node_being_added {
                Timestamp::MAX
            } else {
                later(self.unscheduled_since(pod), self.stall_wait())
            };
        }
        // The init container may be waiting for the stranded pod, which is waiting for this node.
        let may_deadlock = starting.init_container.is_some() && outlook.is_neighbor_stranded(now);
        if may_deadlock || starting.is_failing {
            return later(starting.since, STALL_WAIT);
        }
        if pod.phase == PodPhase::Pending && outlook.is_pulling_image {
            return Timestamp::MAX;
        }
        let timeout = self.settings.readiness_deadline_seconds;
        // A load balancer opens a readiness gate, so the held pod's startup does not show how long that takes.
        let allowance = self
            .workload
            .startup_allowance(self.victim)
            .filter(|_| starting.gate != Some(Gate::Readiness));
        match allowance.filter(|_| timeout <= DEFAULT_READINESS_DEADLINE_SECONDS) {
            Some(allowance) => later(starting.since, allowance),
            None if self
                .awaited
                .pod()
                .is_some_and(|replacement| replacement.uid == pod.uid) =>
            {
                Timestamp::MAX
            }
            None => later(starting.since, SignedDuration::from_secs(timeout.into())),
        }
    }

    /// The eviction of an earlier pod creates another unschedulable pod, which must not restart the wait.
    fn unscheduled_since(&self, pod: &PodView) -> Timestamp {
        let others = self
            .workload
            .active_pods()
            .filter(|other| pod.unschedulable && other.unschedulable);
        others
            .map(|other| other.created_at)
            .fold(pod.created_at, Timestamp::min)
    }
}

fn starting(pod: &PodView) -> Starting {
    let assumed = || Starting {
        since: pod.created_at,
        is_failing: pod.problem.is_some(),
        ..Starting::default()
    };
    pod.startup.underway().cloned().unwrap_or_else(assumed)
}
