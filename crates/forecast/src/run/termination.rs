//! Decides when a deleted pod is gone, and reports the pods that outlast their drain.

use belay_decide::evictors::StuckPods;
use belay_simulate::drain::{NodeIndex, PodIndex};

use super::Run;
use super::health::Cause;
use super::queue::EventKind;
use crate::facts::Termination;
use crate::report::{FindingReason, LongestWait, PodOutcome, Severity};
use crate::{fixes, messages};

/// The longest wait for a pod that the result does not point out.
const USUAL_WAIT_SECONDS: u64 = 5 * 60;

/// How long after its grace period a client that skips stuck pods continues.
const SKIP_SECONDS: u64 = 60;

impl Run<'_> {
    /// Waits for a pod that was terminating before its node's drain.
    pub(super) fn await_terminating(&mut self, pod: PodIndex, node: NodeIndex) {
        self.record_terminating(pod, node, Cause::Evicted);
        let grace_ends = u64::from(self.inventory.pod(pod).grace_seconds).max(self.now);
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
        self.terminating.insert((pod, node));
        let termination = &self.inventory.pod(pod).termination;
        let termination = if self.replica(pod).generation == 0 {
            termination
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
            self.limit_grace(pod, node, cause, grace_ends)
        };
        self.schedule(gone.max(self.now), pod, EventKind::Gone(node));
    }

    pub(super) fn finish_termination(&mut self, pod: PodIndex, node: NodeIndex) {
        self.terminating.remove(&(pod, node));
        self.state.remove(pod, node);
        self.release_quota(pod);
        if let Some(drain) = self.drains.get_mut(&node) {
            drain.remaining.remove(&pod);
            let seconds = self.now - drain.start;
            if seconds
                > self
                    .longest_wait
                    .as_ref()
                    .map_or(USUAL_WAIT_SECONDS, |wait| wait.seconds)
            {
                let busy_rule = self
                    .inventory
                    .pod(pod)
                    .busy
                    .as_ref()
                    .map(|busy| busy.rule.clone());
                self.longest_wait = Some(LongestWait {
                    pod: self.inventory.pod_name(pod),
                    seconds,
                    busy_rule,
                });
            }
        }
        if self
            .replica_mut(pod)
            .terminating_on
            .take_if(|latest| *latest == node)
            .is_some()
        {
            self.create(pod);
        }
    }

    /// Reports a pod that never terminates. Returns when the client stops waiting for it.
    fn give_up_on(&mut self, pod: PodIndex, node: NodeIndex, grace_ends: u64) -> u64 {
        let facts = self.inventory.pod(pod);
        let Some(drain) = self.drains.get_mut(&node) else {
            return grace_ends;
        };
        let is_unreachable = facts.termination == Termination::Unreachable;
        let is_skipped = match self.stuck_pods.unwrap_or(drain.rollout.stuck_pods) {
            StuckPods::Waits => false,
            StuckPods::SkipsOnUnreachableNodes => is_unreachable,
            StuckPods::Skips => true,
        };
        let (severity, gone) = if is_skipped {
            (Severity::Warning, grace_ends + SKIP_SECONDS)
        } else {
            drain.fail();
            (
                Severity::Blocked,
                drain
                    .timeout
                    .map_or(grace_ends, |timeout| drain.start.saturating_add(timeout)),
            )
        };
        self.report_termination(
            severity,
            pod,
            FindingReason::PodNeverTerminates,
            node,
            facts.is_terminating || is_unreachable,
        );
        self.replica_mut(pod).is_certain = false;
        if !is_skipped {
            self.set_outcome(pod, PodOutcome::Blocked);
        }
        gone
    }

    /// Reports a grace period that ends after the client's timeout. Returns the earlier of the two times.
    fn limit_grace(
        &mut self,
        pod: PodIndex,
        node: NodeIndex,
        cause: Cause,
        grace_ends: u64,
    ) -> u64 {
        let Some(drain) = self.drains.get_mut(&node) else {
            return grace_ends;
        };
        if let Some(limit) = drain.rollout.max_grace_seconds {
            return grace_ends.min(self.now + u64::from(limit));
        }
        let Some(timeout) = drain.timeout else {
            return grace_ends;
        };
        if matches!(cause, Cause::Forced | Cause::Assumed) {
            return grace_ends.min(self.now.saturating_add(timeout));
        }
        let (end, forces) = (drain.start.saturating_add(timeout), drain.forces);
        if grace_ends <= end {
            return grace_ends;
        }
        drain.fail();
        let inventory = self.inventory;
        let key = self.key(pod, FindingReason::DrainOutlastsEvictor);
        let grace = u64::from(inventory.pod(pod).grace_seconds);
        self.findings.describe(key, || {
            (
                messages::grace_outlasts(&inventory.pod_name(pod), grace, timeout, forces),
                fixes::RAISE_TIMEOUT.to_owned(),
            )
        });
        // Most pods exit long before their grace period ends.
        self.report_as(
            if forces {
                Severity::Warning
            } else {
                Severity::Blocked
            },
            pod,
            key.1,
            node,
            false,
        );
        end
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
        self.findings.describe(self.key(pod, reason), || {
            (
                messages::termination(&inventory.pod_name(pod), termination),
                fixes::termination(termination),
            )
        });
        self.report_as(severity, pod, reason, node, is_certain);
    }
}
