//! Decides when a hold ends before its deadline. The rules are those of the controller and the webhook, and this module
//! only collects their input.

use belay_holds::handover::wait::{self, Evidence, REJECTED_WAIT, STALL_WAIT, WaitReason};
use belay_holds::order::{Activity, Cause, Group, Neighbor};
use belay_scheduler::drain::{NodeIndex, PodIndex};

use super::Run;
use super::eviction::Denial;
use super::health::{Removal, Stage};
use super::queue::EventKind;

pub(super) const REJECTED_SECONDS: u64 = REJECTED_WAIT.as_secs().unsigned_abs();
pub(super) const STALL_SECONDS: u64 = STALL_WAIT.as_secs().unsigned_abs();

impl Run<'_> {
    /// Records that the handovers of the pod's workload make progress for this long.
    pub(super) fn note_progress(&mut self, pod: PodIndex, seconds: u64) {
        let until = &mut self.handover_progress[self.inventory.pod(pod).workload];
        *until = (*until).max(self.now + seconds);
    }

    /// Records that the webhook holds a pod on its node.
    pub(super) fn note_hold(&mut self, pod: PodIndex) {
        if let Stage::Bound(node) = self.replica(pod).stage {
            self.drains
                .active
                .entry(node)
                .and_modify(|drain| drain.has_held = true);
        }
    }

    /// Records a new pod's `startup` as progress. If the pod becomes ready, the next handover also gets time to start.
    pub(super) fn note_startup(&mut self, pod: PodIndex, startup: u64) {
        let seconds = if self.inventory.becomes_ready(pod) {
            startup + STALL_SECONDS
        } else {
            2 * startup
        };
        self.note_progress(pod, seconds.max(STALL_SECONDS));
    }

    /// Schedules a check of each hold for the first second in which it can lose its reason.
    pub(super) fn schedule_hold_checks(&mut self) {
        let checks: Vec<(PodIndex, u64)> = self
            .denied
            .iter()
            .filter_map(|(pod, denial)| self.next_check(pod, denial).map(|second| (pod, second)))
            .collect();

        for (pod, second) in checks {
            let scheduled = self.replica_mut(pod).hold_check.replace(second);
            if scheduled != Some(second) {
                self.schedule(second, pod, EventKind::HoldCheck);
            }
        }
    }

    /// Ends the pod's hold if it has no reason.
    pub(super) fn check_hold(&mut self, pod: PodIndex) {
        let now = self.now;
        self.replica_mut(pod)
            .hold_check
            .take_if(|second| *second <= now);

        match self.denied.get(pod) {
            Some(Denial::Handover { .. }) if wait::reason(&self.evidence(pod)).is_none() => {
                self.release_handover(pod);
            }
            Some(Denial::Members) => self.check_budgets(pod),
            Some(Denial::Pinned) if !self.is_evicted_later(pod) => self.check_policy(pod),
            _ => {}
        }
    }

    /// Returns the first second in which a hold can lose its reason, or `None` if only another event can end it.
    fn next_check(&self, pod: PodIndex, denial: Denial) -> Option<u64> {
        match denial {
            Denial::Handover { deadline, .. } => {
                let second = match wait::reason(&self.evidence(pod)) {
                    None => self.now,
                    Some(WaitReason::Progress) => self.progresses_until(pod),
                    Some(WaitReason::LastPod) => {
                        self.neighbor_stranded_at(pod).filter(|at| *at > self.now)?
                    }
                    Some(WaitReason::Budget | WaitReason::Policy) => return None,
                };
                (second < deadline).then_some(second)
            }
            Denial::Members => Some(self.member_hold_ends(pod).unwrap_or(self.now)),
            Denial::Pinned => (!self.is_evicted_later(pod)).then_some(self.now),
            _ => None,
        }
    }

    /// Returns what the controller would know about a pod that is held for a handover.
    pub(super) fn evidence(&self, pod: PodIndex) -> Evidence {
        let facts = self.inventory.pod(pod);
        let makes_progress = self.now < self.progresses_until(pod);

        Evidence {
            // A hold without an eviction request delays no drain, so no stall ends it.
            policy_waits: self.protection(pod).is_some()
                || self
                    .handover_of(pod)
                    .is_some_and(|handover| !handover.ends_if_blocked),
            makes_progress,
            must_progress: self.must_progress(pod),
            budget_denies: self.is_denied_by_budgets(pod),
            is_last_pod: self.is_last_pod(pod),
            is_unschedulable: self.replica(pod).is_surge_unschedulable,
            expects_capacity: !makes_progress && self.matches_cordoned_node(pod),
            is_excluded_by_own_pods: !makes_progress
                && self.state.has_self_anti_affinity(pod)
                && self.usable_nodes(pod).is_empty(),
            deadline_seconds: facts.handover.map_or(0, |handover| handover.limit_seconds),
            has_autoscaler: self
                .drain_of(pod)
                .is_some_and(|drain| drain.strategy.uses_node_pools || drain.strategy.scales_down),
            is_neighbor_stranded: !makes_progress
                && self
                    .neighbor_stranded_at(pod)
                    .is_some_and(|at| at <= self.now),
            ..Evidence::default()
        }
    }

    fn is_last_pod(&self, pod: PodIndex) -> bool {
        // A replacement on the drained node does not complete every handover, but it serves.
        let has_serving_replacement = self.inventory.becomes_ready(pod)
            && self.denied.get(pod).is_some_and(Denial::has_surge_pod);
        self.health.ready_pods(self.inventory.pod(pod).workload) <= 1 && !has_serving_replacement
    }

    /// Returns whether the pod's replacement could use a cordoned node other than the pod's own.
    fn matches_cordoned_node(&self, pod: PodIndex) -> bool {
        self.usable_nodes(pod).into_iter().any(|node| {
            self.state.is_cordoned(node) && self.replica(pod).stage != Stage::Bound(node)
        })
    }

    /// Returns the nodes that the pod's replacement could use if they were uncordoned and had capacity.
    fn usable_nodes(&self, pod: PodIndex) -> Vec<NodeIndex> {
        if !self.state.has_self_anti_affinity(pod) {
            return self.state.matching_nodes(pod, &[]);
        }

        let mut own_nodes = Vec::new();
        for &member in self.siblings(pod) {
            if let Stage::Bound(node) = self.replica(member).stage
                && !self.terminations.contains(member, node)
            {
                own_nodes.push(node);
            }
            if let Some(Denial::Handover { surge, .. }) = self.denied.get(member) {
                own_nodes.extend(surge);
            }
        }
        self.state.matching_nodes(pod, &own_nodes)
    }

    /// Returns the second in which the pod's handover is treated as stalled, unless it makes further progress.
    fn progresses_until(&self, pod: PodIndex) -> u64 {
        let replica = self.replica(pod);
        let after_request = replica.held_since.map_or(0, |since| since + STALL_SECONDS);
        let after_progress = self.handover_progress[self.inventory.pod(pod).workload];

        // Both times include `STALL_SECONDS`, but this pod's wait can be shorter.
        let can_return = self.drain_of(pod).is_some_and(|drain| !drain.erases_node);
        let yields =
            self.must_progress(pod) && can_return && self.neighbor_stranded_at(pod).is_some();
        let stall = wait::stall_wait(
            replica.is_surge_unschedulable,
            self.is_last_pod(pod),
            yields,
        )
        .as_secs()
        .unsigned_abs();
        after_request
            .max(after_progress)
            .saturating_sub(STALL_SECONDS - stall)
    }

    /// Returns when a pod of another workload from the same node, or from a node that can return, has been
    /// unschedulable for too long.
    fn neighbor_stranded_at(&self, pod: PodIndex) -> Option<u64> {
        let Stage::Bound(node) = self.replica(pod).stage else {
            return None;
        };
        let workload = self.inventory.pod(pod).workload;
        let uncordons = self.drain_of(pod).is_some_and(|drain| !drain.erases_node);
        let is_in_drain = |removal: Removal| {
            removal.node == node || (uncordons && self.state.is_cordoned(removal.node))
        };

        self.replacements
            .unplaced
            .iter()
            .filter(|other| self.inventory.pod(**other).workload != workload)
            .map(|other| self.replica(*other))
            .filter(|neighbor| neighbor.removal.is_some_and(is_in_drain))
            .map(|neighbor| neighbor.created + STALL_SECONDS)
            .min()
    }

    /// Returns whether the pod is pinned to its node, and the webhook holds it for another pod on that node.
    pub(super) fn is_evicted_later(&self, pod: PodIndex) -> bool {
        let replica = self.replica(pod);
        let Some(last_pod) = self.inventory.pod(pod).pinned else {
            return false;
        };
        if !replica.is_ready {
            return false;
        }
        let Stage::Bound(node) = replica.stage else {
            return false;
        };
        let Some(drain) = self.drains.active.get(&node) else {
            return false;
        };

        drain
            .remaining
            .iter()
            .filter(|other| **other != pod)
            .filter_map(|other| self.active_neighbor(*other, node, drain.has_held))
            .any(|neighbor| last_pod.waits_for(neighbor, drain.order))
    }

    /// Describes a pod that is held. If the webhook `has_held` a pod of the node, a terminating pod counts too.
    fn active_neighbor(&self, pod: PodIndex, node: NodeIndex, has_held: bool) -> Option<Neighbor> {
        let activity = if self.terminations.contains(pod, node) {
            if !has_held {
                return None;
            }
            Activity::Terminating
        } else {
            match self.denied.get(pod)? {
                Denial::Handover { .. } | Denial::Detached => Activity::Held(Cause::Handover),
                Denial::Busy | Denial::Members => Activity::Held(Cause::Busy),
                _ => return None,
            }
        };

        Some(Neighbor {
            activity,
            group: Group::Regular,
            is_pinned: self.inventory.pod(pod).needs_own_node,
        })
    }
}
