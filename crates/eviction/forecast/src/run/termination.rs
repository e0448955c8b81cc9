//! Decides when a deleted pod is gone, and reports the pods that never terminate.

use belay_holds::evictors::StuckPods;
use belay_scheduler::drain::{NodeIndex, PodIndex};
use foldhash::HashSet;

use super::Run;
use super::health::Cause;
use super::queue::EventKind;
use crate::facts::Termination;
use crate::findings::Description;
use crate::report::{FindingReason, LongestWait, PodOutcome, Severity};
use crate::{advice, messages};

/// How long after its grace period a client that skips stuck pods continues.
const SKIP_SECONDS: u64 = 60;

/// The pods that are terminating, and how long the drains wait for them.
#[derive(Default)]
pub(super) struct Terminations {
    /// Each pod with its node, because a pod and its replacement can terminate concurrently.
    pub(super) pods: HashSet<(PodIndex, NodeIndex)>,
    /// Replaces the client's rule for pods that never finish terminating.
    pub(super) stuck_pods: Option<StuckPods>,
    pub(super) longest_wait: Option<LongestWait>,
}

impl Terminations {
    /// Returns whether the pod, or one of its replacements, is terminating on this node.
    pub(super) fn contains(&self, pod: PodIndex, node: NodeIndex) -> bool {
        self.pods.contains(&(pod, node))
    }
}

impl Run<'_> {
    /// Waits for a pod that was terminating before its node's drain.
    pub(super) fn await_terminating(&mut self, pod: PodIndex, node: NodeIndex) {
        self.record_terminating(pod, node, Cause::Evicted);
        let grace_ends = self.stop_seconds(pod).max(self.now);
        self.schedule_termination(pod, node, Cause::Evicted, grace_ends);
    }

    /// Schedules the end of a pod's termination. Call this before the pod's generation changes.
    ///
    /// If the pod would outlast its drain, the forecast continues as if the pod were gone.
    pub(super) fn schedule_termination(
        &mut self,
        pod: PodIndex,
        node: NodeIndex,
        cause: Cause,
        grace_ends: u64,
    ) {
        self.terminations.pods.insert((pod, node));

        let termination = if self.replica(pod).is_original() {
            &self.inventory.pod(pod).termination
        } else {
            &Termination::Normal
        };
        if matches!(termination, Termination::Finalizer(_)) {
            self.report_termination(
                Severity::Warning,
                pod,
                FindingReason::UnknownFinalizer,
                node,
                false,
            );
        }

        let gone = if termination.is_stuck() {
            self.give_up_on(pod, node, grace_ends)
        } else {
            self.assume_exit(pod, node, cause, grace_ends)
        };
        let gone = gone.max(self.now);
        self.replica_mut(pod).gone_at = gone;
        self.schedule(gone, pod, EventKind::Gone(node));
    }

    /// Frees the capacity and the quota of a pod that is gone, and creates a replacement that has waited for that.
    pub(super) fn finish_termination(&mut self, pod: PodIndex, node: NodeIndex) {
        self.terminations.pods.remove(&(pod, node));
        self.state.remove(pod, node);
        self.release_quota(pod);

        if let Some(drain) = self.drains.active.get_mut(&node) {
            drain.remaining.remove(&pod);
            let seconds = self.now - drain.start;
            self.keep_longest_wait(pod, seconds);
        }

        // The replacement can already be terminating on another node.
        if self.replica(pod).terminating_on == Some(node) {
            self.replica_mut(pod).terminating_on = None;
            self.create(pod);
        }
        self.retry_disks();
        self.retry_operators();
    }

    /// Records a drain's wait for the pod, if it is the longest so far.
    fn keep_longest_wait(&mut self, pod: PodIndex, seconds: u64) {
        let longest = self
            .terminations
            .longest_wait
            .as_ref()
            .map(|wait| wait.seconds);
        if seconds <= longest.unwrap_or(0) {
            return;
        }

        let inventory = self.inventory;
        let facts = inventory.pod(pod);
        self.terminations.longest_wait = Some(LongestWait {
            pod: inventory.pod_name(pod),
            seconds,
            busy_rule: facts.busy.as_ref().map(|busy| busy.rule.clone()),
        });
    }

    /// Reports a pod that never terminates, if its node is draining. Returns the second in which the simulated drain
    /// stops waiting for the pod, or `grace_ends` if there is no such limit.
    fn give_up_on(&mut self, pod: PodIndex, node: NodeIndex, grace_ends: u64) -> u64 {
        let facts = self.inventory.pod(pod);
        let Some(drain) = self.drains.active.get_mut(&node) else {
            return grace_ends;
        };
        let is_unreachable = facts.termination == Termination::Unreachable;
        let is_skipped = match self
            .terminations
            .stuck_pods
            .unwrap_or(drain.strategy.stuck_pods)
        {
            StuckPods::Waits => false,
            StuckPods::SkipsOnUnreachableNodes => is_unreachable,
            StuckPods::Skips => true,
        };

        let (severity, gone) = if is_skipped {
            (Severity::Warning, grace_ends + SKIP_SECONDS)
        } else {
            drain.fail();
            let gone = match drain.timeout {
                Some(timeout) => drain.start.saturating_add(timeout),
                None => grace_ends,
            };
            (Severity::Blocked, gone)
        };

        let is_certain = facts.is_terminating || is_unreachable;
        self.report_termination(
            severity,
            pod,
            FindingReason::PodNeverTerminates,
            node,
            is_certain,
        );
        self.replica_mut(pod).is_certain = false;
        if !is_skipped {
            self.set_outcome(pod, PodOutcome::Blocked);
        }
        gone
    }

    fn report_termination(
        &mut self,
        severity: Severity,
        pod: PodIndex,
        reason: FindingReason,
        node: NodeIndex,
        is_certain: bool,
    ) {
        let inventory = self.inventory;
        let termination = &inventory.pod(pod).termination;
        self.describe(pod, reason, || Description {
            message: messages::termination(&inventory.pod_name(pod), termination),
            fix: advice::termination(termination),
        });
        self.report_as(severity, pod, reason, node, is_certain);
    }
}
