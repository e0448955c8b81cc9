//! Drains the target nodes, one or several at a time.
//!
//! By default, a client that adds nodes gets one surge node per concurrent drain. A denied eviction is retried when the
//! pod's budget changes. A drain ends when its last pod has terminated. The pods that block a drain are treated as
//! deleted, without findings for downtime or data loss, so that one run shows every problem.

use std::collections::{BTreeMap, BTreeSet};

use belay_holds::evictors::{Cordons, DrainStrategy};
use belay_holds::order::ClientOrder;
use belay_holds::view::STALL_WAIT;
use belay_kube_rules::eviction::{BudgetCheck, ClientRules};
use belay_scheduler::drain::{NodeIndex, PodIndex};

use super::Run;
use super::eviction::Denial;
use super::health::{Cause, Departure, Stage};
use super::queue::EventKind;
use crate::report::{ClientSettings, LongestWait, NodeResult, PodOutcome};

/// How many Pending pods are retried after a node that remains cordoned. Such a node frees no capacity, and retrying all
/// would take quadratic time.
const MAX_BACKLOG: usize = 64;

/// What happens to a node after its drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Afterward {
    Cordoned,
    /// The node is uncordoned.
    Returns,
    /// A surge node has replaced the node, or Cluster Autoscaler removes it.
    Deleted,
}

/// How long the drains of a forecast take.
#[derive(Default)]
pub(crate) struct DrainTimes {
    /// The second in which the last node is finished.
    pub(crate) end: u64,
    pub(crate) longest_wait: Option<LongestWait>,
}

/// The drains in progress, and what applies to all drains of the run.
#[derive(Default)]
pub(super) struct Drains {
    pub(super) active: BTreeMap<NodeIndex, ActiveDrain>,
    /// The nodes that the client can drain in another order than the simulated one.
    pub(super) unordered_nodes: BTreeSet<NodeIndex>,
    /// Several nodes are drained concurrently, so the order of their events is not known.
    pub(super) is_racing: bool,
    /// A drain was blocked, and its pods are assumed to be deleted.
    pub(super) has_assumed_deletion: bool,
    /// For each webhook that had no backend when it received evictions, the nodes of those evictions.
    pub(super) failed_webhooks: BTreeMap<usize, BTreeSet<String>>,
    /// The drained nodes for whose held pods Karpenter launches another node.
    pub(super) extra_nodes: BTreeSet<NodeIndex>,
}

/// A drain in progress.
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct ActiveDrain {
    /// The position in the forecast's nodes.
    entry: usize,
    pub(super) start: u64,
    pods: Vec<PodIndex>,
    /// The pods that are still on the node.
    pub(super) remaining: BTreeSet<PodIndex>,
    /// The pods of `belay drain`. It is empty for any other client.
    pub(super) departures: BTreeMap<PodIndex, Departure>,
    pub(super) rules: ClientRules,
    pub(super) strategy: DrainStrategy,
    pub(super) order: ClientOrder,
    /// The webhook has held one of the pods.
    pub(super) has_held: bool,
    /// How long the client waits for the node to be empty.
    pub(super) timeout: Option<u64>,
    /// The client removes the remaining pods after the timeout.
    pub(super) forces: bool,
    /// The client deletes or reinstalls the node afterward.
    pub(super) erases_node: bool,
    /// An eviction can still be denied.
    is_evicting: bool,
    result: NodeResult,
}

impl ActiveDrain {
    /// Returns when the client stops retrying the evictions, if it still retries them.
    fn deadline(&self) -> Option<u64> {
        if !self.is_evicting {
            return None;
        }
        self.timeout
            .map(|seconds| self.start.saturating_add(seconds))
    }

    /// Records that a pod does not leave in time.
    pub(super) fn fail(&mut self) {
        if self.result != NodeResult::Blocked {
            self.result = if self.forces {
                NodeResult::Forced
            } else {
                NodeResult::Blocked
            };
        }
    }
}

impl Run<'_> {
    /// Drains all targets. Unless `are_named` is set, the real client can choose another order. The caller always sets
    /// it for Cluster Autoscaler.
    pub(crate) fn drain_targets(
        &mut self,
        client: &ClientSettings,
        afterward: Afterward,
        are_named: bool,
    ) -> DrainTimes {
        let model = self.inventory.model;
        self.drains.is_racing = client.parallel > 1;
        if !are_named {
            self.drains.unordered_nodes.extend(model.targets());
        }
        self.continue_input();
        self.report_stranded_pods();

        let mut surge_nodes = model
            .targets()
            .iter()
            .filter_map(|node| model.surge_node(*node));
        for surge_node in surge_nodes.by_ref().take(client.surge as usize) {
            self.state.join(surge_node);
        }
        self.cordon_in_advance(client, afterward, are_named);

        let mut waiting = model.targets().iter().copied();
        loop {
            let free_slots = client.parallel as usize - self.drains.active.len();
            let starting: Vec<NodeIndex> = waiting.by_ref().take(free_slots).collect();
            if client.surge > 0 {
                self.retry_backlog(true);
            }
            self.start_drains(&starting, client);
            if self.drains.active.is_empty() {
                break;
            }

            let ended = self.run_until_a_drain_ends();
            for node in &ended {
                self.finish_drain(*node);
                if afterward != Afterward::Cordoned {
                    self.check_control_plane(*node);
                }
            }
            self.release_nodes(&ended, afterward);

            if afterward == Afterward::Deleted {
                for surge_node in surge_nodes.by_ref().take(ended.len()) {
                    self.state.join(surge_node);
                }
            }
        }

        self.finish_drains()
    }

    /// Lets the last replacements start, and reports what has not recovered by then.
    pub(super) fn finish_drains(&mut self) -> DrainTimes {
        let end = self.now;

        if !self.replacements.parked.is_empty() {
            self.replacements
                .backlog
                .splice(..0, self.replacements.parked.drain(..));
            self.retry_backlog(false);
        }
        self.run_until(u64::MAX);

        self.report_unrecovered(false);
        self.report_eviction_webhooks();
        DrainTimes {
            end,
            longest_wait: self.terminations.longest_wait.take(),
        }
    }

    /// Returns the drain of the node that the pod, or its latest replacement, runs on.
    pub(super) fn drain_of(&self, pod: PodIndex) -> Option<&ActiveDrain> {
        let Stage::Bound(node) = self.replica(pod).stage else {
            return None;
        };
        self.drains.active.get(&node)
    }

    /// Returns how long the client waits for the pod's node to be empty.
    pub(super) fn drain_timeout(&self, pod: PodIndex) -> Option<u64> {
        self.drain_of(pod)?.timeout
    }

    /// Returns whether Cluster Autoscaler drains the pod's node.
    pub(super) fn is_in_scale_down(&self, pod: PodIndex) -> bool {
        self.drain_of(pod)
            .is_some_and(|drain| drain.strategy.scales_down)
    }

    /// Records that a pod does not leave the node in time, if the node is draining.
    pub(super) fn fail_drain(&mut self, node: NodeIndex) {
        if let Some(drain) = self.drains.active.get_mut(&node) {
            drain.fail();
        }
    }

    /// Schedules the events of the evictable pods that are starting or terminating in the input, and adds those without
    /// a node to the backlog.
    pub(super) fn continue_input(&mut self) {
        let inventory = self.inventory;
        for pod in inventory.pods().filter(|pod| inventory.is_evictable(*pod)) {
            let replica = self.replica(pod);
            let facts = inventory.pod(pod);
            if let Some(node) = replica.terminating_on {
                self.terminations.pods.insert((pod, node));
                if !facts.termination.is_stuck() {
                    self.schedule(self.stop_seconds(pod), pod, EventKind::Gone(node));
                }
            } else if replica.stage == Stage::Unplaced {
                self.replacements.backlog.push(pod);
            } else if facts.is_starting && matches!(replica.stage, Stage::Bound(_)) {
                let startup = inventory.startup_seconds(pod);
                let starting = self.replica_mut(pod);
                starting.is_certain = false;
                starting.fast_ready = startup;
                self.schedule(startup, pod, EventKind::Ready);
            }
        }
    }

    /// Cordons all targets before the first drain, if the client does that.
    fn cordon_in_advance(
        &mut self,
        client: &ClientSettings,
        afterward: Afterward,
        are_named: bool,
    ) {
        let model = self.inventory.model;
        match (client.name.strategy.cordons, afterward) {
            (Cordons::NamedFirst, Afterward::Cordoned | Afterward::Deleted) if are_named => {}
            (Cordons::AfterSurge, Afterward::Deleted) => self.add_surge_node_to_each_zone(),
            _ => return,
        }

        for node in model.targets() {
            self.state.cordon(*node);
        }
    }

    /// Adds the surge node of each zone's first target.
    fn add_surge_node_to_each_zone(&mut self) {
        let model = self.inventory.model;
        let mut zones = BTreeSet::new();
        for &node in model.targets() {
            let is_first_of_zone = zones.insert(model.zone(node));
            if is_first_of_zone && let Some(surge_node) = model.surge_node(node) {
                self.state.join(surge_node);
            }
        }
    }

    /// Cordons the nodes, and starts their drains. `belay drain` requests its evictions later, in
    /// [`Self::advance_drain_command`].
    pub(super) fn start_drains(&mut self, nodes: &[NodeIndex], client: &ClientSettings) {
        for node in nodes {
            self.state.cordon(*node);
            // If this node has the replacement of a held pod, the drain evicts it, and the hold waits for another one.
            for pod in self.state.pods_on(*node) {
                if self.lose_surge_pod(pod, *node) {
                    self.state.remove(pod, *node);
                }
            }
        }
        self.run_until(self.now);
        self.shortages.fast_clock.skip_to(self.now);

        let mut evicted = Vec::new();
        for node in nodes {
            let drain = self.new_drain(*node, client);
            evicted.extend(drain.pods.iter().map(|pod| (*pod, *node)));
            self.drains.active.insert(*node, drain);
        }

        // Check the webhooks first, as if all requests were sent before any of them can stop a webhook's backend.
        for (pod, node) in &evicted {
            self.check_eviction_webhooks(*pod, *node);
        }

        // A pinned pod also waits for the holds that concurrent requests are about to start.
        evicted.sort_by_key(|(pod, _)| self.inventory.pod(*pod).pinned.is_some());
        if let [node] = nodes
            && client.name.strategy.is_drain_command
        {
            let pods = evicted.into_iter().map(|(pod, _)| pod).collect();
            self.start_drain_command(*node, pods);
        } else {
            for (pod, node) in evicted {
                if self.terminations.contains(pod, node) {
                    self.await_terminating(pod, node);
                } else {
                    self.request_eviction(pod);
                }
            }
        }

        self.place_replacements();
    }

    /// Creates the state of a drain that starts now, and its entry in the result.
    fn new_drain(&mut self, node: NodeIndex, client: &ClientSettings) -> ActiveDrain {
        let pods = self.add_entry(self.node_name(node), NodeResult::Drained, &[node]);
        let strategy = *client.name.strategy;
        // `belay drain` is simulated without its timeout, because the estimates assume whole grace periods, and that
        // timeout stops the run safely.
        let timeout = if strategy.is_drain_command {
            None
        } else {
            client.timeout_seconds
        };

        let mut drain = ActiveDrain {
            entry: self.nodes.len() - 1,
            start: self.now,
            remaining: pods.iter().copied().collect(),
            pods,
            departures: BTreeMap::new(),
            rules: client.name.evictor.rules,
            strategy,
            order: client.name.evictor.order,
            has_held: false,
            timeout,
            forces: client.forces,
            erases_node: client.surge > 0 || strategy.scales_down,
            is_evicting: true,
            result: NodeResult::Drained,
        };

        if strategy.uses_node_pools
            && let Some(period) = client.forced_after(self.inventory.model, node)
        {
            self.apply_termination_grace_period(&mut drain, period);
        }
        drain
    }

    /// If the NodeClaim has a `terminationGracePeriod`, Karpenter drains the node without checking budgets first, and
    /// deletes the remaining pods early enough for them to terminate within that period
    /// (`pkg/controllers/node/termination/terminator/terminator.go`, `DeleteExpiringPods`).
    fn apply_termination_grace_period(&mut self, drain: &mut ActiveDrain, period: u64) {
        for &pod in &drain.pods {
            let retries_for = period.saturating_sub(self.inventory.pod(pod).grace_seconds.into());
            self.schedule(
                self.now.saturating_add(retries_for),
                pod,
                EventKind::Expires,
            );
        }

        drain.timeout = Some(period);
        drain.forces = true;
        drain.rules.budget_check = BudgetCheck::EvictionApi;
    }

    /// Returns the nodes that have no pods left, or all draining nodes if nothing is left to happen.
    fn run_until_a_drain_ends(&mut self) -> Vec<NodeIndex> {
        loop {
            let ended = self.ended_drains();
            if !ended.is_empty() {
                return ended;
            }
            if !self.advance(None) {
                return self.drains.active.keys().copied().collect();
            }
        }
    }

    /// Checks the evictions of each drain that is still evicting, and returns the nodes that have no pods left.
    pub(super) fn ended_drains(&mut self) -> Vec<NodeIndex> {
        let evicting: Vec<NodeIndex> = self
            .drains
            .active
            .iter()
            .filter(|(_, drain)| drain.is_evicting)
            .map(|(node, _)| *node)
            .collect();
        for node in evicting {
            self.check_evictions(node, false);
        }

        self.drains
            .active
            .iter()
            .filter(|(_, drain)| !drain.is_evicting && drain.remaining.is_empty())
            .map(|(node, _)| *node)
            .collect()
    }

    /// Continues until the next event or timeout, and at most to the second `until`. Without any of these, it treats
    /// the oldest drain that is still evicting as stalled. Returns false if there is no such drain either.
    pub(super) fn advance(&mut self, until: Option<u64>) -> bool {
        let deadline = self
            .drains
            .active
            .values()
            .filter_map(ActiveDrain::deadline)
            .chain(until)
            .min();
        if self.step(deadline.unwrap_or(u64::MAX)) {
            return true;
        }
        if let Some(deadline) = deadline {
            self.now = self.now.max(deadline);
            return true;
        }

        // Nothing can change anymore. The other drains may continue once the oldest one is resolved.
        let oldest = self
            .drains
            .active
            .iter()
            .filter(|(_, drain)| drain.is_evicting)
            .min_by_key(|(_, drain)| drain.entry);
        let Some((&node, _)) = oldest else {
            return false;
        };
        self.check_evictions(node, true);
        true
    }

    /// Deletes a pod whose eviction is still denied when only its grace period is left.
    pub(super) fn expire(&mut self, pod: PodIndex) {
        let Some(denial) = self.denied.get(pod) else {
            return;
        };
        let Stage::Bound(node) = self.replica(pod).stage else {
            return;
        };

        let denial = self.protection(pod).map_or(denial, Denial::Protected);
        self.report_denials(node, &[(pod, denial)]);
        self.fail_drain(node);
        if self.replica(pod).is_replaced {
            self.remove_replaced(pod);
        } else {
            self.delete_denied(pod, Cause::Forced);
        }
    }

    fn delete_denied(&mut self, pod: PodIndex, cause: Cause) {
        self.cancel_handover(pod);
        self.remove(pod, cause);
        self.set_outcome(pod, PodOutcome::Blocked);
    }

    /// Ends the evictions of a drain if none is denied or queued, if its deadline has passed, or if it `is_stalled` and
    /// has a denial. The pods that are still denied are then deleted, and `belay drain` continues with its queued pods.
    /// A temporary denial lifts the deadline instead, unless the drain is stalled or the client forces it.
    fn check_evictions(&mut self, node: NodeIndex, is_stalled: bool) {
        // Without a denial, only `belay drain` itself can be waiting.
        let has_denial = self
            .denied
            .iter()
            .any(|(pod, _)| self.replica(pod).stage == Stage::Bound(node));
        let awaits_recovery = is_stalled && !has_denial;
        if awaits_recovery && self.inventory.is_drain_command {
            // The command needs this long to see that a replacement does not start.
            self.now += STALL_WAIT.unsigned_abs().as_secs();
        }
        let is_queued = self.advance_drain_command(node, awaits_recovery);
        let is_stalled = is_stalled && has_denial;

        let Some(drain) = self.drains.active.get(&node) else {
            return;
        };
        let denied: Vec<(PodIndex, Denial)> = drain
            .remaining
            .iter()
            .filter(|pod| self.replica(**pod).stage == Stage::Bound(node))
            .filter_map(|pod| Some((*pod, self.denied.get(*pod)?)))
            .collect();
        let is_waiting = is_queued || !denied.is_empty();
        let has_time_left = drain.deadline().is_none_or(|deadline| deadline > self.now);
        if is_waiting && has_time_left && !is_stalled {
            return;
        }

        // The hold of a handover or a job can end long before its limit, so it causes `HoldOutlastsEvictor` and does
        // not block the drain.
        let forces = drain.forces;
        if !forces && !is_stalled && has_temporary_denial(&denied) {
            self.drains
                .active
                .entry(node)
                .and_modify(|drain| drain.timeout = None);
            return;
        }

        let has_blocking_daemon = self.report_blocking_daemons(node);
        self.report_denials(node, &denied);
        if let Some(drain) = self.drains.active.get_mut(&node) {
            drain.is_evicting = is_queued;
            if has_blocking_daemon || !denied.is_empty() {
                drain.fail();
            }
        }

        if !denied.is_empty() {
            self.delete_remaining(&denied, forces);
        }
    }

    /// Deletes the pods whose eviction is still denied. Unless the client `forces` that, it is only an assumption.
    fn delete_remaining(&mut self, denied: &[(PodIndex, Denial)], forces: bool) {
        let cause = if forces {
            Cause::Forced
        } else {
            Cause::Assumed
        };
        if cause == Cause::Assumed {
            self.drains.has_assumed_deletion = true;
        }

        for (pod, _) in denied {
            self.delete_denied(*pod, cause);
        }
        self.place_replacements();
    }

    /// Removes a drain from those in progress, and completes its entry in the result.
    pub(super) fn finish_drain(&mut self, node: NodeIndex) {
        let Some(drain) = self.drains.active.remove(&node) else {
            return;
        };

        if drain.erases_node && drain.result != NodeResult::Blocked {
            self.report_idle_volume(node);
        }
        self.record_handovers(node, &drain.departures);
        self.mark_race_winners(&drain.pods);
        // Concurrent drains can all notice in the same second that their pods are gone.
        if !drain.pods.is_empty() && !self.drains.is_racing {
            self.shortages.fast_clock.finish_drain();
        }

        let entry = &mut self.nodes[drain.entry];
        entry.result = drain.result;
        entry.estimated_seconds =
            (drain.result != NodeResult::Blocked).then_some(self.now - drain.start);
    }

    /// Marks the placed replacements as uncertain if a replacement of another workload could have taken their capacity.
    fn mark_race_winners(&mut self, pods: &[PodIndex]) {
        let inventory = self.inventory;
        for pod in pods {
            let workload = inventory.pod(*pod).workload;
            let has_rival = self
                .replacements
                .unplaced
                .iter()
                .any(|other| inventory.pod(*other).workload != workload);
            if has_rival && matches!(self.replica(*pod).stage, Stage::Bound(_)) {
                self.replica_mut(*pod).is_certain = false;
            }
        }
    }

    /// Applies `afterward` to the drained nodes, and retries the replacements that are rejected or have no node.
    pub(super) fn release_nodes(&mut self, nodes: &[NodeIndex], afterward: Afterward) {
        for &pod in &self.replacements.unplaced {
            let workload = self.inventory.pod(pod).workload;
            self.findings
                .add_obstacle(workload, || self.state.obstacle(pod));
        }
        for node in nodes {
            self.release_node(*node, afterward);
        }

        self.retry_rejected();
        self.replacements
            .backlog
            .append(&mut self.replacements.unplaced);
        let waiting = self.replacements.backlog.clone();
        self.retry_backlog(afterward == Afterward::Returns);
        if afterward == Afterward::Returns {
            self.mark_awaiting_node(&waiting, &nodes.iter().copied().collect());
        }

        self.divide_backlog(afterward);
        self.retry_operators();
    }

    fn release_node(&mut self, node: NodeIndex, afterward: Afterward) {
        // A replacement that tolerates the cordon is on the node again if no other node accepts it.
        let mut returned = self.state.pods_on(node);
        returned.retain(|pod| {
            self.inventory.is_evictable(*pod) && self.replica(*pod).stage == Stage::Bound(node)
        });
        for &pod in &returned {
            let workload = self.inventory.pod(pod).workload;
            self.findings
                .add_obstacle(workload, || self.state.obstacle(pod));
        }

        match afterward {
            Afterward::Cordoned => {}
            Afterward::Returns => {
                if !self.inventory.kept_cordons.contains(&self.node_name(node)) {
                    self.state.uncordon(node);
                }
                self.restart_node_pods(node);
            }
            Afterward::Deleted => {
                for pod in self.state.pods_on(node) {
                    self.lose_surge_pod(pod, node);
                }
                self.state.delete_node(node);
                for pod in returned {
                    self.replica_mut(pod).is_certain = false;
                    self.remove(pod, Cause::NodeDeleted);
                }
            }
        }
    }

    /// Decides how often each pod of the backlog is retried from now on.
    fn divide_backlog(&mut self, afterward: Afterward) {
        // The replacements from the drains that are still in progress are retried after every event.
        let (current, earlier): (Vec<PodIndex>, Vec<PodIndex>) =
            std::mem::take(&mut self.replacements.backlog)
                .into_iter()
                .partition(|pod| {
                    self.replica(*pod)
                        .removal
                        .is_some_and(|removal| self.drains.active.contains_key(&removal.node))
                });
        self.replacements.unplaced.extend(current);
        self.replacements.backlog = earlier;

        if afterward == Afterward::Cordoned {
            let excess = self.replacements.backlog.len().saturating_sub(MAX_BACKLOG);
            self.replacements
                .parked
                .extend(self.replacements.backlog.drain(..excess));
        }
    }
}

/// Returns whether one of a drain's evictions is denied only for a limited time.
fn has_temporary_denial(denied: &[(PodIndex, Denial)]) -> bool {
    // A pinned pod that waits behind a StatefulSet's member must not hide that the member outlasts the timeout.
    let awaits_members = denied.iter().any(|(_, denial)| *denial == Denial::Members);
    denied.iter().any(|(_, denial)| match denial {
        Denial::Pinned if awaits_members => false,
        _ => denial.is_temporary(),
    })
}
