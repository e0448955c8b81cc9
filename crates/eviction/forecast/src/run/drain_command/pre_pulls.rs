//! Decides which pods get a pre-pull, and on which node.
//!
//! The simulated replacement does not follow its pre-pull, because the user can lack the permission for one.

use belay_holds::order::{Handover, PodRules};
use belay_scheduler::drain::{NodeIndex, PodIndex};

use crate::report::{PlannedHandover, PlannedPrePull};
use crate::run::Run;
use crate::run::health::Stage;

impl Run<'_> {
    /// Records the pre-pulls of a node whose drain starts.
    pub(super) fn plan_pre_pulls(&mut self, node: NodeIndex) {
        let inventory = self.inventory;
        let departures: Vec<_> = self.departures(node).collect();
        let mut restarting = Vec::new();
        for (pod, departure) in departures {
            if self.is_down_while_moving(pod, node, departure.rules) {
                restarting.push(pod);
            }
        }

        // The command forecasts again before each node, so only the first one needs targets.
        if self.nodes.len() > 1 {
            let workloads = restarting
                .iter()
                .filter(|pod| self.will_serve(**pod))
                .map(|pod| inventory.workload_of(*pod).id());
            self.drain_command
                .pre_pull_candidates
                .insert(node, workloads.collect());
        } else if !restarting.is_empty() {
            self.choose_targets(node, &restarting);
        }
    }

    /// Records the workloads that get a pre-pull, except those that the node's drain has handed over after all. That
    /// happens if a pod that left earlier has freed its quota.
    pub(super) fn confirm_pre_pulls(&mut self, node: NodeIndex, handovers: &[PlannedHandover]) {
        let mut workloads = self
            .drain_command
            .pre_pull_candidates
            .remove(&node)
            .unwrap_or_default();
        for handover in handovers {
            workloads.remove(&handover.workload);
            let is_first_node = self
                .nodes
                .first()
                .is_some_and(|first| first.name == handover.node);
            if is_first_node {
                self.drain_command
                    .handovers
                    .pre_pulls
                    .retain(|pre_pull| pre_pull.workload != handover.workload);
            }
        }
        self.drain_command.handovers.pre_pulled.extend(workloads);
    }

    /// Returns whether the pod's workload has no ready pod until the replacement has started on another node. An
    /// unready pod is included, because it can be ready again before its eviction.
    fn is_down_while_moving(&mut self, pod: PodIndex, node: NodeIndex, rules: PodRules) -> bool {
        let inventory = self.inventory;
        let restarts_elsewhere = self.must_move(pod, node) && inventory.is_replaced(pod);
        if !rules.needs_ready_pod || rules.is_pinned || !restarts_elsewhere {
            return false;
        }

        // Members leave one at a time.
        let leaves_alone = inventory.workload_of(pod).has_members();
        // The command does not rely on a pod that is still starting, because that can lack the same image.
        let is_next_node = self.nodes.len() == 1;
        let has_survivor = self.siblings(pod).iter().any(|other| {
            *other != pod
                && self.will_serve(*other)
                && (self.replica(*other).is_ready || !is_next_node)
                && (leaves_alone || self.replica(*other).stage != Stage::Bound(node))
        });
        if has_survivor || self.has_placed_replacement(pod) {
            return false;
        }

        let is_handed_over =
            rules.handover != Handover::Never && self.admission.dry_run(pod).is_none();
        !is_handed_over
    }

    /// Returns whether the pod is still on the node, and will need capacity on another one.
    fn must_move(&self, pod: PodIndex, node: NodeIndex) -> bool {
        self.inventory.moves(pod) && self.replica(pod).stage == Stage::Bound(node)
    }

    /// Chooses the nodes for the pre-pulls of the `restarting` pods of the first node.
    fn choose_targets(&mut self, node: NodeIndex, restarting: &[PodIndex]) {
        let inventory = self.inventory;
        let mut moving = Vec::new();
        for &source in self.drain_command.nodes_in_progress.iter().chain([&node]) {
            let pods = self.state.pods_on(source).into_iter();
            moving.extend(pods.filter(|pod| self.must_move(*pod, source)));
        }

        let mut others = moving.clone();
        others.retain(|pod| !restarting.contains(pod));
        let replacements: Vec<PodIndex> = restarting
            .iter()
            .map(|pod| inventory.updated(*pod).unwrap_or(*pod))
            .collect();
        let candidates =
            self.state
                .pre_pull_targets(&others, &replacements, inventory.model.targets());

        // Each entry stands for a pod that a quota counts alongside the old pods.
        let mut additional = moving;
        additional.retain(|pod| !inventory.is_created_after_termination(*pod));
        for (&pod, nodes) in restarting.iter().zip(candidates) {
            let workload = inventory.workload_of(pod);
            let targets = self.check_capacity(pod, &nodes, &additional);
            if targets.is_ok() && self.will_serve(pod) {
                additional.push(pod);
                self.drain_command
                    .pre_pull_candidates
                    .entry(node)
                    .or_default()
                    .insert(workload.id());
            }

            self.drain_command.handovers.pre_pulls.push(PlannedPrePull {
                pod: inventory.pod_name(pod),
                workload: workload.id(),
                has_newer_template: workload.is_stateful_set() && inventory.updated(pod).is_some(),
                targets,
            });
        }
    }

    /// Returns the names of `nodes` as the pod's pre-pull targets. Fails with the cause if `nodes` is empty, or if a
    /// quota allows no pod alongside the `additional` ones.
    fn check_capacity(
        &self,
        pod: PodIndex,
        nodes: &[NodeIndex],
        additional: &[PodIndex],
    ) -> Result<Vec<String>, String> {
        if nodes.is_empty() {
            return Err("no node has capacity for its replacement and one more pod".to_owned());
        }

        let inventory = self.inventory;
        let namespace = &inventory.workload_of(pod).namespace;
        let neighbors = additional
            .iter()
            .filter(|other| inventory.workload_of(**other).namespace == *namespace)
            .count();
        if let Some(quota) = self
            .admission
            .quota_without_capacity(namespace, neighbors + 1)
        {
            return Err(format!(
                "ResourceQuota {quota} allows no further pod alongside the replacements"
            ));
        }

        Ok(nodes.iter().map(|node| self.node_name(*node)).collect())
    }
}
