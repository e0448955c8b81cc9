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
            // kube-scheduler clears the nomination after a denied binding, so it is set again. An unschedulable pod must
            // have none, because Karpenter launches no node for a nominated pod.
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

    /// Returns the next evictions, which are independent of each other.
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

    fn due<'a>(
        &self,
        execution: &'a Execution,
        pods: &'a [PodView],
        now: Timestamp,
    ) -> Vec<(usize, &'a PodView)> {
        // While a replacement pod waits for capacity, further evictions could add to the outage. If the control plane is too
        // slow to bind a pod in time, the next pods would miss their planned nodes too.
        let is_paused = execution
            .unplaced(pods)
            .any(|pod| pod.is_unschedulable || !pod.is_younger_than(DENIAL_WINDOW, now));
        if is_paused
            || execution.step != Step::Evicting
            || now.duration_since(self.started) < START_DELAY
        {
            return Vec::new();
        }
        // Like Karpenter, evicts a node's critical pods after its other pods have terminated
        // (`pkg/controllers/node/termination/terminator/terminator.go`, `groupPodsByPriority`).
        let in_use: BTreeSet<&str> = execution
            .remaining(pods)
            .filter(|(_, pod)| !pod.is_critical)
            .map(|(_, pod)| &*pod.node)
            .collect();
        let is_due = |index: &usize| {
            self.requested
                .get(index)
                .is_none_or(|at| now.duration_since(*at) >= EVICTION_RETRY)
        };
        let mut due: Vec<(usize, &PodView)> = (execution.remaining(pods))
            .filter(|(index, pod)| !pod.is_terminating && !pod.do_not_disrupt && is_due(index))
            .filter(|(_, pod)| !pod.is_critical || !in_use.contains(&*pod.node))
            .collect();
        // Pods whose eviction is denied must not starve the others. Pods that are not steered come after those that
        // are, because they can take any capacity.
        due.sort_by_key(|(index, pod)| {
            (
                self.requested.get(index).copied(),
                !pod.is_steerable,
                *index,
            )
        });
        let recent = self
            .requested
            .values()
            .filter(|at| now.duration_since(**at) < RECENT)
            .count();
        due.truncate(
            MAX_IN_FLIGHT
                .saturating_sub(recent + execution.unplaced(pods).count())
                .min(MAX_BATCH),
        );
        due
    }

    /// Returns the pod's planned node. Only a StatefulSet's new pod shows which pod it replaces. The pods of other
    /// workloads are interchangeable, so they take the workload's moves in order.
    fn destination(&mut self, execution: &Execution, pod: &PodView) -> Option<String> {
        if let Some(node) = self.destinations.get(&pod.object.uid) {
            return Some(node.clone());
        }
        let same_name = |one: &super::PodMove| {
            one.namespace_and_name() == (&*pod.object.namespace, &*pod.object.name)
        };
        let of_workload = |index: &usize| {
            execution
                .moves
                .get(*index)
                .is_some_and(|one| one.is_of(pod))
        };
        let index = execution
            .moves
            .iter()
            .position(same_name)
            .or_else(|| self.open.iter().copied().find(of_workload))?;
        self.open.retain(|open| *open != index);
        let node = execution.moves.get(index)?.to.clone();
        self.destinations
            .insert(pod.object.uid.clone(), node.clone());
        Some(node)
    }
}
