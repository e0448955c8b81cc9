//! Describes the simulated node to [`order::next_steps`].

use std::collections::BTreeMap;

use belay_decide::order::{self, Consent, Peers, Readiness, Recovery, State, Step};
use belay_simulate::drain::{NodeIndex, PodIndex};

use crate::run::Run;
use crate::run::eviction::Denial;
use crate::run::health::{Phase, Stage};

impl Run<'_> {
    /// Returns the step of each pod that is still on the node. A denied pod gives up its turn, unless it is `retried` now.
    pub(super) fn next_steps(
        &self,
        node: NodeIndex,
        retried: Option<PodIndex>,
        is_stalled: bool,
    ) -> Vec<(PodIndex, Step)> {
        let mut positions = BTreeMap::new();
        // The step of a terminating pod does not depend on its workload, so those pods share the first entry.
        let mut workloads = vec![order::Workload::default()];
        let mut pods = Vec::new();
        for (pod, departure) in self.departures(node) {
            let Some(state) = self.departure_state(pod, node, departure.phase) else {
                continue;
            };
            let workload = if let State::Terminating { .. } = state {
                0
            } else {
                *positions
                    .entry(self.inventory.pod(pod).workload)
                    .or_insert_with_key(|index| {
                        workloads.push(self.workload_state(*index, node, is_stalled));
                        workloads.len() - 1
                    })
            };
            let readiness = match self.replica(pod).is_ready {
                _ if self.inventory.runs_to_completion(pod) => Readiness::Working,
                false => Readiness::Unready,
                true => Readiness::Ready,
            };
            pods.push((
                pod,
                order::Pod {
                    workload,
                    rules: departure.rules,
                    readiness,
                    state,
                },
            ));
        }
        pods.sort_by_key(|(pod, _)| {
            (
                Some(*pod) != retried,
                self.denied.get(*pod).is_some(),
                &self.inventory.pod(*pod).name,
            )
        });
        let (indexes, pods): (Vec<_>, Vec<_>) = pods.into_iter().unzip();
        indexes
            .into_iter()
            .zip(order::next_steps(&pods, &workloads))
            .collect()
    }

    /// Returns whether the drain has yet to remove the pod. A replacement that tolerates the cordon is another pod.
    pub(super) fn is_running_on(&self, pod: PodIndex, node: NodeIndex) -> bool {
        self.replica(pod).stage == Stage::Bound(node)
            && !self.terminating.contains(&(pod, node))
            && self
                .drains
                .get(&node)
                .is_some_and(|drain| drain.remaining.contains(&pod))
    }

    fn departure_state(&self, pod: PodIndex, node: NodeIndex, phase: Phase) -> Option<State> {
        let is_handed_over = matches!(phase, Phase::Detached | Phase::Held);
        if self.terminating.contains(&(pod, node)) {
            return Some(State::Terminating {
                was_handed_over: is_handed_over,
            });
        }
        let is_scheduled = !matches!(
            self.denied.get(pod),
            Some(Denial::Handover { surge: None, .. })
        );
        self.is_running_on(pod, node).then_some(if is_handed_over {
            State::HandingOver { is_scheduled }
        } else {
            State::Running
        })
    }

    /// Returns whether the node's drain removes the pod, and expects its replacement on another node.
    fn leaves_unpinned(&self, pod: PodIndex, node: NodeIndex) -> bool {
        let departure = self
            .drains
            .get(&node)
            .and_then(|drain| drain.departures.get(&pod));
        departure.is_some_and(|departure| !departure.rules.is_pinned)
    }

    /// Every harm has consent, so that it happens and becomes a finding.
    fn workload_state(&self, index: usize, node: NodeIndex, is_stalled: bool) -> order::Workload {
        let inventory = self.inventory;
        let workload = &inventory.workloads[index];
        let mut recovery = Recovery {
            is_stalled,
            ..Recovery::default()
        };
        for pod in inventory
            .members(index)
            .iter()
            .copied()
            .filter(|pod| !self.is_running_on(*pod, node))
        {
            let replica = self.replica(pod);
            let is_warming = self.is_warming(pod);
            let is_awaited = || {
                matches!(
                    replica.stage,
                    Stage::Uncreated | Stage::Rejected | Stage::Unplaced
                ) && inventory.becomes_ready(pod)
                    && self.leaves_unpinned(pod, node)
            };
            recovery.ready += u32::from(replica.is_ready);
            recovery.available += u32::from(replica.is_ready && !is_warming);
            recovery.missing += u32::from(
                is_warming || !replica.is_ready && (self.is_starting(pod) || is_awaited()),
            );
        }
        let members = if workload.is_stateful_set() {
            inventory.desired_pods(index)
        } else {
            0
        };
        let applications = &inventory.applications;
        let peers = applications.position(index).map(|application| Peers {
            application,
            are_recovering: !is_stalled
                && applications
                    .peers(index)
                    .any(|peer| self.is_recovering(peer, node)),
        });
        order::Workload {
            members,
            consent: Consent::Outage,
            recovery,
            peers,
        }
    }

    /// Returns whether a workload lacks a pod that can become available before the node returns.
    fn is_recovering(&self, workload: usize, node: NodeIndex) -> bool {
        self.inventory.members(workload).iter().any(|&pod| {
            let is_moving =
                self.terminating.contains(&(pod, node)) && self.leaves_unpinned(pod, node);
            is_moving || self.is_starting(pod) || self.is_warming(pod)
        })
    }
}
