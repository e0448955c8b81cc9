//! Merges the occurrences of a problem into one finding per workload and reason.

use std::collections::{BTreeMap, BTreeSet};

use belay_simulate::drain::{
    Admission, BudgetIndex, NodeIndex, Obstacle, PodIndex, Rejection, State,
};

use crate::facts::Storage;
use crate::inventory::Inventory;
use crate::query::OutageScope;
use crate::report::{Course, Finding, FindingReason, Impact, ReadyPods, Severity};
use crate::{fixes, messages};

/// The index of a workload, and a reason.
pub(crate) type Key = (usize, FindingReason);

/// The reasons for too few ready pods. Each says more than the ones after it.
pub(crate) const SHORTAGES: [FindingReason; 4] = [
    FindingReason::WebhookLosesBackends,
    FindingReason::NoReplicaLeft,
    FindingReason::QuorumLost,
    FindingReason::BelowBudget,
];

impl FindingReason {
    /// Returns whether this shortage says more than the other one, which a forecast can therefore omit.
    pub(crate) fn implies(self, other: Self) -> bool {
        SHORTAGES
            .iter()
            .skip_while(|reason| **reason != self)
            .skip(1)
            .any(|reason| *reason == other)
    }
}

/// The length of one shortage.
#[derive(Clone, Copy)]
pub(crate) struct Downtime {
    pub(crate) seconds: u64,
    /// The part in which the replacement waits for the grace period of the old pod, after its `preStop` sleep.
    pub(crate) grace_seconds: u64,
}

impl Downtime {
    /// Describes a shortage whose length depends only on how much of its grace period a pod uses.
    pub(crate) fn between(shortest: u64, longest: u64) -> Self {
        Self {
            seconds: longest,
            grace_seconds: longest.saturating_sub(shortest),
        }
    }
}

#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
#[derive(Default)]
struct Entry {
    nodes: BTreeSet<NodeIndex>,
    is_certain: bool,
    /// The worst severity of an occurrence.
    severity: Option<Severity>,
    /// The message and the fix, if they depend on the state at the first occurrence.
    text: Option<(String, String)>,
    /// The text of an occurrence that is only a risk. It is used if there is no other.
    risk_text: Option<(String, String)>,
    /// The budget that the finding is about.
    budget: Option<BudgetIndex>,
    /// The longest time with too few ready pods.
    down_seconds: u64,
    /// The longest such time if pods exit at the start of their grace period.
    seconds_without_grace: u64,
    /// How often that happened in the simulation.
    times: u32,
    total_seconds: u64,
    /// The lowest number of ready pods in any order of the nodes, if the finding depends on that order.
    guaranteed: Option<u32>,
    never_recovers: bool,
    /// The downtime lasts until a drained node returns.
    awaits_node: bool,
    is_immediate: bool,
}

impl Entry {
    fn keep_longest(&mut self, downtime: Downtime) {
        let without_grace = downtime.seconds.saturating_sub(downtime.grace_seconds);
        self.down_seconds = self.down_seconds.max(downtime.seconds);
        self.seconds_without_grace = self.seconds_without_grace.max(without_grace);
    }

    fn grace_seconds(&self) -> u64 {
        if self.never_recovers {
            0
        } else {
            self.down_seconds - self.seconds_without_grace
        }
    }

    /// The scenarios of an outage are alternatives, so their occurrences do not add up. Assumed nodes show no real count.
    fn times_in_one_run(&self, inventory: &Inventory<'_>, outage: Option<OutageScope>) -> u32 {
        if outage.is_some() || inventory.is_cluster_assumed {
            1
        } else {
            self.times
        }
    }
}

/// The findings of a forecast so far.
pub(crate) struct Findings {
    entries: BTreeMap<Key, Entry>,
    /// The findings that are not about a workload.
    pub(crate) others: Vec<Finding>,
    /// The lowest number of ready pods of each workload.
    pub(crate) fewest_ready: Vec<u32>,
    /// For each workload with a replacement pod that found no other node, the first cause.
    obstacles: BTreeMap<usize, Obstacle>,
    /// For each workload with downtime, why the API server would reject an additional pod.
    rejections: BTreeMap<usize, Rejection>,
    /// For each workload with replacements that end without a node, whether all of them only wait for their own node.
    awaits_own_nodes: BTreeMap<usize, bool>,
    /// The downtimes include the maintenance of the nodes.
    pub(crate) is_maintenance_counted: bool,
}

impl Findings {
    /// `ready` has the number of ready pods of each workload in the input.
    pub(crate) fn new(ready: Vec<u32>) -> Self {
        Self {
            entries: BTreeMap::new(),
            others: Vec::new(),
            fewest_ready: ready,
            obstacles: BTreeMap::new(),
            rejections: BTreeMap::new(),
            awaits_own_nodes: BTreeMap::new(),
            is_maintenance_counted: false,
        }
    }

    /// Records an occurrence. A finding is certain if an occurrence of its worst severity is.
    pub(crate) fn add(&mut self, key: Key, node: NodeIndex, severity: Severity, is_certain: bool) {
        self.record(key, severity, is_certain).nodes.insert(node);
    }

    /// Records an occurrence that no drain or outage causes.
    pub(crate) fn add_immediate(&mut self, key: Key, is_certain: bool) {
        self.record(key, key.1.severity(), is_certain).is_immediate = true;
    }

    /// Records a shortage that some order of the `nodes` causes. It does not change a certain finding.
    pub(crate) fn add_possible(
        &mut self,
        key: Key,
        nodes: impl Iterator<Item = NodeIndex>,
        fewest: u32,
        downtime: Downtime,
    ) {
        let entry = self.record(key, key.1.severity(), false);
        if !entry.is_certain {
            entry.nodes.extend(nodes);
            entry.guaranteed = Some(entry.guaranteed.map_or(fewest, |other| other.min(fewest)));
            entry.keep_longest(downtime);
        }
    }

    fn record(&mut self, key: Key, severity: Severity, is_certain: bool) -> &mut Entry {
        let entry = self.entries.entry(key).or_default();
        if entry.severity.is_none_or(|worst| severity < worst) {
            entry.severity = Some(severity);
            entry.is_certain = is_certain;
        } else if entry.severity == Some(severity) {
            entry.is_certain |= is_certain;
        }
        entry
    }

    pub(crate) fn is_described(&self, key: Key) -> bool {
        self.entries
            .get(&key)
            .is_some_and(|entry| entry.text.is_some())
    }

    /// Sets the message and the fix, unless the finding already has them.
    pub(crate) fn describe(&mut self, key: Key, text: impl FnOnce() -> (String, String)) {
        self.entries
            .entry(key)
            .or_default()
            .text
            .get_or_insert_with(text);
    }

    /// Like [`Self::describe`], but yields to the text of anything that the simulation sees happen.
    pub(crate) fn describe_risk(&mut self, key: Key, text: impl FnOnce() -> (String, String)) {
        let entry = self.entries.entry(key).or_default();
        entry.risk_text.get_or_insert_with(text);
    }

    /// Records the budget that a finding is about, unless it already has one.
    pub(crate) fn set_budget(&mut self, key: Key, budget: BudgetIndex) {
        self.entries
            .entry(key)
            .or_default()
            .budget
            .get_or_insert(budget);
    }

    /// Records how long a workload had too few ready pods. `None` means that this did not end.
    pub(crate) fn add_downtime(&mut self, key: Key, downtime: Option<Downtime>) {
        let entry = self.entries.entry(key).or_default();
        entry.times += 1;
        match downtime {
            Some(downtime) => {
                entry.total_seconds += downtime.seconds;
                entry.keep_longest(downtime);
            }
            None => entry.never_recovers = true,
        }
    }

    pub(crate) fn mark_awaiting_node(&mut self, key: Key) {
        self.entries.entry(key).or_default().awaits_node = true;
    }

    /// Records a replacement that has no node at the end, and whether it only waits for its own, cordoned node.
    pub(crate) fn add_unplaced(&mut self, workload: usize, awaits_own_node: bool) {
        *self.awaits_own_nodes.entry(workload).or_insert(true) &= awaits_own_node;
    }

    /// Records why a replacement pod found no other node, unless the workload already has a cause.
    pub(crate) fn add_obstacle(&mut self, workload: usize, obstacle: impl FnOnce() -> Obstacle) {
        self.obstacles.entry(workload).or_insert_with(obstacle);
    }

    /// Records why the API server would reject an additional pod, unless the workload already has a cause.
    pub(crate) fn add_rejection(
        &mut self,
        workload: usize,
        rejection: impl FnOnce() -> Option<Rejection>,
    ) {
        if !self.rejections.contains_key(&workload) {
            self.rejections
                .extend(rejection().map(|rejection| (workload, rejection)));
        }
    }

    /// Returns the findings in any order. `outage` is `None` for drains.
    pub(crate) fn finish(
        mut self,
        inventory: &Inventory<'_>,
        state: &State<'_>,
        outage: Option<OutageScope>,
    ) -> Vec<Finding> {
        let mut findings = std::mem::take(&mut self.others);
        for (&(index, reason), entry) in self
            .entries
            .iter()
            .filter(|(key, entry)| !self.is_implied(**key, entry))
        {
            let workload = &inventory.workloads[index];
            let fewest = self.fewest_ready[index].min(entry.guaranteed.unwrap_or(u32::MAX));
            let ready = ReadyPods {
                fewest,
                of: inventory.desired_pods(index),
            };
            let text = entry.text.as_ref().or(entry.risk_text.as_ref());
            let (mut message, fix) = text.cloned().unwrap_or_else(|| {
                self.final_text(inventory, (index, reason), entry, ready, outage)
            });
            if outage.is_some() && SHORTAGES.contains(&reason) && !entry.never_recovers {
                let is_attached = inventory
                    .members(index)
                    .iter()
                    .any(|pod| inventory.pod(*pod).storage == Storage::Attached);
                message.extend(
                    workload
                        .is_stateful_set()
                        .then_some(messages::STATEFUL_SET_OUTAGE),
                );
                message.extend(is_attached.then_some(messages::VOLUME_DETACH));
            }
            let mut nodes: Vec<String> = entry
                .nodes
                .iter()
                .map(|node| state.node_name(*node))
                .collect();
            nodes.sort_unstable();
            let severity = entry.severity.unwrap_or(reason.severity());
            let of_budget = entry.budget.filter(|_| severity == Severity::Blocked);
            let manager =
                of_budget.and_then(|budget| inventory.budget(budget).object.metadata.manager());
            let fix = match of_budget {
                Some(_) => fixes::through_manager(manager.as_ref(), "budget", fix),
                None => fixes::through_manager(workload.manager.as_ref(), "workload", fix),
            };
            let zonal = entry
                .nodes
                .iter()
                .filter(|_| outage == Some(OutageScope::Zone));
            let zones: BTreeSet<&str> = zonal
                .filter_map(|node| inventory.model.zone(*node))
                .collect();
            let downtime = (!entry.never_recovers).then_some(entry.down_seconds);
            findings.push(Finding {
                severity,
                zones: zones.into_iter().map(str::to_owned).collect(),
                certain: entry.is_certain,
                ready: Some(ready),
                accepted: workload.accepted.contains(&reason),
                related: inventory.related_objects(index),
                managed_by: manager
                    .or_else(|| workload.manager.clone())
                    .map(|manager| manager.name),
                impact: Impact {
                    course: self.course(inventory, (index, reason), entry),
                    awaits_node: outage.is_none() && self.awaits_node((index, reason), entry),
                    is_immediate: entry.is_immediate,
                    grace_seconds: entry.grace_seconds(),
                    total_seconds: entry.total_seconds,
                    times: entry.times_in_one_run(inventory, outage),
                    ..Impact::of_workload(workload, reason, severity, downtime)
                },
                ..Finding::new(reason, workload.id(), nodes, message, fix)
            });
        }
        findings
    }

    /// Returns the value of [`Impact::awaits_node`].
    fn awaits_node(&self, (workload, reason): Key, entry: &Entry) -> bool {
        if entry.never_recovers || reason == FindingReason::NoNodeForReplacement {
            self.awaits_own_nodes.get(&workload) == Some(&true)
        } else {
            entry.awaits_node || reason == FindingReason::PodLeftOnNode
        }
    }

    fn course(&self, inventory: &Inventory<'_>, (workload, reason): Key, entry: &Entry) -> Course {
        let is_shortage = SHORTAGES.contains(&reason);
        let awaits_node = self.awaits_own_nodes.get(&workload) == Some(&true);
        let restarts = || {
            inventory
                .members(workload)
                .iter()
                .all(|pod| !inventory.runs_to_completion(*pod))
        };
        let is_warming_up = |pod: PodIndex| inventory.pod(pod).is_warming_up;
        // Such a replacement was never created, because it waits for a lower ordinal.
        let awaits_member = reason == FindingReason::NoNodeForReplacement
            && !self.awaits_own_nodes.contains_key(&workload);

        match reason {
            _ if inventory.is_standalone && is_recreating_member(inventory, workload) => {
                Course::Transient
            }
            FindingReason::BudgetUsedByUnhealthyPods
                if entry
                    .budget
                    .is_some_and(|budget| inventory.budget_pods(budget).any(is_warming_up)) =>
            {
                Course::Transient
            }
            _ if (is_shortage || awaits_member)
                && inventory
                    .members(workload)
                    .iter()
                    .copied()
                    .any(is_warming_up) =>
            {
                Course::Transient
            }
            // The finding can stand for a lost quorum, which is then not listed.
            _ if self
                .entries
                .contains_key(&(workload, FindingReason::QuorumLost)) =>
            {
                Course::Other
            }
            _ if is_shortage && !entry.never_recovers => Course::Restart,
            _ if (is_shortage || reason == FindingReason::NoNodeForReplacement) && awaits_node => {
                Course::AwaitsNode
            }
            FindingReason::PodLeftOnNode if restarts() => Course::Restart,
            _ => Course::Other,
        }
    }

    /// Returns whether a shortage follows from a worse one that is no less certain and ends no earlier.
    fn is_implied(&self, (workload, reason): Key, entry: &Entry) -> bool {
        let lasts_as_long = |other: &Entry| {
            let is_longer =
                reason == FindingReason::QuorumLost && entry.down_seconds > other.down_seconds;
            other.never_recovers || (!entry.never_recovers && !is_longer)
        };
        let worse = SHORTAGES.into_iter().filter(|other| other.implies(reason));
        let mut worse = worse.filter_map(|other| self.entries.get(&(workload, other)));
        worse.any(|other| (other.is_certain || !entry.is_certain) && lasts_as_long(other))
    }

    /// Returns the message and the fix of a finding that was not described when it occurred.
    fn final_text(
        &self,
        inventory: &Inventory<'_>,
        (index, reason): Key,
        entry: &Entry,
        ready: ReadyPods,
        outage: Option<OutageScope>,
    ) -> (String, String) {
        let workload = &inventory.workloads[index];
        let (message, fix) = match reason {
            FindingReason::LocalDataLost => (messages::LOCAL_DATA_LOST, fixes::LOCAL_DATA_LOST),
            FindingReason::NodeDataLost => (messages::NODE_DATA_LOST, fixes::NODE_DATA_LOST),
            FindingReason::NoPreStop => (messages::NO_PRE_STOP, fixes::NO_PRE_STOP),
            FindingReason::UnmanagedPod => (messages::UNMANAGED_POD, fixes::UNMANAGED_POD),
            FindingReason::PodLeftOnNode => (messages::POD_LEFT_ON_NODE, fixes::POD_LEFT_ON_NODE),
            FindingReason::TemplateChanged => (messages::TEMPLATE_CHANGED, fixes::TEMPLATE_CHANGED),
            FindingReason::SpreadCountsLostNodes => (
                messages::SPREAD_COUNTS_LOST_NODES,
                fixes::SPREAD_COUNTS_LOST_NODES,
            ),
            FindingReason::LocalTrafficPolicy => {
                let pods = inventory.members(index).iter();
                let sleep = pods.map(|pod| inventory.shortest_stop_seconds(*pod)).min();
                return (
                    messages::local_traffic_policy(workload),
                    fixes::local_traffic_policy(sleep.unwrap_or(0)),
                );
            }
            FindingReason::MinReadySecondsIgnored => {
                let has_rule = inventory
                    .members(index)
                    .iter()
                    .any(|pod| inventory.pod(*pod).member_hold.is_some());
                return (
                    messages::min_ready_ignored(workload),
                    fixes::min_ready_ignored(has_rule),
                );
            }
            FindingReason::JobInterrupted => {
                let fix = fixes::job_interrupted(inventory, index, outage.is_some());
                return (
                    messages::job_interrupted(workload, inventory.is_standalone),
                    fix,
                );
            }
            // Only shortages remain, whose duration is not known when they start.
            _ => {
                let seconds = (!entry.never_recovers).then_some(entry.down_seconds);
                let shortage = messages::Shortage {
                    reason,
                    ready,
                    seconds,
                    grace_seconds: entry.grace_seconds(),
                    times: entry.times_in_one_run(inventory, outage),
                    is_unguarded: entry.guaranteed.is_some(),
                    is_certain: entry.is_certain,
                    awaits_node: entry.awaits_node && !self.is_maintenance_counted,
                    budget: entry.budget,
                };
                let message = shortage.describe(inventory, index);
                // The usual fixes add a pod.
                if let Some(rejection) = self.rejections.get(&index) {
                    return (
                        format!("{message} {}", messages::no_additional_pod(rejection)),
                        fixes::rejected(rejection),
                    );
                }
                if self
                    .entries
                    .contains_key(&(index, FindingReason::Preempted))
                {
                    return (message, fixes::PREEMPTED.to_owned());
                }
                return (
                    message,
                    fixes::downtime(
                        inventory,
                        index,
                        self.obstacles.get(&index).copied(),
                        outage,
                    ),
                );
            }
        };
        (message.to_owned(), fix.to_owned())
    }
}

/// Returns whether a StatefulSet lacks a pod whose creation nothing delays. The pod is missing only for a moment after
/// the old one is gone, but `belay drain` can start in that moment after a crash.
fn is_recreating_member(inventory: &Inventory<'_>, workload: usize) -> bool {
    let members = inventory.members(workload);
    let lacks_member = inventory.workloads[workload].is_stateful_set()
        && members.len() < inventory.desired_pods(workload) as usize;

    lacks_member
        && members.iter().all(|pod| inventory.is_healthy(*pod))
        && members
            .first()
            .is_some_and(|pod| Admission::new(inventory.model).dry_run(*pod).is_none())
}
