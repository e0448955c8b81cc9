//! Describes the simulated upgrade to [`belay_decide::order::nodes::next_node`].

use std::collections::BTreeMap;

use belay_decide::order::nodes::{self, Misplaced, Redundancy, Replicas, Upgrade};
use belay_simulate::drain::{BudgetIndex, NodeIndex, PodIndex};

use crate::facts::WorkloadKind;
use crate::run::Run;
use crate::run::eviction::Denial;
use crate::run::health::Stage;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    Workload(usize),
    Budget(BudgetIndex),
}

/// The state of an upgrade at one moment.
pub(super) struct View<'r, 'a> {
    run: &'r mut Run<'a>,
    queue: &'r [NodeIndex],
    in_progress: &'r [NodeIndex],
    /// A node has a maintenance, which also stops the pods that are not evicted.
    has_maintenance: bool,
    /// The pods that workloads lack in the input because of a real run.
    missing: BTreeMap<usize, u32>,
    counted: BTreeMap<Group, Replicas>,
}

impl<'r, 'a> View<'r, 'a> {
    pub(super) fn new(
        run: &'r mut Run<'a>,
        queue: &'r [NodeIndex],
        in_progress: &'r [NodeIndex],
        has_maintenance: bool,
        missing: BTreeMap<usize, u32>,
    ) -> Self {
        Self {
            run,
            queue,
            in_progress,
            has_maintenance,
            missing,
            counted: BTreeMap::new(),
        }
    }

    fn stops_with_node(&self, pod: PodIndex) -> bool {
        let inventory = self.run.inventory;
        inventory.is_evictable(pod) || (self.has_maintenance && inventory.has_facts(pod))
    }

    /// Returns the pods that stop with a queued node. A handover's replacement is one of them.
    fn pods_on(&self, position: usize) -> Vec<PodIndex> {
        let node = self.queue[position];
        let mut pods = self.run.state.pods_on(node);
        pods.retain(|pod| {
            self.stops_with_node(*pod) && !self.run.terminating.contains(&(*pod, node))
        });
        pods
    }

    fn is_leaving(&self, pod: PodIndex) -> bool {
        matches!(self.run.replica(pod).stage, Stage::Bound(node) if self.in_progress.contains(&node))
            && self.stops_with_node(pod)
    }

    /// Returns whether the pod is a replacement that is expected to become available.
    fn is_awaited(&self, pod: PodIndex) -> bool {
        let run = &*self.run;
        let replica = run.replica(pod);
        let Some(removal) = replica.removal else {
            return false;
        };
        match replica.stage {
            Stage::Bound(_) => run.is_starting(pod) || run.is_warming(pod),
            Stage::Uncreated | Stage::Rejected | Stage::Unplaced => {
                self.in_progress.contains(&removal.node)
            }
            Stage::Absent => false,
        }
    }

    /// Returns the value of [`Replicas::unavailable`].
    fn unavailable(&self, pods: &[PodIndex], desired: u32) -> u32 {
        let run = &*self.run;
        let missing = pods
            .iter()
            .filter_map(|pod| self.missing.get(&run.inventory.pod(*pod).workload))
            .max()
            .copied();
        if missing.is_none()
            && !pods
                .iter()
                .any(|pod| self.is_leaving(*pod) || self.is_awaited(*pod))
        {
            return 0;
        }
        let remains = |pod: &&PodIndex| {
            run.replica(**pod).is_ready && !run.is_warming(**pod) && !self.is_leaving(**pod)
        };
        desired
            .saturating_sub(pods.iter().filter(remains).count() as u32)
            .max(missing.unwrap_or(0))
    }

    fn count(&self, group: Group) -> Replicas {
        let inventory = self.run.inventory;
        match group {
            Group::Workload(index) => {
                let members = inventory.members(index);
                let desired = inventory.desired_pods(index);
                let budgets = members.iter().flat_map(|pod| inventory.budgets.of(*pod));
                let redundancy = match inventory.workloads[index].kind {
                    WorkloadKind::DaemonSet => Redundancy::PerNode,
                    _ if inventory.majority(index).is_some() => Redundancy::Quorum,
                    _ => Redundancy::Replicas,
                };
                let allowed_by_budget = budgets
                    .map(|budget| inventory.allowed_unavailable(*budget))
                    .min();
                Replicas {
                    redundancy,
                    desired,
                    allowed_by_budget,
                    unavailable: self.unavailable(members, desired),
                }
            }
            Group::Budget(budget) => {
                let pods: Vec<PodIndex> = inventory.budget_pods(budget).collect();
                let desired = inventory.budget_size(budget);
                Replicas {
                    redundancy: Redundancy::Replicas,
                    desired,
                    allowed_by_budget: Some(inventory.allowed_unavailable(budget)),
                    unavailable: self.unavailable(&pods, desired),
                }
            }
        }
    }

    fn is_dependency(&self, workload: usize) -> bool {
        let workload = &self.run.inventory.workloads[workload];
        workload.is_cluster_dns || !workload.fail_closed_webhooks.is_empty()
    }

    /// Returns whether a pod's replacement needs capacity on another node.
    fn moves(&self, pod: PodIndex) -> bool {
        let inventory = self.run.inventory;
        inventory.is_evictable(pod)
            && inventory.is_replaced(pod)
            && !inventory.pod(pod).needs_own_node
    }

    /// Returns the pods of the nodes in progress whose replacements have no node yet.
    fn unplaced(&self) -> Vec<PodIndex> {
        let run = &*self.run;
        let mut pods: Vec<PodIndex> = self
            .in_progress
            .iter()
            .flat_map(|node| run.state.pods_on(*node))
            .collect();
        pods.retain(|pod| match run.replica(*pod).stage {
            Stage::Bound(_) => {
                self.is_leaving(*pod)
                    && !matches!(
                        run.denied.get(*pod),
                        Some(Denial::Handover { surge: Some(_), .. })
                    )
            }
            stage => stage == Stage::Uncreated,
        });
        let is_missing = |pod: &&PodIndex| {
            self.missing
                .contains_key(&run.inventory.pod(**pod).workload)
        };
        pods.extend(
            run.unplaced.iter().chain(
                run.backlog
                    .iter()
                    .filter(|pod| is_missing(pod) || self.is_awaited(**pod)),
            ),
        );
        pods.retain(|pod| self.moves(*pod));
        pods.sort_unstable();
        pods.dedup();
        pods
    }
}

impl Upgrade for View<'_, '_> {
    type Group = Group;

    fn stage(&self, node: usize) -> nodes::Stage {
        let node = self.queue[node];
        self.run
            .inventory
            .stage(&self.run.node_name(node), &self.run.state.pods_on(node))
    }

    fn is_control_plane_in_progress(&self) -> bool {
        let control_plane = &self.run.inventory.control_plane.nodes;
        !control_plane.is_empty()
            && self
                .in_progress
                .iter()
                .any(|node| control_plane.contains(&self.run.node_name(*node)))
    }

    fn missing_dependency(&mut self) -> Option<Group> {
        let all =
            (0..self.run.inventory.workloads.len()).filter(|index| self.is_dependency(*index));
        all.map(Group::Workload)
            .collect::<Vec<_>>()
            .into_iter()
            .find(|group| {
                let replicas = self.replicas(*group);
                replicas.unavailable >= replicas.desired.max(1)
            })
    }

    fn shared_dependency(&mut self, node: usize) -> Option<Group> {
        let inventory = self.run.inventory;
        let pods = self.pods_on(node);
        let is_shared = |pod: &&PodIndex| {
            let workload = inventory.pod(**pod).workload;
            let has_other = || {
                inventory
                    .members(workload)
                    .iter()
                    .any(|it| self.run.replica(*it).is_ready && !pods.contains(it))
            };
            // A storage operator's pod serves volumes whose other replicas can be on the nodes in progress.
            let serves_volumes =
                inventory.is_evictable(**pod) && inventory.controller(**pod).belongs_to_node();
            serves_volumes || (self.is_dependency(workload) && !has_other())
        };
        pods.iter()
            .find(is_shared)
            .map(|pod| Group::Workload(inventory.pod(*pod).workload))
    }

    fn groups(&self, node: usize) -> Vec<(Group, u32)> {
        let inventory = self.run.inventory;
        let mut groups = BTreeMap::new();
        for pod in self.pods_on(node) {
            let workload = (!inventory.runs_to_completion(pod))
                .then_some(Group::Workload(inventory.pod(pod).workload));
            for group in inventory
                .budgets
                .of(pod)
                .iter()
                .copied()
                .map(Group::Budget)
                .chain(workload)
            {
                *groups.entry(group).or_insert(0) += 1;
            }
        }
        groups.into_iter().collect()
    }

    fn replicas(&mut self, group: Group) -> Replicas {
        let replicas = self
            .counted
            .get(&group)
            .copied()
            .unwrap_or_else(|| self.count(group));
        *self.counted.entry(group).or_insert(replicas)
    }

    fn try_placement(&mut self, node: usize) -> Result<(), Misplaced<Group>> {
        let inventory = self.run.inventory;
        let earlier = self.unplaced();
        let mut pods = earlier.clone();
        pods.extend(
            self.pods_on(node)
                .into_iter()
                .filter(|pod| self.moves(*pod) && !earlier.contains(pod)),
        );
        // A pod whose eviction causes an outage leaves its node after the others.
        pods[earlier.len()..].sort_by_key(|pod| inventory.is_fragile(*pod));
        let node = self.queue[node];
        let state = &mut self.run.state;
        let was_cordoned = state.is_cordoned(node);
        state.cordon(node);
        let targets = state.try_together(&pods);
        if !was_cordoned {
            state.uncordon(node);
        }
        let scales_up = state.scales_up();
        let harm = |pod: PodIndex, target: Option<NodeIndex>| {
            let workload = Group::Workload(inventory.pod(pod).workload);
            match target {
                None => (!scales_up).then_some(Misplaced::NoNode(workload)),
                Some(target) => (inventory.is_fragile(pod) && self.queue.contains(&target))
                    .then_some(Misplaced::QueuedNode(workload)),
            }
        };
        let mut without_node = None;
        for (position, (pod, target)) in pods.into_iter().zip(targets).enumerate() {
            let Some(misplaced) = harm(pod, target) else {
                continue;
            };
            // A pod of a node in progress can have the same problem without this node.
            let is_inevitable = position < earlier.len()
                && harm(
                    pod,
                    without_node.get_or_insert_with(|| state.try_together(&earlier))[position],
                ) == Some(misplaced);
            if !is_inevitable {
                return Err(misplaced);
            }
        }
        Ok(())
    }
}
