//! Describes the simulated node to [`order::next_steps`].

use std::collections::BTreeMap;

use belay_holds::order::{self, AcceptedHarm, Peers, Readiness, Recovery, State, Step};
use belay_scheduler::drain::{NodeIndex, PodIndex};

use crate::run::Run;
use crate::run::eviction::Denial;
use crate::run::health::{DeparturePhase, Stage};

impl Run<'_> {
    /// Returns the step of each pod that the node's drain removes and that is not gone yet. A denied pod gives up its
    /// turn, unless it is `retried` now.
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
            let workload = match state {
                State::Terminating { .. } => 0,
                _ => *positions
                    .entry(self.inventory.pod(pod).workload)
                    .or_insert_with_key(|index| {
                        workloads.push(self.workload_state(*index, node, is_stalled));
                        workloads.len() - 1
                    }),
            };
            let input = order::Pod {
                workload,
                rules: departure.rules,
                readiness: self.readiness(pod),
                state,
                is_primary: self.is_primary(pod),
            };
            pods.push((pod, input));
        }

        pods.sort_by_key(|(pod, _)| {
            let is_retried = Some(*pod) == retried;
            let is_denied = self.denied.get(*pod).is_some();
            (!is_retried, is_denied, &self.inventory.pod(*pod).name)
        });

        let (indexes, inputs): (Vec<_>, Vec<_>) = pods.into_iter().unzip();
        let steps = order::next_steps(&inputs, &workloads);
        indexes.into_iter().zip(steps).collect()
    }

    fn readiness(&self, pod: PodIndex) -> Readiness {
        if self.inventory.runs_to_completion(pod) {
            Readiness::Working
        } else if self.replica(pod).is_ready {
            Readiness::Ready
        } else {
            Readiness::Unready
        }
    }

    /// Returns whether the drain has yet to remove the pod. A replacement that tolerates the cordon is another pod.
    pub(super) fn is_running_on(&self, pod: PodIndex, node: NodeIndex) -> bool {
        self.replica(pod).stage == Stage::Bound(node)
            && !self.terminations.contains(pod, node)
            && self
                .drains
                .active
                .get(&node)
                .is_some_and(|drain| drain.remaining.contains(&pod))
    }

    /// Returns `None` if the pod has left the node.
    fn departure_state(
        &self,
        pod: PodIndex,
        node: NodeIndex,
        phase: DeparturePhase,
    ) -> Option<State> {
        let is_handed_over = matches!(phase, DeparturePhase::Detached | DeparturePhase::Held);
        if self.terminations.contains(pod, node) {
            return Some(State::Terminating {
                was_handed_over: is_handed_over,
            });
        }
        if !self.is_running_on(pod, node) {
            return None;
        }
        if !is_handed_over {
            return Some(State::Running);
        }

        let is_scheduled = !self.denied.get(pod).is_some_and(Denial::awaits_surge_pod);
        Some(State::HandingOver { is_scheduled })
    }

    /// Returns whether the node's drain removes the pod, and expects its replacement on another node.
    fn leaves_unpinned(&self, pod: PodIndex, node: NodeIndex) -> bool {
        let departure = self
            .drains
            .active
            .get(&node)
            .and_then(|drain| drain.departures.get(&pod));
        departure.is_some_and(|departure| !departure.rules.is_pinned)
    }

    /// Describes a workload as if the user had accepted every harm, so that the harm happens and becomes a finding.
    fn workload_state(&self, index: usize, node: NodeIndex, is_stalled: bool) -> order::Workload {
        let inventory = self.inventory;
        let members = if inventory.workloads[index].has_members() {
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
            consent: AcceptedHarm::Outage,
            recovery: self.recovery(index, node, is_stalled),
            peers,
            primary: self.primary(index),
        }
    }

    /// Counts a workload's pods, except those that the node's drain has yet to remove.
    fn recovery(&self, workload: usize, node: NodeIndex, is_stalled: bool) -> Recovery {
        let mut recovery = Recovery {
            is_stalled,
            ..Recovery::default()
        };
        for &pod in self.inventory.members(workload) {
            if self.is_running_on(pod, node) {
                continue;
            }
            if self.is_warming(pod) {
                recovery.ready += 1;
                recovery.missing += 1;
            } else if self.replica(pod).is_ready {
                recovery.ready += 1;
                recovery.available += 1;
            } else if self.is_starting(pod) || self.is_expected_elsewhere(pod, node) {
                recovery.missing += 1;
            }
        }
        recovery
    }

    /// Returns whether the replacement of a pod from this node has no node yet, and is expected on another one.
    fn is_expected_elsewhere(&self, pod: PodIndex, node: NodeIndex) -> bool {
        let lacks_node = matches!(
            self.replica(pod).stage,
            Stage::Uncreated | Stage::Rejected | Stage::Unplaced
        );
        lacks_node && self.inventory.becomes_ready(pod) && self.leaves_unpinned(pod, node)
    }

    /// Returns whether a workload lacks a pod that can become available before the node returns.
    fn is_recovering(&self, workload: usize, node: NodeIndex) -> bool {
        self.inventory.members(workload).iter().any(|&pod| {
            let is_moving =
                self.terminations.contains(pod, node) && self.leaves_unpinned(pod, node);
            is_moving || self.is_starting(pod) || self.is_warming(pod)
        })
    }
}
