//! Detects workloads with too few ready pods, and replacements that never find a node.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::operators::spans_deployments;
use belay_simulate::drain::{Admission, BudgetIndex, NodeIndex, Obstacle, PodIndex};

use super::Run;
use super::health::{Cause, Stage};
use crate::findings::{Downtime, Key, SHORTAGES};
use crate::report::{FindingReason, PodOutcome, Severity};
use crate::{fixes, messages};

/// The time that would have passed if every pod had stopped immediately.
///
/// A grace period is only an upper bound, so a drain can start while the replacements of earlier drains are starting.
#[derive(Default)]
pub(super) struct FastClock {
    seconds: u64,
    /// The second of the forecast up to which time was counted or skipped.
    position: u64,
}

impl FastClock {
    pub(super) fn now(&self) -> u64 {
        self.seconds
    }

    /// Counts the time that a drain waited for an eviction.
    pub(super) fn advance_to(&mut self, second: u64) {
        self.seconds += second.saturating_sub(self.position);
        self.position = second;
    }

    /// Ignores the time that the previous drain waited for pods to terminate.
    pub(super) fn skip_to(&mut self, second: u64) {
        self.position = second;
    }

    /// Counts the shortest time in which an eviction client can notice that its pods are gone.
    pub(super) fn finish_drain(&mut self) {
        self.seconds += 1;
    }
}

impl Run<'_> {
    /// Reports the shortages that the removal of a ready pod causes.
    pub(super) fn check_downtime(&mut self, pod: PodIndex) {
        let inventory = self.inventory;
        let workload = inventory.pod(pod).workload;
        let Some(removal) = self
            .replica(pod)
            .removal
            .filter(|_| !self.follows_assumed_deletion(workload))
        else {
            return;
        };
        let ready = self.health.ready_pods(workload);
        self.findings.fewest_ready[workload] = self.findings.fewest_ready[workload].min(ready);
        self.check_last_pod(pod);
        self.check_application(workload);
        if let Some(majority) = inventory
            .majority(workload)
            .filter(|majority| ready < *majority)
        {
            self.shortages
                .entry((workload, FindingReason::QuorumLost))
                .or_insert((pod, self.now));
            self.report_removals(
                pod,
                FindingReason::QuorumLost,
                self.is_certainly_below(pod, majority),
            );
        }
        // An eviction never takes a workload below its budget.
        if let Some(budget) = self
            .violated_budget(pod)
            .filter(|_| removal.cause != Cause::Evicted)
        {
            let key = (workload, FindingReason::BelowBudget);
            self.shortages.entry(key).or_insert((pod, self.now));
            self.findings.set_budget(key, budget);
            let is_certain = removal.cause == Cause::NodeDeleted
                && removal.is_certain
                && !inventory.depends_on_inferred_scale(budget);
            self.report(pod, key.1, removal.node, is_certain);
        }
    }

    /// Reports downtime if the removal left the workload without a ready pod, or could have.
    fn check_last_pod(&mut self, pod: PodIndex) {
        let inventory = self.inventory;
        let workload = inventory.pod(pod).workload;
        let Some(reason) = inventory.downtime_reason(pod) else {
            return;
        };
        let is_down = self.health.ready_pods(workload) == 0;
        if is_down {
            self.shortages.insert((workload, reason), (pod, self.now));
        } else if let Some(overlap) = self
            .possible_overlap(pod)
            .filter(|_| !self.hold_covers_recovery(pod))
        {
            let downtime = Downtime::between(inventory.shortest_restart_seconds(pod), overlap);
            self.findings
                .add_downtime((workload, reason), Some(downtime));
            self.findings.fewest_ready[workload] = 0;
        } else {
            return;
        }
        // The fixes add a pod before the drain, when no replacement uses the quota yet.
        self.findings
            .add_rejection(workload, || Admission::new(inventory.model).dry_run(pod));
        self.report_removals(pod, reason, is_down && self.is_certainly_below(pod, 1));
    }

    /// Reports a shortage for each removed pod of the workload.
    fn report_removals(&mut self, pod: PodIndex, reason: FindingReason, is_certain: bool) {
        let inventory = self.inventory;
        for member in inventory.members(inventory.pod(pod).workload) {
            if let Some(removal) = self.replica(*member).removal {
                self.report(*member, reason, removal.node, is_certain);
            }
        }
    }

    /// Returns a budget of the pod that has fewer healthy pods than it requires. An operator's budget is not a measure
    /// of availability.
    fn violated_budget(&self, pod: PodIndex) -> Option<BudgetIndex> {
        let inventory = self.inventory;
        inventory.budgets.of(pod).iter().copied().find(|budget| {
            let object = &inventory.budget(*budget).object;
            inventory
                .counts(*budget)
                .is_some_and(|counts| self.health.healthy_pods(*budget) < counts.desired_healthy)
                && object.operator().is_none()
                && !spans_deployments(&object.metadata.name)
        })
    }

    /// Returns whether a shortage that the removal of `pod` started is over.
    fn has_recovered(&self, (workload, reason): Key, pod: PodIndex) -> bool {
        let ready = self.health.ready_pods(workload);
        match reason {
            FindingReason::QuorumLost => self
                .inventory
                .majority(workload)
                .is_none_or(|majority| ready >= majority),
            FindingReason::BelowBudget => self.violated_budget(pod).is_none(),
            _ => ready > 0,
        }
    }

    /// Returns the length of a shortage that started at `since`, and that the replacement of `pod` ends now.
    fn downtime_since(&self, since: u64, pod: PodIndex) -> Downtime {
        let replica = self.replica(pod);
        let sleep_ends = replica.removal.map_or(0, |removal| {
            removal.second + self.inventory.shortest_stop_seconds(pod)
        });
        Downtime {
            seconds: self.now - since,
            grace_seconds: replica
                .awaited_grace_until
                .saturating_sub(since.max(sleep_ends)),
        }
    }

    /// Ends the shortages of the workload whose pod has just become ready.
    pub(super) fn end_shortages(&mut self, ready: PodIndex) {
        let workload = self.inventory.pod(ready).workload;
        for key in SHORTAGES.map(|reason| (workload, reason)) {
            if let Some(&(_, since)) = self
                .shortages
                .get(&key)
                .filter(|(pod, _)| self.has_recovered(key, *pod))
            {
                self.shortages.remove(&key);
                let downtime = self.downtime_since(since, ready);
                self.findings.add_downtime(key, Some(downtime));
            }
        }
    }

    /// Marks the downtimes that can only end on a node that has just returned. `waiting` could not run until then.
    pub(super) fn mark_awaiting_node(
        &mut self,
        waiting: &[PodIndex],
        returned: &BTreeSet<NodeIndex>,
    ) {
        let inventory = self.inventory;
        for pod in waiting {
            let workload = inventory.pod(*pod).workload;
            let has_returned =
                matches!(self.replica(*pod).stage, Stage::Bound(node) if returned.contains(&node));
            for key in SHORTAGES.map(|reason| (workload, reason)) {
                if has_returned
                    && self.shortages.contains_key(&key)
                    && !self.recovers_without(key, returned)
                {
                    self.findings.mark_awaiting_node(key);
                }
            }
        }
    }

    /// Returns whether the pods that are starting on other nodes end a shortage.
    fn recovers_without(&self, (workload, reason): Key, nodes: &BTreeSet<NodeIndex>) -> bool {
        let inventory = self.inventory;
        let required = match (reason, inventory.majority(workload)) {
            (FindingReason::QuorumLost, Some(majority)) => majority,
            _ => self.health.ready_pods(workload) + 1,
        };

        let elsewhere = inventory.members(workload).iter().filter(|member| {
            inventory.becomes_ready(**member)
                && matches!(self.replica(**member).stage, Stage::Bound(node) if !nodes.contains(&node))
        });
        elsewhere.count() >= required as usize
    }

    /// Reports what has not recovered after the last event. Returns whether a replacement is rejected or lacks a node.
    pub(super) fn report_unrecovered(&mut self, is_outage: bool) -> bool {
        let mut still_short = BTreeSet::new();
        for (key, (pod, since)) in std::mem::take(&mut self.shortages) {
            // A pod of another workload can have ended the shortage of a shared budget.
            let downtime = self
                .has_recovered(key, pod)
                .then(|| self.downtime_since(since, pod));
            self.findings.add_downtime(key, downtime);
            still_short.extend(downtime.is_none().then_some(key.0));
        }
        let mut obstacles: BTreeMap<usize, Obstacle> = BTreeMap::new();
        let mut pods = std::mem::take(&mut self.backlog);
        pods.append(&mut self.unplaced);
        pods.extend(std::mem::take(&mut self.uncreated));
        let mut is_degraded = self.report_rejected();
        for pod in pods {
            let replica = self.replica(pod);
            let Some(removal) = replica
                .removal
                .filter(|removal| removal.cause != Cause::Assumed)
            else {
                continue;
            };
            let key = self.key(pod, FindingReason::NoNodeForReplacement);
            is_degraded = true;
            self.update_row(removal.row, |row, _| {
                if row.outcome != PodOutcome::Blocked {
                    row.outcome = PodOutcome::Pending;
                }
            });
            if replica.stage != Stage::Uncreated {
                let is_pinned =
                    self.inventory.pod(pod).needs_own_node && self.inventory.becomes_ready(pod);
                self.findings
                    .add_unplaced(key.0, is_pinned && self.state.is_cordoned(removal.node));
            }
            let mut is_certain = false;
            let obstacle = (replica.stage != Stage::Uncreated).then(|| {
                *obstacles
                    .entry(key.0)
                    .or_insert_with(|| self.state.obstacle(pod))
            });
            if replica.stage == Stage::Uncreated {
                if self.follows_assumed_deletion(key.0) {
                    continue;
                }
                self.findings.describe(key, || {
                    (
                        messages::LOWER_ORDINAL.to_owned(),
                        fixes::LOWER_ORDINAL.to_owned(),
                    )
                });
            } else if let Some(obstacle) = obstacle.filter(|_| !self.findings.is_described(key)) {
                let refusal = self.explain(pod);
                self.findings.add_obstacle(key.0, || obstacle);
                let fix = fixes::no_node(self.inventory, obstacle, is_outage);
                self.findings
                    .describe(key, || (messages::no_node(&refusal.message), fix));
                is_certain = refusal.is_certain && removal.is_certain;
            }
            // A workload that is spread across failure domains is designed to run without one of them.
            let is_by_design = is_outage
                && matches!(obstacle, None | Some(Obstacle::Volume | Obstacle::Topology))
                && !still_short.contains(&key.0);
            self.report_as(
                if is_by_design {
                    Severity::Warning
                } else {
                    Severity::Downtime
                },
                pod,
                key.1,
                removal.node,
                is_certain,
            );
        }
        is_degraded
    }

    /// Returns the downtime if all ready pods of the workload could still be starting, and no budget prevents that.
    fn possible_overlap(&self, removed: PodIndex) -> Option<u64> {
        let inventory = self.inventory;
        let workload = inventory.pod(removed).workload;
        let now = self.fast_clock.now();
        let mut seconds = u64::MAX;
        for replica in inventory
            .members(workload)
            .iter()
            .map(|pod| self.replica(*pod))
        {
            if replica.is_ready {
                seconds = seconds.min(
                    replica
                        .fast_ready
                        .checked_sub(now)
                        .filter(|left| *left > 0)?,
                );
            }
        }
        let is_allowed = inventory.budgets.of(removed).iter().all(|budget| {
            let healthy = self
                .health
                .healthy_pods(*budget)
                .saturating_sub(self.health.ready_pods(workload));
            inventory.allows(*budget, healthy + 1, true)
        });
        is_allowed.then_some(seconds)
    }

    /// Returns whether a pod of the workload is unready only because the forecast continued after a blocked drain.
    fn follows_assumed_deletion(&self, workload: usize) -> bool {
        self.has_assumed_deletion
            && self
                .inventory
                .members(workload)
                .iter()
                .map(|pod| self.replica(*pod))
                .any(|replica| {
                    !replica.is_ready
                        && replica
                            .removal
                            .is_some_and(|removal| removal.cause == Cause::Assumed)
                })
    }

    /// Returns whether the pods that are certainly removed together with `last` leave fewer than `required` ready pods.
    fn is_certainly_below(&self, last: PodIndex, required: u32) -> bool {
        let inventory = self.inventory;
        let Some(latest) = self.replica(last).removal else {
            return false;
        };
        let is_outage = latest.cause == Cause::NodeDeleted;
        let members = inventory.members(inventory.pod(last).workload);
        let is_certainly_gone = |pod: &PodIndex| match self.replica(*pod).removal {
            _ if self.replica(*pod).is_ready => false,
            Some(removal) => {
                removal.is_certain
                    && removal.second == latest.second
                    && (is_outage || removal.node == latest.node)
            }
            None => inventory.pod(*pod).is_terminating,
        };
        let are_together =
            members.iter().filter(|pod| !is_certainly_gone(pod)).count() < required as usize;
        // Workloads that share a budget race for it.
        let is_predictable = inventory.budgets.of(last).iter().all(|budget| {
            inventory.budget(*budget).pods.len() <= members.len()
                && !inventory.depends_on_inferred_scale(*budget)
        });
        are_together && (is_outage || is_predictable)
    }
}
