//! Simulates `belay drain`. [`order::next_steps`] decides each step, as it does for the real command.

mod input;
mod load_balancers;
mod maintenance;
mod nodes;
mod pre_pulls;
mod resumed;
mod rules;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};

use belay_holds::order::{self, PodRules, Step};
use belay_scheduler::drain::{NodeIndex, PodIndex};

use self::maintenance::Maintenance;
pub(crate) use self::nodes::NodeOrder;
use super::Run;
use super::eviction::Denial;
use super::health::{Cause, Departure, DeparturePhase, Stage};
use super::queue::EventKind;
use crate::facts::HandoverFacts;
use crate::report::{Handovers, PlannedHandover, PlannedPod, PodOutcome, WorkloadId};

/// The nodes that `belay drain` has in progress, and its plan so far. It remains empty for any other client.
#[derive(Default)]
pub(super) struct DrainCommandState {
    /// The nodes in progress of `belay drain --exec`.
    pub(super) maintenances: BTreeMap<NodeIndex, Maintenance>,
    /// The nodes that a real run is draining or maintaining. Their drains are not simulated.
    nodes_in_progress: Vec<NodeIndex>,
    pub(super) handovers: Handovers,
    /// For each draining node, the workloads that get a pre-pull unless they are handed over.
    pre_pull_candidates: BTreeMap<NodeIndex, BTreeSet<WorkloadId>>,
}

impl Run<'_> {
    /// Returns the handover of `belay drain`, or otherwise that of the webhook.
    pub(super) fn handover_of(&self, pod: PodIndex) -> Option<HandoverFacts> {
        match &self.inventory.workload_of(pod).drain_command {
            Some(Ok(handover)) if self.phase(pod) == Some(DeparturePhase::Detached) => {
                Some(*handover)
            }
            _ => self.inventory.pod(pod).handover,
        }
    }

    fn departure(&self, pod: PodIndex) -> Option<Departure> {
        self.drain_of(pod)?.departures.get(&pod).copied()
    }

    fn is_pinned(&self, pod: PodIndex) -> bool {
        self.departure(pod)
            .is_some_and(|departure| departure.rules.is_pinned)
    }

    fn phase(&self, pod: PodIndex) -> Option<DeparturePhase> {
        Some(self.departure(pod)?.phase)
    }

    fn departures(&self, node: NodeIndex) -> impl Iterator<Item = (PodIndex, Departure)> {
        self.drains
            .active
            .get(&node)
            .into_iter()
            .flat_map(|drain| &drain.departures)
            .map(|(pod, departure)| (*pod, *departure))
    }

    fn set_departure(&mut self, node: NodeIndex, pod: PodIndex, departure: Departure) {
        if let Some(drain) = self.drains.active.get_mut(&node) {
            drain.departures.insert(pod, departure);
        }
    }

    /// Decides how each pod leaves a node whose drain starts. [`Self::advance_drain_command`] then takes the steps.
    pub(super) fn start_drain_command(&mut self, node: NodeIndex, pods: Vec<PodIndex>) {
        let inventory = self.inventory;
        if pods.iter().any(|pod| inventory.pod(*pod).is_left_detached) {
            self.retry_backlog(true);
        }

        for pod in pods {
            let rules = self.pod_rules(pod);
            let phase = if self.terminations.contains(pod, node) {
                self.await_terminating(pod, node);
                DeparturePhase::Requested
            } else if inventory.pod(pod).is_left_detached {
                self.resume_handover(pod);
                DeparturePhase::Detached
            } else {
                DeparturePhase::Queued
            };
            self.set_departure(node, pod, Departure { rules, phase });
            self.expect_switchover(pod);
        }

        self.plan_pre_pulls(node);
    }

    /// Takes every step that is due. Returns whether a pod still waits for its turn.
    /// `is_stalled` means that the awaited replacements never become available.
    pub(super) fn advance_drain_command(&mut self, node: NodeIndex, mut is_stalled: bool) -> bool {
        loop {
            self.omit_failed_handovers(node);
            self.decide_exclusion(node);

            let has_waiting_pod = self
                .departures(node)
                .any(|(pod, _)| self.awaits_turn(pod, node));
            if !has_waiting_pod {
                return false;
            }

            // A step can start a replacement that does become available, so only the first round is stalled.
            let mut steps = self.next_steps(node, None, std::mem::take(&mut is_stalled));
            steps.retain(|(pod, _)| self.awaits_turn(*pod, node));
            if self.awaits_load_balancers(node) {
                steps.retain(|(pod, step)| *step != Step::Evict || !self.is_pinned(*pod));
            }
            let is_idle = steps.iter().all(|(_, step)| matches!(step, Step::Wait(_)));
            if is_idle {
                return true;
            }

            for (pod, step) in steps {
                self.take_step(node, pod, step);
            }
            self.place_replacements();
        }
    }

    fn awaits_turn(&self, pod: PodIndex, node: NodeIndex) -> bool {
        self.is_running_on(pod, node) && self.denied.get(pod).is_none()
    }

    fn take_step(&mut self, node: NodeIndex, pod: PodIndex, step: Step) {
        let Some(Departure { rules, phase }) = self.departure(pod) else {
            return;
        };
        let set_phase =
            |run: &mut Self, phase| run.set_departure(node, pod, Departure { rules, phase });

        match step {
            Step::HandOver if rules.handover == order::Handover::ByWebhook => {
                set_phase(self, DeparturePhase::Held);
                self.request_eviction(pod);
            }
            Step::HandOver => {
                set_phase(self, DeparturePhase::Detached);
                self.denied.set(pod, Denial::handover_until(u64::MAX));
            }
            Step::Evict if self.inventory.can_finish(pod) && self.busy_hold(pod).is_none() => {
                set_phase(self, DeparturePhase::Requested);
                self.await_job(pod);
            }
            Step::Evict => {
                // While the pod is `Requested`, `postpone_retry` could withdraw this request.
                set_phase(self, DeparturePhase::Queued);
                if phase == DeparturePhase::Queued {
                    self.request_eviction(pod);
                } else {
                    self.check_budgets(pod);
                }
                set_phase(self, DeparturePhase::Requested);
            }
            Step::Wait(_) => {}
        }
    }

    /// Lets a Job's pod finish, so that it needs no replacement. No object shows how long that takes, so only its grace
    /// period counts. The finding remains, because it tells the command which Jobs to wait for.
    fn await_job(&mut self, pod: PodIndex) {
        self.set_outcome(pod, PodOutcome::Waits);
        let row = self.replica(pod).row;
        self.replica_mut(pod).is_certain = false;

        self.start_termination(pod, Cause::Evicted);
        self.update_row(row, |row, _| row.evicted_seconds = None);
        self.health.set_ready(self.inventory, pod, false);
        self.replica_mut(pod).stage = Stage::Absent;
    }

    /// Lets a pod whose eviction was denied wait for its turn again, if the command would not retry now.
    pub(super) fn postpone_retry(&mut self, pod: PodIndex, node: NodeIndex) -> bool {
        let is_postponed = self.phase(pod) == Some(DeparturePhase::Requested)
            && !self
                .next_steps(node, Some(pod), false)
                .contains(&(pod, Step::Evict));
        if is_postponed {
            self.denied.remove(pod);
        }
        is_postponed
    }

    /// Lets `belay drain` notice when a pod that has just become ready is available.
    pub(super) fn schedule_availability(&mut self, pod: PodIndex) {
        let seconds = u64::from(self.inventory.workload_of(pod).min_ready_seconds);
        if seconds > 0 && self.inventory.is_drain_command {
            self.schedule(self.now + seconds, pod, EventKind::Available);
        }
    }

    /// Cancels the command's own handovers whose replacements cannot be placed on another node, and queues those pods
    /// for eviction.
    fn omit_failed_handovers(&mut self, node: NodeIndex) {
        let detached: Vec<(PodIndex, Departure)> = self
            .departures(node)
            .filter(|(pod, departure)| {
                departure.phase == DeparturePhase::Detached && self.is_running_on(*pod, node)
            })
            .collect();

        for (pod, mut departure) in detached {
            let Some(why) = self.handover_failure(pod, node) else {
                continue;
            };
            self.note_obstacle(pod, why);

            // The pod keeps its certainty, which `cancel_handover` clears.
            let is_certain = self.replica(pod).is_certain;
            self.cancel_handover(pod);
            self.replica_mut(pod).is_certain = is_certain;
            self.denied.remove(pod);

            departure.rules.handover = order::Handover::Never;
            departure.phase = DeparturePhase::Queued;
            self.set_departure(node, pod, departure);
        }
    }

    /// Completes the plan of `belay drain` for a node whose simulated drain has ended.
    pub(super) fn record_handovers(
        &mut self,
        node: NodeIndex,
        departures: &BTreeMap<PodIndex, Departure>,
    ) {
        let inventory = self.inventory;
        let mut planned = Vec::new();
        for (&pod, &Departure { mut rules, phase }) in departures {
            let Some(row) = self.replica(pod).row else {
                continue;
            };

            let workload = inventory.workload_of(pod);
            let by_webhook = phase == DeparturePhase::Held;
            if by_webhook && self.nodes[row.entry].pods[row.index].outcome != PodOutcome::HandedOver
            {
                self.note_obstacle(
                    pod,
                    "the handover of the installed Belay is not expected to succeed".to_owned(),
                );
                rules.handover = order::Handover::Never;
            } else if by_webhook || phase == DeparturePhase::Detached {
                planned.push(PlannedHandover {
                    node: self.node_name(node),
                    pod: inventory.pod_name(pod),
                    workload: workload.id(),
                    by_webhook,
                    has_service: workload.has_service(),
                });
            }

            let is_first_node = row.entry == 0;
            if is_first_node {
                self.record_planned_pod(pod, rules);
            }
        }

        self.confirm_pre_pulls(node, &planned);
        planned.sort_by(|one, other| one.pod.cmp(&other.pod));
        self.drain_command.handovers.planned.extend(planned);
    }

    /// Records what the command must know about a pod of the first node.
    fn record_planned_pod(&mut self, pod: PodIndex, rules: PodRules) {
        let inventory = self.inventory;
        let workload = inventory.workload_of(pod).id();

        let is_stranded = !matches!(self.replica(pod).stage, Stage::Bound(_) | Stage::Absent);
        if is_stranded {
            self.drain_command
                .handovers
                .stranded
                .insert(workload.clone());
        }

        let planned = PlannedPod {
            workload,
            rules,
            is_replaced: inventory.is_replaced(pod) || inventory.is_detached(pod),
        };
        self.drain_command
            .handovers
            .pods
            .insert(inventory.pod_name(pod), planned);
    }

    /// Records why the pod gets no handover, unless its workload already has a cause.
    fn note_obstacle(&mut self, pod: PodIndex, why: String) {
        self.drain_command
            .handovers
            .obstacles
            .entry(self.inventory.workload_of(pod).id())
            .or_insert(why);
    }

    /// Returns whether the pod is ready, but not yet for `minReadySeconds`.
    fn is_warming(&self, pod: PodIndex) -> bool {
        let replica = self.replica(pod);
        let seconds = u64::from(self.inventory.workload_of(pod).min_ready_seconds);
        replica.is_ready
            && replica
                .ready_since
                .is_some_and(|since| self.now < since + seconds)
    }

    /// Returns whether the pod, or its latest replacement, has a node and will become ready.
    fn is_starting(&self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let replica = self.replica(pod);
        let starts = if replica.removal.is_some() {
            inventory.becomes_ready(pod)
        } else {
            inventory.pod(pod).is_starting
        };
        starts && !replica.is_ready && matches!(replica.stage, Stage::Bound(_))
    }
}
