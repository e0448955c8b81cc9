//! Decides for how long a handover is known to make progress.
//!
//! Each observation is evidence for a limited time. A state that is not listed here is not progress.

use jiff::{SignedDuration, Timestamp};

use super::awaited::Awaited;
use super::plan::Outlook;
use super::situation::Workload;
use super::{default_policy, min_ready, startup};
use crate::node_removal::NodeRemoval;
use crate::policy::Settings;
use crate::time::{CLIENT_RETRY, COMPONENT_WAIT, STALL_WAIT, later};
use crate::view::{PodPhase, PodView, Starting};

/// How long a rejection must last. It covers one retry of Belay's write, and an admission webhook that restarts. The
/// client's next retry then ends the wait.
pub const REJECTED_WAIT: SignedDuration = COMPONENT_WAIT.saturating_sub(CLIENT_RETRY);

/// How long a handover of the default policy can stand still while it prolongs the outage of a stranded pod.
const STRANDED_WAIT: SignedDuration = SignedDuration::from_secs(15);

/// The end of progress that another controller reports for as long as it lasts.
const UNTIL_DEADLINE: Timestamp = Timestamp::MAX;

/// Returns how long a handover can stand still. `yields` is whether it must progress, and another pod is stranded.
pub fn stall_wait(yields: bool) -> SignedDuration {
    if yields { STRANDED_WAIT } else { STALL_WAIT }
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

impl Handover<'_> {
    /// Returns until when the handover makes progress if nothing changes.
    pub(super) fn progresses_until(&self, outlook: Outlook, now: Timestamp) -> Timestamp {
        let initial_wait_ends = later(self.requested_at, self.stall_wait(outlook));

        // All pods count, because a hold can wait for a rollout, or for the handover of another pod.
        self.workload
            .active_pods()
            .filter(|pod| pod.uid != self.victim.uid)
            .map(|pod| self.pod_progresses_until(pod, outlook, now))
            .chain(self.step_progresses_until(outlook))
            .fold(initial_wait_ends, Timestamp::max)
    }

    pub(super) fn must_progress(&self) -> bool {
        default_policy::must_progress(self.workload, self.victim)
    }

    /// Returns how long the handover can stand still. It yields to a stranded pod that may need the node back.
    fn stall_wait(&self, outlook: Outlook) -> SignedDuration {
        let removal = self.workload.removal_of(self.victim);
        let can_return = removal.is_some_and(NodeRemoval::can_return);
        stall_wait(self.must_progress() && can_return && outlook.stranded_since.is_some())
    }

    /// Returns whether the scheduler has rejected the replacement pod, or a scheduling gate holds it.
    pub(super) fn is_replacement_unschedulable(&self) -> bool {
        self.awaited
            .pod()
            .is_some_and(|pod| pod.unschedulable || starting(pod).is_gated)
    }

    /// Returns the time by which Belay, an autoscaler or a Kubernetes controller must have taken the next step, or
    /// `None` if the replacement pod exists or no step follows.
    fn step_progresses_until(&self, outlook: Outlook) -> Option<Timestamp> {
        let is_retry = self.awaited == Awaited::Detach || self.awaited.is_refused();
        let is_given_up =
            is_retry && default_policy::follows_failure(self.workload, self.requested_at);
        if self.awaited.pod().is_some() || is_given_up {
            return None;
        }

        let stalls_at = later(self.step_since, self.stall_wait(outlook));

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
        let stall = self.stall_wait(outlook);
        if let Some(available_at) = pod.available_at(min_ready::required_seconds(self.workload)) {
            // A pod that becomes available is followed by the next pod of a rollout, or by the next pod's turn.
            return later(available_at, stall);
        }

        let starting = starting(pod);
        let is_awaiting_node =
            starting.is_nominated || (pod.unschedulable && outlook.is_node_being_added);
        let is_pulling = pod.phase == PodPhase::Pending && outlook.is_pulling_image;
        match pod.node {
            None if is_awaiting_node => UNTIL_DEADLINE,
            None => later(self.unscheduled_since(pod), stall),
            Some(_) if starting.is_failing => later(starting.since, stall),
            Some(_) if is_pulling => UNTIL_DEADLINE,
            Some(_) => {
                let expected = startup::expected(self.workload, self.victim, now);
                later(starting.since, expected.max(stall))
            }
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
