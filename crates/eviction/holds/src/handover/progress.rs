//! Decides for how long a handover is known to make progress.
//!
//! Each observation is evidence for a limited time. A state that is not listed here is not progress.

use jiff::{SignedDuration, Timestamp};

use super::awaited::Awaited;
use super::plan::Outlook;
use super::situation::Workload;
use super::{default_policy, min_ready, startup};
use crate::node_removal::NodeRemoval;
use crate::policy::{DEFAULT_READINESS_DEADLINE_SECONDS, Settings};
use crate::view::{Gate, PodPhase, PodView, STALL_WAIT, Starting};

/// How long a rejection must last. It covers one retry of Belay's write, and an admission webhook that restarts. With
/// the client's next retry, the eviction is allowed after about 30 seconds.
pub const REJECTED_WAIT: SignedDuration = SignedDuration::from_secs(25);

/// How long an unschedulable replacement waits for an autoscaler's reaction if the workload has other available pods.
/// Karpenter and Cluster Autoscaler both look for such pods within 10 seconds.
const AUTOSCALER_WAIT: SignedDuration = SignedDuration::from_secs(30);

/// How long a handover of the default policy can stand still while it prolongs the outage of a stranded pod.
const STRANDED_WAIT: SignedDuration = SignedDuration::from_secs(15);

/// Returns how long a handover can stand still. `yields` is whether it must progress, and another pod is stranded.
pub fn stall_wait(is_unschedulable: bool, is_last_pod: bool, yields: bool) -> SignedDuration {
    if yields {
        STRANDED_WAIT
    } else if is_unschedulable && !is_last_pod {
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

/// Adds a duration to a time. Returns `Timestamp::MAX` on overflow.
pub(super) fn later(time: Timestamp, duration: SignedDuration) -> Timestamp {
    time.saturating_add(duration).unwrap_or(Timestamp::MAX)
}

impl Handover<'_> {
    /// Returns until when the handover makes progress if nothing changes.
    pub(super) fn progresses_until(&self, outlook: Outlook, now: Timestamp) -> Timestamp {
        let initial_wait_ends = later(self.requested_at, self.stall_wait(outlook));

        // All pods count, because a hold can wait for a rollout, or for the handover of another pod.
        self.workload
            .active_pods()
            .filter(|pod| pod.uid != self.victim.uid)
            .map(|pod| self.pod_progresses_until(pod, outlook, now))
            .chain(self.step_progresses_until())
            .fold(initial_wait_ends, Timestamp::max)
    }

    pub(super) fn must_progress(&self) -> bool {
        default_policy::must_progress(self.workload, self.settings, self.victim)
    }

    fn stall_wait(&self, outlook: Outlook) -> SignedDuration {
        let is_unschedulable = self.awaited.pod().is_some_and(|pod| pod.unschedulable);
        stall_wait(is_unschedulable, self.is_last_pod, self.yields(outlook))
    }

    /// Returns whether the hold must progress, and delays the return of a node that a stranded pod may need.
    fn yields(&self, outlook: Outlook) -> bool {
        let removal = self.workload.removal_of(self.victim);
        let can_return = removal.is_some_and(NodeRemoval::can_return);
        self.must_progress() && can_return && outlook.stranded_since.is_some()
    }

    /// Returns whether the scheduler has rejected the replacement pod, or a scheduling gate holds it.
    pub(super) fn is_replacement_unschedulable(&self) -> bool {
        self.awaited
            .pod()
            .is_some_and(|pod| pod.unschedulable || starting(pod).gate == Some(Gate::Scheduling))
    }

    /// Returns the time by which Belay, an autoscaler or a Kubernetes controller must have taken the next step, or
    /// `None` if the replacement pod exists or no step follows.
    fn step_progresses_until(&self) -> Option<Timestamp> {
        let is_given_up = self.awaited == Awaited::Detach
            && default_policy::follows_failure(self.workload, self.settings, self.requested_at);
        if self.awaited.pod().is_some() || is_given_up {
            return None;
        }

        let stalls_at = later(self.step_since, STALL_WAIT);

        // The next pod can need the quota of a terminating pod, or wait for it because the strategy is Recreate.
        // Once that pod is gone, the ReplicaSet needs time to retry. `REJECTED_WAIT` limits that.
        let may_await_shutdown = self.workload.has_terminating_pod() || self.awaited.is_refused();
        match self.workload.deployment.template.grace_period_seconds {
            Some(seconds) if may_await_shutdown => {
                Some(later(stalls_at, SignedDuration::from_secs(seconds)))
            }
            _ => Some(stalls_at),
        }
    }

    /// Returns until when the state of one pod is evidence of progress.
    fn pod_progresses_until(&self, pod: &PodView, outlook: Outlook, now: Timestamp) -> Timestamp {
        let ready_seconds = min_ready::required_seconds(self.workload.deployment);
        if let Some(available_at) = pod.available_at(ready_seconds) {
            // A pod that becomes available is followed by the next pod of a rollout, or by the next pod's turn.
            return later(available_at, self.stall_wait(outlook));
        }

        let starting = starting(pod);
        if pod.node.is_none() {
            let expects_node =
                starting.is_nominated || (pod.unschedulable && outlook.is_node_being_added);
            if expects_node {
                return Timestamp::MAX;
            }
            return later(self.unscheduled_since(pod), self.stall_wait(outlook));
        }

        // The init container or the readiness probe may be waiting for the stranded pod, which is waiting for this node.
        let may_wait_for_neighbor = starting.init_container.is_some() || self.yields(outlook);
        let may_deadlock = may_wait_for_neighbor && outlook.is_neighbor_stranded(now);
        if may_deadlock || starting.is_failing {
            return later(starting.since, self.scheduled_stall_wait(outlook));
        }
        if pod.phase == PodPhase::Pending && outlook.is_pulling_image {
            return Timestamp::MAX;
        }

        if self.must_progress() {
            let expected = startup::expected(self.workload, self.victim, now);
            return later(
                starting.since,
                expected.max(self.scheduled_stall_wait(outlook)),
            );
        }
        self.startup_deadline(pod, &starting)
    }

    /// Returns how long a pod that has a node can stand still.
    fn scheduled_stall_wait(&self, outlook: Outlook) -> SignedDuration {
        stall_wait(false, self.is_last_pod, self.yields(outlook))
    }

    /// Returns by when a scheduled pod that shows no problem must be ready.
    fn startup_deadline(&self, pod: &PodView, starting: &Starting) -> Timestamp {
        let timeout = self.settings.readiness_deadline_seconds;

        // A load balancer opens a readiness gate, so the held pod's startup does not show how long that takes.
        let has_readiness_gate = starting.gate == Some(Gate::Readiness);
        // A last pod is kept without progress too, and its stall must be reported.
        let requests_long_wait = timeout > DEFAULT_READINESS_DEADLINE_SECONDS && !self.is_last_pod;
        if !has_readiness_gate
            && !requests_long_wait
            && let Some(allowance) = self.workload.startup_allowance(self.victim)
        {
            return later(starting.since, allowance);
        }

        let is_replacement = self
            .awaited
            .pod()
            .is_some_and(|replacement| replacement.uid == pod.uid);
        if is_replacement {
            Timestamp::MAX
        } else {
            later(starting.since, SignedDuration::from_secs(timeout.into()))
        }
    }

    /// The eviction of an earlier pod creates another unschedulable pod, which must not restart the wait.
    fn unscheduled_since(&self, pod: &PodView) -> Timestamp {
        if !pod.unschedulable {
            return pod.created_at;
        }
        self.workload
            .active_pods()
            .filter(|other| other.unschedulable)
            .map(|other| other.created_at)
            .fold(pod.created_at, Timestamp::min)
    }
}

/// Returns the state of the pod's startup. If the view has none, assumes that it started when the pod was created.
fn starting(pod: &PodView) -> Starting {
    match pod.startup.underway() {
        Some(starting) => starting.clone(),
        None => Starting {
            since: pod.created_at,
            is_failing: pod.problem.is_some(),
            ..Starting::default()
        },
    }
}
