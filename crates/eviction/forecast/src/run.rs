//! Simulates drains and outages as a sequence of events.
//!
//! [`Run`] has the state, and each submodule adds the methods for one topic. A simulation starts in
//! [`Run::drain_targets`], in [`Run::simulate_drain_command`] or [`Run::drain_next`] for `belay drain`, or in
//! [`Run::lose_nodes`] for an outage. A drained pod then passes through these modules:
//!
//! 1. `eviction` decides whether the pod is evicted now. If not, the pod waits for a handover, a budget or an operator.
//! 2. `replacement` removes the pod, and creates, places and starts its replacement.
//! 3. `termination` decides when the old pod is gone.
//! 4. `downtime` reports the time in which the workload has too few ready pods.
//!
//! A [`PodIndex`] stands for a pod of the input, and after its removal for its latest replacement.

mod admission;
mod affinity;
mod applications;
mod blocked;
mod control_plane;
mod data_loss;
mod default_policy;
mod disks;
mod downtime;
mod drain;
mod drain_command;
mod early_handover;
mod eviction;
mod extra_nodes;
mod grace;
mod handover;
mod health;
mod holds;
mod markers;
mod members;
mod ongoing;
mod operators;
mod outage;
mod preemption;
mod queue;
mod replacement;
mod roles;
mod side_effects;
mod termination;
mod virtual_machines;
mod webhooks;

use belay_holds::evictors::StuckPods;
use belay_scheduler::drain::{Admission, DrainState, NodeIndex, PodIndex};
use downtime::Shortages;
use drain::Drains;
pub(crate) use drain::{Afterward, DrainTimes};
use drain_command::DrainCommandState;
pub(crate) use drain_command::NodeOrder;
use eviction::Denials;
use health::{Health, Replica, Row};
use operators::Operators;
use outage::OutageScenario;
use queue::{Event, EventKind, Queue};
use replacement::Replacements;
use termination::Terminations;

use crate::estimates::Timing;
use crate::findings::{Description, Findings, Key};
use crate::inventory::Inventory;
use crate::query::OutageScope;
use crate::report::{
    Finding, FindingReason, Handovers, NodeForecast, NodeResult, PodForecast, PodOutcome, Severity,
};
use crate::rollout;

/// The changing state of a forecast: the cluster, the clock, the state of each topic's module, and the result so far.
pub(crate) struct Run<'a> {
    inventory: &'a Inventory<'a>,
    timing: &'a Timing,
    /// The nodes, and the pods on them.
    state: DrainState<'a>,
    /// What the pods use of their quotas.
    admission: Admission<'a>,
    health: Health,

    /// Seconds since the start of the first drain, or of the outage scenario.
    now: u64,
    queue: Queue,

    drains: Drains,
    denied: Denials,
    /// For each workload, the second until which its handovers make progress.
    handover_progress: Vec<u64>,
    operators: Operators,
    terminations: Terminations,
    replacements: Replacements<'a>,
    shortages: Shortages,
    drain_command: DrainCommandState,
    outage: OutageScenario,

    /// One entry for each drain or scenario that has started.
    nodes: Vec<NodeForecast>,
    pub(crate) findings: Findings,
}

impl<'a> Run<'a> {
    pub(crate) fn new(inventory: &'a Inventory<'a>, timing: &'a Timing, scale_up: bool) -> Self {
        let health = Health::new(inventory);
        let ready_pods = (0..inventory.workloads.len())
            .map(|workload| health.ready_pods(workload))
            .collect();

        let mut findings = Findings::new(ready_pods);
        rollout::report_setbacks(inventory, &mut findings);

        Self {
            inventory,
            timing,
            state: DrainState::new(inventory.model, scale_up),
            admission: Admission::new(inventory.model),
            health,
            now: 0,
            queue: Queue::default(),
            drains: Drains::default(),
            denied: Denials::default(),
            handover_progress: vec![0; inventory.workloads.len()],
            operators: Operators::default(),
            terminations: Terminations::default(),
            replacements: Replacements::default(),
            shortages: Shortages::default(),
            drain_command: DrainCommandState::default(),
            outage: OutageScenario::default(),
            nodes: Vec::new(),
            findings,
        }
    }

    /// Lets the client continue without the pods that never finish terminating, whatever its own rule is.
    pub(crate) fn skip_stuck_pods(&mut self) {
        self.terminations.stuck_pods = Some(StuckPods::Skips);
    }

    /// Removes and returns the handovers that the drains have planned for `belay drain`.
    pub(crate) fn take_handovers(&mut self) -> Handovers {
        std::mem::take(&mut self.drain_command.handovers)
    }

    pub(crate) fn node_name(&self, node: NodeIndex) -> String {
        self.state.node_name(node)
    }

    /// Returns the results of the nodes or scenarios, and the findings. `outage` is `None` for drains.
    pub(crate) fn finish(self, outage: Option<OutageScope>) -> (Vec<NodeForecast>, Vec<Finding>) {
        let findings = self
            .findings
            .finish(self.inventory, self.timing, &self.state, outage);
        (self.nodes, findings)
    }

    fn replica(&self, pod: PodIndex) -> Replica {
        self.health.replicas[pod.0]
    }

    fn replica_mut(&mut self, pod: PodIndex) -> &mut Replica {
        &mut self.health.replicas[pod.0]
    }

    /// Returns all pods of the pod's workload.
    fn siblings(&self, pod: PodIndex) -> &[PodIndex] {
        self.inventory.members(self.inventory.pod(pod).workload)
    }

    fn schedule(&mut self, second: u64, pod: PodIndex, kind: EventKind) {
        let event = Event {
            pod,
            generation: self.replica(pod).generation,
            kind,
        };
        self.queue.push(second, event);
    }

    /// Handles all events of the next second that has one. Returns false if there is none up to `until`.
    fn step(&mut self, until: u64) -> bool {
        let mut limit = until;
        let mut has_advanced = false;
        while let Some((second, event)) = self.queue.pop_until(limit) {
            if !self.is_current(event) {
                continue;
            }
            self.now = second;
            limit = second;
            has_advanced = true;
            self.handle(event);
        }

        if has_advanced {
            self.place_replacements();
        }
        has_advanced
    }

    /// Returns whether an event still applies. Most events do not once their pod has been removed.
    fn is_current(&self, event: Event) -> bool {
        match event.kind {
            // A pod terminates even if its replacement is removed in the meantime.
            EventKind::Gone(node) => self.terminations.contains(event.pod, node),
            EventKind::VictimGone => true,
            _ => event.generation == self.replica(event.pod).generation,
        }
    }

    /// Handles all events up to and including the second `until`.
    fn run_until(&mut self, until: u64) {
        while self.step(until) {}
    }

    fn handle(&mut self, event: Event) {
        let pod = event.pod;
        match event.kind {
            EventKind::Gone(node) => self.finish_termination(pod, node),
            EventKind::VictimGone => self.finish_preemption(pod),
            EventKind::Ready => self.become_ready(pod),
            EventKind::Available => {}
            EventKind::Retry => self.retry(pod),
            EventKind::ProtectionEnds => self.end_protection(pod),
            EventKind::EarlyHandover => self.start_early_handover(pod),
            EventKind::Expires => self.expire(pod),
            EventKind::BusyHoldEnds => self.check_policy(pod),
            EventKind::OperatorReacts => self.let_operator_react(pod),
            EventKind::SurgeAvailable => self.complete_handover(pod),
            EventKind::ResumedHandoverEnds => self.complete_resumed_handover(pod),
            EventKind::HandoverExpires => self.expire_handover(pod),
            EventKind::RejectionLasts => self.release_if_rejected(pod),
            EventKind::HoldCheck => self.check_hold(pod),
        }
    }

    /// Adds the entry of a drain or scenario, with one row per evictable pod. Returns those pods in row order.
    fn add_entry(
        &mut self,
        name: String,
        result: NodeResult,
        nodes: &[NodeIndex],
    ) -> Vec<PodIndex> {
        let inventory = self.inventory;
        let mut pods: Vec<PodIndex> = nodes
            .iter()
            .flat_map(|node| self.state.pods_on(*node))
            .filter(|pod| inventory.is_evictable(*pod))
            .collect();
        pods.sort_by_cached_key(|pod| inventory.pod_name(*pod));

        let rows = if self.timing.is_for_estimates() {
            Vec::new()
        } else {
            self.new_rows(&pods)
        };
        self.nodes.push(NodeForecast {
            name,
            result,
            start_seconds: self.now,
            estimated_seconds: None,
            expected_seconds: None,
            pods: rows,
        });
        pods
    }

    /// Returns the rows of the next entry, and links each pod to its row.
    fn new_rows(&mut self, pods: &[PodIndex]) -> Vec<PodForecast> {
        let entry = self.nodes.len();
        let mut rows = Vec::with_capacity(pods.len());
        for (index, &pod) in pods.iter().enumerate() {
            self.replica_mut(pod).row = Some(Row { entry, index });
            rows.push(PodForecast {
                pod: self.inventory.pod_name(pod),
                workload: self.inventory.workload_of(pod).id(),
                outcome: PodOutcome::Moved,
                to: None,
                reason: None,
                evicted_seconds: None,
                ready_seconds: None,
            });
        }
        rows
    }

    /// Changes a row, if there is one. `change` also receives the seconds since the start of the row's drain.
    fn update_row(&mut self, row: Option<Row>, change: impl FnOnce(&mut PodForecast, u64)) {
        if let Some(Row { entry, index }) = row {
            let node = &mut self.nodes[entry];
            change(&mut node.pods[index], self.now - node.start_seconds);
        }
    }

    fn set_outcome(&mut self, pod: PodIndex, outcome: PodOutcome) {
        self.update_row(self.replica(pod).row, |row, _| row.outcome = outcome);
    }

    /// Sets the outcome in a row, if there is one. A pod that has blocked its drain remains `Blocked`.
    fn set_outcome_unless_blocked(&mut self, row: Option<Row>, outcome: PodOutcome) {
        self.update_row(row, |row, _| {
            if row.outcome != PodOutcome::Blocked {
                row.outcome = outcome;
            }
        });
    }

    /// Identifies the finding with this reason for the pod's workload.
    fn key(&self, pod: PodIndex, reason: FindingReason) -> Key {
        (self.inventory.pod(pod).workload, reason)
    }

    /// Sets the message and the fix of a finding for the pod's workload, unless it already has them.
    fn describe(
        &mut self,
        pod: PodIndex,
        reason: FindingReason,
        description: impl FnOnce() -> Description,
    ) {
        self.findings.describe(self.key(pod, reason), description);
    }

    /// Records an occurrence of a finding. The pod's latest row shows its reason, unless it has a more severe one.
    fn report(&mut self, pod: PodIndex, reason: FindingReason, node: NodeIndex, is_certain: bool) {
        self.report_as(reason.severity(), pod, reason, node, is_certain);
    }

    /// Like [`Self::report`], for a reason whose severity depends on the situation.
    fn report_as(
        &mut self,
        severity: Severity,
        pod: PodIndex,
        reason: FindingReason,
        node: NodeIndex,
        is_certain: bool,
    ) {
        let key = self.key(pod, reason);
        self.findings.add(key, node, severity, is_certain);

        // The most severe reason sorts first.
        self.update_row(self.replica(pod).row, |row, _| {
            row.reason = Some(row.reason.map_or(reason, |other| other.min(reason)));
        });
    }
}
