//! The holds of the preset `statefulsets`, and the warning for a drain that needs them.
//!
//! The length of each wait is the webhook's [`Condition::longest_wait`].

use belay_busy_rules::members::Condition;
use belay_scheduler::drain::{NodeIndex, PodIndex};
use jiff::SignedDuration;

use super::Run;
use super::eviction::Denial;
use super::health::Stage;
use crate::findings::Description;
use crate::report::FindingReason;
use crate::{advice, messages};

/// The assumed time that an observed startup omits: creating and scheduling the pod, and truncated timestamps.
const OVERHEAD_SECONDS: u64 = 5;

/// A pod's wait for the other members of its StatefulSet. Both values are seconds of the forecast.
struct MemberWait {
    /// Until when the other members are awaited.
    recovered: u64,
    /// When the hold expires.
    deadline: u64,
}

impl Run<'_> {
    /// Holds the pod if it must wait for another member. Returns whether it does.
    pub(super) fn hold_for_members(&mut self, pod: PodIndex) -> bool {
        if self.member_hold_ends(pod).is_none() {
            return false;
        }

        let now = self.now;
        let replica = self.replica_mut(pod);
        replica.awaits_members_since.get_or_insert(now);
        replica.is_certain = false;
        self.wait(pod, Denial::Members);
        true
    }

    /// Returns the latest time of the first allowed retry, unless a member changes. `None` if the pod is not held.
    pub(super) fn member_hold_ends(&self, pod: PodIndex) -> Option<u64> {
        let MemberWait {
            recovered,
            deadline,
        } = self.member_wait(pod)?;
        let retry = u64::from(self.drain_of(pod)?.strategy.retry_seconds);
        let end = (recovered + OVERHEAD_SECONDS).min(deadline) + retry;
        (end > self.now).then_some(end)
    }

    /// Returns the pod's wait for the other members, which can already be over. `None` if no rule holds the pod for
    /// them, or if every wait ended before the forecast.
    fn member_wait(&self, pod: PodIndex) -> Option<MemberWait> {
        let replica = self.replica(pod);
        if !replica.is_ready {
            return None;
        }
        let limit = self.inventory.pod(pod).member_hold.as_ref()?.limit_seconds;

        let mut latest = None;
        let mut is_stalled = false;
        for &other in self.siblings(pod) {
            // With `OrderedReady`, a member is not created behind one that does not recover.
            let is_never_created = is_stalled && self.replacements.uncreated.contains(&other);
            if other == pod || is_never_created {
                continue;
            }
            latest = latest.max(self.awaited_until(other, pod, limit));
            if !self.replica(other).is_ready {
                is_stalled = true;
            }
        }

        Some(MemberWait {
            recovered: latest?,
            deadline: replica.awaits_members_since.unwrap_or(self.now) + u64::from(limit),
        })
    }

    /// Returns until when `held` waits for `member`. `None` if that time was before the forecast.
    fn awaited_until(&self, member: PodIndex, held: PodIndex, limit: u32) -> Option<u64> {
        let inventory = self.inventory;
        let facts = inventory.pod(member);
        let replica = self.replica(member);

        let needs_held_node = facts.needs_own_node
            && replica.stage == Stage::Unplaced
            && replica
                .removal
                .is_some_and(|removal| self.replica(held).stage == Stage::Bound(removal.node));
        let down_since = replica
            .removal
            .map(|removal| removal.second.max(replica.created));
        let (condition, since) = if replica.is_ready {
            (Condition::Ready, replica.ready_since)
        } else if needs_held_node {
            (Condition::NeedsSameNode, down_since)
        } else {
            let terminating_since = facts.is_terminating.then_some(0);
            (Condition::NotReady, down_since.or(terminating_since))
        };

        let min_ready = inventory.workload_of(member).min_ready_seconds.into();
        let wait = condition
            .longest_wait(min_ready, SignedDuration::from_secs(limit.into()))
            .as_secs()
            .unsigned_abs();
        match (since, facts.readiness_age_seconds) {
            (Some(since), _) => Some(since + wait),
            // The member has had its condition since before the forecast.
            (None, Some(age)) => wait.checked_sub(age.into()).filter(|left| *left > 0),
            (None, None) => (!replica.is_ready).then_some(wait),
        }
    }

    /// Returns whether the pod has a hold that is long enough for one member to become available.
    pub(super) fn hold_covers_recovery(&self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let recovery = inventory.shortest_stop_seconds(pod)
            + inventory.startup_seconds(pod)
            + u64::from(inventory.workload_of(pod).min_ready_seconds);
        let hold = inventory.pod(pod).member_hold.as_ref();
        hold.is_some_and(|hold| recovery <= u64::from(hold.limit_seconds))
    }

    /// Returns whether this eviction can follow that of another member too early. The simulated times do not matter,
    /// because pods can terminate long before their grace period ends.
    pub(super) fn ignores_min_ready(&self, pod: PodIndex) -> bool {
        let workload = self.inventory.workload_of(pod);
        let needs_min_ready = workload.is_stateful_set() && workload.min_ready_seconds > 0;
        if !needs_min_ready || !self.replica(pod).is_ready {
            return false;
        }
        if self
            .drain_of(pod)
            .is_none_or(|drain| drain.strategy.is_drain_command)
        {
            return false;
        }

        let is_protected = self.hold_covers_recovery(pod)
            && self
                .member_wait(pod)
                .is_none_or(|wait| wait.recovered <= self.now);
        let is_removed_member =
            |other: &PodIndex| *other != pod && self.replica(*other).removal.is_some();
        !is_protected && self.siblings(pod).iter().any(is_removed_member)
    }

    /// Reports the shortage that is possible if the members on all draining nodes are evicted with this pod. The
    /// simulation evicts them one at a time, which takes longest, but the webhook can allow simultaneous requests. Only
    /// a budget limits those. Reports nothing for `belay drain`, which checks the other members before each eviction.
    pub(super) fn report_simultaneous_evictions(&mut self, pod: PodIndex, node: NodeIndex) {
        let inventory = self.inventory;
        if inventory.pod(pod).member_hold.is_none() {
            return;
        }
        if self
            .drain_of(pod)
            .is_some_and(|drain| drain.strategy.is_drain_command)
        {
            return;
        }

        let is_requested =
            |other: &&PodIndex| self.replica(**other).is_ready && self.drain_of(**other).is_some();
        let requested = self.siblings(pod).iter().filter(is_requested).count() as u32;
        let together = inventory
            .budgets
            .of(pod)
            .iter()
            .map(|budget| inventory.allowed_evictions(*budget))
            .fold(requested, u32::min);
        if together < 2 {
            return;
        }

        let workload = inventory.pod(pod).workload;
        let downtime = self.awaited_stop_seconds(pod) + inventory.startup_seconds(pod);
        let fewest = self.health.ready_pods(workload) - together;
        for reason in inventory.shortages_with(pod, fewest) {
            self.findings
                .add_possible((workload, reason), std::iter::once(node), fewest, downtime);
        }
    }

    /// Reports a pod that still waits for another member at the client's timeout.
    pub(super) fn report_slow_recovery(&mut self, pod: PodIndex, node: NodeIndex) {
        let Some(hold) = &self.inventory.pod(pod).member_hold else {
            return;
        };
        let Some(timeout) = self.drain_timeout(pod) else {
            return;
        };

        let reason = FindingReason::DrainOutlastsEvictor;
        self.describe(pod, reason, || Description {
            message: messages::recovery_outlasts(&hold.rule, timeout),
            fix: advice::RAISE_TIMEOUT.to_owned(),
        });
        self.report(pod, reason, node, false);
    }
}
