//! Evicts the pods of a command, and nominates the planned node for each replacement pod.
//!
//! Belay evicts the pods before it deletes the NodeClaims. Otherwise Karpenter would place the pods of the deleted nodes
//! by first fit, and launch a node if that fails (`pkg/controllers/provisioning/provisioner.go`, `Schedule`).

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};

use super::steering::DENIAL_WINDOW;
use super::{Action, Clearance, Execution, PodView, Step};

/// The limit for recent evictions plus replacement pods without a node. kube-scheduler briefly reserves capacity for
/// each denied binding, so many concurrent pods would make each other unschedulable.
const MAX_IN_FLIGHT: usize = 10;

/// Keeps a batch short, because the nominations of its replacement pods wait for it.
const MAX_BATCH: usize = 5;

/// An eviction counts as recent until its replacement pod is likely to exist.
const RECENT: SignedDuration = SignedDuration::from_secs(1);

/// The delay before a denied eviction is requested again, as in `kubectl drain`.
const EVICTION_RETRY: SignedDuration = SignedDuration::from_secs(5);

/// Lets the webhook replicas see the record before the first replacement pod is bound.
const START_DELAY: SignedDuration = SignedDuration::from_millis(500);

/// The progress of one command's evictions. A new leader starts again from the pods that remain, so the pods that were
/// in flight are scheduled without steering.
#[derive(Clone, Debug)]
pub struct Drain {
    /// When the drain started, or was last denied a clearance.
    started: Timestamp,
    /// The time of the last eviction request, by index of the move.
    requested: BTreeMap<usize, Timestamp>,
    /// The indices of the moves that have no replacement pod yet.
    open: Vec<usize>,
    /// The planned node, by UID of the replacement pod.
    destinations: BTreeMap<String, String>,
}

impl Drain {
    /// Starts to track a command. `pods` is as in [`Drain::nominations`].
    pub fn new(execution: &Execution, pods: &[PodView], now: Timestamp) -> Self {
        let open = execution.remaining(pods).map(|(index, _)| index).collect();
        Self {
            started: now,
            requested: BTreeMap::new(),
            open,
            destinations: BTreeMap::new(),
        }
    }

    /// Returns the next changes of nominations, which are independent of each other. `pods` has the command's pods that
    /// are still on its nodes, and all pods without a node.
    pub fn nominations(
        &mut self,
        execution: &Execution,
        pods: &[PodView],
        now: Timestamp,
    ) -> Vec<Action> {
        let mut actions = Vec::new();
        for pod in execution.steered(pods, now) {
            let Some(node) = self.destination(execution, pod) else {
                continue;
            };

            // Karpenter launches no node for a nominated pod, so clear Belay's nomination if the pod is unschedulable.
            // kube-scheduler clears the nomination after a denied binding, so set a missing one again.
            if pod.is_unschedulable && pod.nominated_node == node {
                actions.push(Action::ClearNomination(pod.object.clone()));
            } else if !pod.is_unschedulable && pod.nominated_node.is_empty() {
                actions.push(Action::Nominate {
                    pod: pod.object.clone(),
                    node,
                });
            }
        }
        actions
    }

    /// Returns whether [`Drain::evictions`] would return any, so that the caller must find the current clearance.
    pub fn has_evictions(&self, execution: &Execution, pods: &[PodView], now: Timestamp) -> bool {
        !self.due(execution, pods, now).is_empty()
    }

    /// Returns the next evictions, which are independent of each other, and remembers them as requested. Returns none
    /// unless the clearance is granted.
    pub fn evictions(
        &mut self,
        execution: &Execution,
        pods: &[PodView],
        clearance: &Clearance,
        now: Timestamp,
    ) -> Vec<Action> {
        if *clearance != Clearance::Granted {
            self.started = now;
            return Vec::new();
        }

        let due = self.due(execution, pods, now);
        self.requested
            .extend(due.iter().map(|(index, _)| (*index, now)));
        due.into_iter()
            .map(|(_, pod)| Action::Evict(pod.object.clone()))
            .collect()
    }

    /// Returns the pods to evict now, in order, each with the index of its move.
    fn due<'a>(
        &self,
        execution: &'a Execution,
        pods: &'a [PodView],
        now: Timestamp,
    ) -> Vec<(usize, &'a PodView)> {
        if !self.may_evict(execution, pods, now) {
            return Vec::new();
        }

        // Like Karpenter, evicts a node's critical pods after its other moved pods have terminated
        // (`pkg/controllers/node/termination/terminator/terminator.go`, `groupPodsByPriority`).
        let nodes_with_other_pods: BTreeSet<&str> = execution
            .remaining(pods)
            .filter(|(_, pod)| !pod.is_critical)
            .map(|(_, pod)| &*pod.node)
            .collect();
        let mut due: Vec<(usize, &PodView)> = execution
            .remaining(pods)
            .filter(|(_, pod)| !pod.is_terminating && !pod.do_not_disrupt)
            .filter(|(index, _)| !self.awaits_retry(*index, now))
            .filter(|(_, pod)| !pod.is_critical || !nodes_with_other_pods.contains(&*pod.node))
            .collect();

        // Pods whose eviction is denied must not starve the others. On a tie, pods that are not steered come last,
        // because they could take the capacity that is planned for another pod.
        due.sort_by_key(|(index, pod)| {
            let last_request = self.requested.get(index).copied();
            (last_request, !pod.is_steerable, *index)
        });
        due.truncate(self.batch_size(execution, pods, now));
        due
    }

    fn may_evict(&self, execution: &Execution, pods: &[PodView], now: Timestamp) -> bool {
        // While a replacement pod waits for capacity, further evictions could add to the outage. If the control plane
        // is too slow to bind a pod in time, the next pods would miss their planned nodes too.
        let is_paused = execution
            .unplaced(pods)
            .any(|pod| pod.is_unschedulable || !pod.is_younger_than(DENIAL_WINDOW, now));
        let has_waited = now.duration_since(self.started) >= START_DELAY;
        execution.step == Step::Evicting && has_waited && !is_paused
    }

    /// Returns whether the eviction for a move was requested too recently to request it again.
    fn awaits_retry(&self, index: usize, now: Timestamp) -> bool {
        self.requested
            .get(&index)
            .is_some_and(|at| now.duration_since(*at) < EVICTION_RETRY)
    }

    /// Returns how many evictions can be requested now.
    fn batch_size(&self, execution: &Execution, pods: &[PodView], now: Timestamp) -> usize {
        let recent = self
            .requested
            .values()
            .filter(|at| now.duration_since(**at) < RECENT)
            .count();
        let in_flight = recent + execution.unplaced(pods).count();
        MAX_IN_FLIGHT.saturating_sub(in_flight).min(MAX_BATCH)
    }

    /// Returns the pod's planned node. Only a StatefulSet's new pod shows which pod it replaces. The pods of other
    /// workloads are interchangeable, so they take the workload's moves in order.
    fn destination(&mut self, execution: &Execution, pod: &PodView) -> Option<String> {
        if let Some(node) = self.destinations.get(&pod.object.uid) {
            return Some(node.clone());
        }

        let index = self.move_of(execution, pod)?;
        self.open.retain(|open| *open != index);
        let node = execution.moves.get(index)?.to.clone();
        self.destinations
            .insert(pod.object.uid.clone(), node.clone());
        Some(node)
    }

    /// Returns the index of the move of a pod with the same name, or else the workload's first open move.
    fn move_of(&self, execution: &Execution, pod: &PodView) -> Option<usize> {
        let moves = &execution.moves;
        let name = (&*pod.object.namespace, &*pod.object.name);
        let same_name = moves
            .iter()
            .position(|pod_move| pod_move.namespace_and_name() == name);
        if same_name.is_some() {
            return same_name;
        }

        self.open.iter().copied().find(|index| {
            moves
                .get(*index)
                .is_some_and(|pod_move| pod_move.is_of(pod))
        })
    }
}
