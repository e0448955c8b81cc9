//! Detects workloads with too few ready pods, and replacements that never find a node.

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::operators::spans_deployments;
use belay_scheduler::drain::{Admission, BudgetIndex, NodeIndex, Obstacle, PodIndex};

use super::Run;
use super::health::{Cause, Removal, Stage};
use crate::findings::{Description, Key, SHORTAGES};
use crate::report::{FindingReason, PodOutcome, Severity};
use crate::{advice, messages};

/// The workloads and applications with too few ready pods, and the clock that shows whether restarts can overlap.
#[derive(Default)]
pub(super) struct Shortages {
    pub(super) ongoing: BTreeMap<Key, OngoingShortage>,
    /// The positions of the applications that had no ready pod at some time.
    pub(super) lost_applications: BTreeSet<usize>,
    pub(super) fast_clock: FastClock,
}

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

/// A time in which a workload has too few ready pods, and that has not ended yet.
#[derive(Clone, Copy)]
pub(super) struct OngoingShortage {
    /// The pod whose removal started it.
    pod: PodIndex,
    since: u64,
}

impl Run<'_> {
    /// Reports the shortages that the removal of a ready pod causes, unless an assumed deletion contributes to them.
    pub(super) fn check_downtime(&mut self, pod: PodIndex) {
        let workload = self.inventory.pod(pod).workload;
        let Some(removal) = self.replica(pod).removal else {
            return;
        };
        if self.follows_assumed_deletion(workload) {
            return;
        }

        let fewest = &mut self.findings.fewest_ready[workload];
        *fewest = (*fewest).min(self.health.ready_pods(workload));

        self.check_last_pod(pod);
        self.check_application(workload);
        self.check_quorum(pod);
        // An eviction never takes a workload below its budget.
        if removal.cause != Cause::Evicted {
            self.check_below_budget(pod, removal);
        }
    }

    /// Reports downtime if the removal left the workload without a ready pod, or could have. Skips a workload that does
    /// not need a ready pod at all times.
    fn check_last_pod(&mut self, pod: PodIndex) {
        let inventory = self.inventory;
        let workload = inventory.pod(pod).workload;
        let Some(reason) = inventory.downtime_reason(pod) else {
            return;
        };

        let key = (workload, reason);
        let is_down = self.health.ready_pods(workload) == 0;
        if is_down {
            self.shortages.ongoing.insert(key, self.new_shortage(pod));
        } else if let Some(overlap) = self.possible_overlap(pod)
            && !self.hold_covers_recovery(pod)
        {
            self.findings.add_downtime(key, Some(overlap));
            self.findings.fewest_ready[workload] = 0;
        } else {
            return;
        }

        // The fixes add a pod before the drain, when no replacement uses the quota yet.
        self.findings
            .add_rejection(workload, || Admission::new(inventory.model).dry_run(pod));
        let is_certain = is_down && self.is_certainly_below(pod, 1);
        self.report_removals(pod, reason, is_certain);
    }

    /// Reports a StatefulSet that the removal left without its majority.
    fn check_quorum(&mut self, pod: PodIndex) {
        let workload = self.inventory.pod(pod).workload;
        let Some(majority) = self.inventory.majority(workload) else {
            return;
        };
        if self.health.ready_pods(workload) >= majority {
            return;
        }

        let reason = FindingReason::QuorumLost;
        let shortage = self.new_shortage(pod);
        self.shortages
            .ongoing
            .entry((workload, reason))
            .or_insert(shortage);
        self.report_removals(pod, reason, self.is_certainly_below(pod, majority));
    }

    /// Reports a workload that the removal left with fewer healthy pods than a budget requires.
    fn check_below_budget(&mut self, pod: PodIndex, removal: Removal) {
        let Some(budget) = self.violated_budget(pod) else {
            return;
        };

        let reason = FindingReason::BelowBudget;
        let key = self.key(pod, reason);
        let shortage = self.new_shortage(pod);
        self.shortages.ongoing.entry(key).or_insert(shortage);
        self.findings.set_budget(key, budget);

        let is_certain = removal.cause == Cause::NodeDeleted
            && removal.is_certain
            && !self.inventory.depends_on_inferred_scale(budget);
        self.report(pod, reason, removal.node, is_certain);
    }

    fn new_shortage(&self, pod: PodIndex) -> OngoingShortage {
        OngoingShortage {
            pod,
            since: self.now,
        }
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
        self.budgets_of(pod).iter().copied().find(|budget| {
            let object = &inventory.budget(*budget).object;
            let is_violated = inventory
                .counts(*budget)
                .is_some_and(|counts| self.health.healthy_pods(*budget) < counts.desired_healthy);
            is_violated && object.operator().is_none() && !spans_deployments(&object.metadata.name)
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

    /// Ends the shortages of the workload whose pod has just become ready.
    pub(super) fn end_shortages(&mut self, ready: PodIndex) {
        let workload = self.inventory.pod(ready).workload;
        for key in SHORTAGES.map(|reason| (workload, reason)) {
            if let Some(&shortage) = self.shortages.ongoing.get(&key)
                && self.has_recovered(key, shortage.pod)
            {
                self.shortages.ongoing.remove(&key);
                self.findings
                    .add_downtime(key, Some(self.now - shortage.since));
            }
        }
    }

    /// Marks the downtimes that can only end on a node that has just returned. `waiting` could not run until then.
    pub(super) fn mark_awaiting_node(
        &mut self,
        waiting: &[PodIndex],
        returned: &BTreeSet<NodeIndex>,
    ) {
        for pod in waiting {
            let has_returned =
                matches!(self.replica(*pod).stage, Stage::Bound(node) if returned.contains(&node));
            if !has_returned {
                continue;
            }

            let workload = self.inventory.pod(*pod).workload;
            for key in SHORTAGES.map(|reason| (workload, reason)) {
                if self.shortages.ongoing.contains_key(&key)
                    && !self.recovers_without(key, returned)
                {
                    self.findings.mark_awaiting_node(key);
                }
            }
        }
    }

    /// Returns whether the pods that are ready or starting on other nodes are enough to end a shortage.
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

    /// Reports what has not recovered after the last event. Returns whether it reported a replacement that is rejected,
    /// is never created or lacks a node.
    pub(super) fn report_unrecovered(&mut self, is_outage: bool) -> bool {
        let still_short = self.close_shortages();

        let mut pods = std::mem::take(&mut self.replacements.backlog);
        pods.append(&mut self.replacements.unplaced);
        pods.extend(std::mem::take(&mut self.replacements.uncreated));

        let mut is_degraded = self.report_rejected();
        is_degraded |= self.report_unattached();
        let mut obstacles: BTreeMap<usize, Obstacle> = BTreeMap::new();
        for pod in pods {
            let replica = self.replica(pod);
            let Some(removal) = replica.removal else {
                continue;
            };
            if removal.cause == Cause::Assumed {
                continue;
            }
            is_degraded = true;
            self.set_outcome_unless_blocked(removal.row, PodOutcome::Pending);

            let workload = self.inventory.pod(pod).workload;
            let survives_outage = is_outage && !still_short.contains(&workload);
            if replica.stage == Stage::Uncreated {
                self.report_uncreated(pod, removal.node, no_node_severity(survives_outage));
                continue;
            }

            let is_pinned =
                self.inventory.pod(pod).needs_own_node && self.inventory.becomes_ready(pod);
            let awaits_own_node = is_pinned && self.state.is_cordoned(removal.node);
            self.findings.add_unplaced(workload, awaits_own_node);

            let obstacle = *obstacles
                .entry(workload)
                .or_insert_with(|| self.state.obstacle(pod));
            let is_certain = self.describe_unplaced(pod, obstacle, is_outage) && removal.is_certain;
            let is_tied_to_domain = matches!(obstacle, Obstacle::Volume | Obstacle::Topology);
            let severity = no_node_severity(survives_outage && is_tied_to_domain);
            let reason = FindingReason::NoNodeForReplacement;
            self.report_as(severity, pod, reason, removal.node, is_certain);
        }
        is_degraded
    }

    /// Records the downtime of each remaining shortage. Returns the workloads that never recover.
    fn close_shortages(&mut self) -> BTreeSet<usize> {
        let mut still_short = BTreeSet::new();
        for (key, OngoingShortage { pod, since }) in std::mem::take(&mut self.shortages.ongoing) {
            let (workload, _) = key;
            // A pod of another workload can have ended the shortage of a shared budget.
            if self.has_recovered(key, pod) {
                self.findings.add_downtime(key, Some(self.now - since));
            } else {
                self.findings.add_downtime(key, None);
                still_short.insert(workload);
            }
        }
        still_short
    }

    /// Reports a StatefulSet's replacement that was never created, because it waits for a lower ordinal.
    fn report_uncreated(&mut self, pod: PodIndex, node: NodeIndex, severity: Severity) {
        if self.follows_assumed_deletion(self.inventory.pod(pod).workload) {
            return;
        }

        let reason = FindingReason::NoNodeForReplacement;
        self.describe(pod, reason, || Description {
            message: messages::LOWER_ORDINAL.to_owned(),
            fix: advice::LOWER_ORDINAL.to_owned(),
        });
        self.report_as(severity, pod, reason, node, false);
    }

    /// Explains why a replacement has no node, and returns whether that is certain. Returns false if the workload's
    /// finding already has an explanation.
    fn describe_unplaced(&mut self, pod: PodIndex, obstacle: Obstacle, is_outage: bool) -> bool {
        let inventory = self.inventory;
        let reason = FindingReason::NoNodeForReplacement;
        if self.findings.is_described(self.key(pod, reason)) {
            return false;
        }

        let refusal = self.explain(pod);
        self.findings
            .add_obstacle(inventory.pod(pod).workload, || obstacle);
        self.describe(pod, reason, || Description {
            message: messages::no_node(&refusal.message),
            fix: advice::no_node(inventory, obstacle, is_outage),
        });
        refusal.is_certain
    }

    /// Returns the downtime if all ready pods of the workload could still be starting, and no budget prevents that.
    fn possible_overlap(&self, removed: PodIndex) -> Option<u64> {
        let inventory = self.inventory;
        let workload = inventory.pod(removed).workload;
        let now = self.shortages.fast_clock.now();

        let mut seconds = u64::MAX;
        for pod in inventory.members(workload) {
            let replica = self.replica(*pod);
            if !replica.is_ready {
                continue;
            }
            if replica.fast_ready <= now {
                return None;
            }
            seconds = seconds.min(replica.fast_ready - now);
        }

        let own_pods = self.health.ready_pods(workload);
        let is_allowed = self.budgets_of(removed).iter().all(|budget| {
            let other_pods = self.health.healthy_pods(*budget).saturating_sub(own_pods);
            inventory.allows(*budget, other_pods + 1, true)
        });
        is_allowed.then_some(seconds)
    }

    /// Returns whether a pod of the workload is unready only because the forecast continued after a blocked drain.
    fn follows_assumed_deletion(&self, workload: usize) -> bool {
        if !self.drains.has_assumed_deletion {
            return false;
        }
        self.inventory.members(workload).iter().any(|pod| {
            let replica = self.replica(*pod);
            !replica.is_ready && replica.is_assumed_deleted()
        })
    }

    /// Returns whether the pods that are certainly removed together with `last` leave fewer than `required` ready pods.
    fn is_certainly_below(&self, last: PodIndex, required: u32) -> bool {
        let inventory = self.inventory;
        let Some(latest) = self.replica(last).removal else {
            return false;
        };

        let members = inventory.members(inventory.pod(last).workload);
        let remaining = members
            .iter()
            .filter(|pod| !self.is_certainly_gone(**pod, latest))
            .count();

        // Workloads that share a budget race for it.
        let is_predictable = self.budgets_of(last).iter().all(|budget| {
            inventory.budget(*budget).pods.len() <= members.len()
                && !inventory.depends_on_inferred_scale(*budget)
        });
        let is_outage = latest.cause == Cause::NodeDeleted;
        remaining < required as usize && (is_outage || is_predictable)
    }

    /// Returns whether a pod is certainly not ready at the time of the removal `latest`.
    fn is_certainly_gone(&self, pod: PodIndex, latest: Removal) -> bool {
        let replica = self.replica(pod);
        if replica.is_ready {
            return false;
        }
        let Some(removal) = replica.removal else {
            return self.inventory.pod(pod).is_terminating;
        };

        let is_outage = latest.cause == Cause::NodeDeleted;
        let is_together =
            removal.second == latest.second && (is_outage || removal.node == latest.node);
        removal.is_certain && is_together
    }
}

/// Returns the severity of a replacement without a node. A workload that is spread across failure domains is designed
/// to run without one of them.
fn no_node_severity(is_by_design: bool) -> Severity {
    if is_by_design {
        Severity::Warning
    } else {
        Severity::Downtime
    }
}
