//! Follows the workloads of evicted pods until they have their pods back.

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use belay_decide::view::{MAX_PENDING, PodView, STALL_WAIT};
use belay_forecast::{FindingReason, Forecast, WorkloadId};
use belay_objects::Pod;
use jiff::Timestamp;
use tokio::time::Instant;

use crate::availability::workload_of;
use crate::cache::Cache;
use crate::event::{Wait, name_of};

/// The replacements that a run has caused.
#[derive(Default)]
pub(crate) struct Recovery {
    workloads: RefCell<BTreeMap<WorkloadId, Expected>>,
    /// The UIDs of the evicted pods, which the cache can still show as ready.
    evicted: RefCell<HashSet<String>>,
    /// The workloads that have lost a ready pod, and have not had all their pods back since.
    unrecovered: RefCell<BTreeSet<WorkloadId>>,
}

/// A workload that lacks pods.
pub(crate) struct Awaited {
    pub(crate) workload: WorkloadId,
    pub(crate) missing: u32,
    pub(crate) wait: Wait,
    /// The workload has no ready pod.
    pub(crate) is_down: bool,
    /// Nothing shows that the replacement starts normally, so its cause could affect the pods of any node.
    pub(crate) is_failing: bool,
    /// The last node that lost its pods, and how long ago that node was finished. `None` while one is in progress.
    pub(crate) finished: Option<(String, Duration)>,
}

struct Expected {
    /// The number of ready pods before the drain.
    ready: usize,
    /// The user has accepted that a replacement cannot be created or scheduled.
    may_fail: bool,
    /// The workload had a replica count, so the absence of one means that it was deleted.
    has_scale: bool,
    /// The nodes in progress that have lost its pods.
    nodes: BTreeSet<String>,
    /// The last of those nodes, and when it was finished.
    finished: Option<(String, Instant)>,
}

/// What is known about a workload that has lost pods.
#[derive(Clone, Copy, Debug)]
enum State {
    Recovered,
    /// A pod has a node, or the scheduler has not rejected it.
    Starting,
    /// A pod has a node, but reports a problem, such as a crash or a failed image pull.
    Broken,
    /// A pod is unschedulable, or is missing although the replica count requires it.
    Stuck,
    /// A pod is missing, but its controller may not need it any more.
    Unknown,
}

impl State {
    /// Returns whether the wait is over. `has_waited` means that a controller or the scheduler has had time to react.
    fn is_final(self, may_fail: bool, returns_nodes: bool, has_waited: bool) -> bool {
        match self {
            Self::Recovered => true,
            Self::Starting | Self::Broken => false,
            // A pod that is pinned to the drained node starts once that node is uncordoned.
            Self::Stuck => may_fail && (has_waited || !returns_nodes),
            Self::Unknown => has_waited,
        }
    }

    /// Returns the value of [`Awaited::is_failing`]. `waited` is the time since the workload's nodes were finished.
    fn is_failing(self, waited: Option<Duration>) -> bool {
        match self {
            Self::Recovered | Self::Unknown => false,
            Self::Starting => waited > Some(MAX_PENDING.unsigned_abs()),
            Self::Broken => true,
            // The pod can be waiting for the node in progress, or for its old pod's termination.
            Self::Stuck => waited.is_some(),
        }
    }
}

impl Recovery {
    /// Records the workloads of the pods that are about to be evicted. A task ends by itself, so it is not awaited.
    pub(crate) fn expect(&self, cache: &Cache, node: &str, pods: &[Pod], forecast: &Forecast) {
        let failures = [
            FindingReason::NoNodeForReplacement,
            FindingReason::ReplacementRejected,
        ];
        let is_replaced = |pod: &Pod| {
            forecast
                .handovers
                .pods
                .get(&name_of(pod))
                .is_some_and(|planned| planned.is_replaced)
        };
        for pod in pods
            .iter()
            .filter(|pod| is_replaced(pod) && !pod.spec.runs_to_completion())
        {
            let workload = workload_of(&pod.metadata);
            let scale = cache.scale(&workload);
            cache.availability.track(&workload, scale);
            if !pod.status.is_ready() {
                continue;
            }
            let ready = cache
                .availability
                .active_pods(&workload)
                .iter()
                .filter(|pod| pod.ready_since.is_some())
                .count();
            let may_fail = forecast
                .findings
                .iter()
                .any(|one| one.workload == workload && failures.contains(&one.reason));
            self.unrecovered.borrow_mut().insert(workload.clone());
            self.evicted.borrow_mut().insert(pod.metadata.uid.clone());
            let mut workloads = self.workloads.borrow_mut();
            let expected = workloads.entry(workload).or_insert_with(|| Expected {
                ready: ready.max(1),
                may_fail,
                has_scale: scale.is_some(),
                nodes: BTreeSet::new(),
                finished: None,
            });
            expected.may_fail |= may_fail;
            expected.nodes.insert(node.to_owned());
            expected.finished = None;
        }
    }

    pub(crate) fn finish_node(&self, node: &str) {
        for expected in self.workloads.borrow_mut().values_mut() {
            if expected.nodes.remove(node) && expected.nodes.is_empty() {
                expected.finished = Some((node.to_owned(), Instant::now()));
            }
        }
    }

    /// Returns whether a workload still lacks a pod that the run has evicted. A later outage has another cause.
    pub(crate) fn is_unrecovered(&self, workload: &WorkloadId) -> bool {
        self.unrecovered.borrow().contains(workload)
    }

    /// Returns the workloads that lack pods, and forgets those that need no further wait.
    pub(crate) fn awaited(
        &self,
        cache: &Cache,
        returns_nodes: bool,
        now: Timestamp,
    ) -> Vec<Awaited> {
        let mut all = Vec::new();
        self.workloads.borrow_mut().retain(|workload, expected| {
            let awaited = self.observe(cache, workload, expected, returns_nodes, now);
            let is_needed = awaited.is_some() || expected.finished.is_none();
            all.extend(awaited);
            is_needed
        });
        all
    }

    fn observe(
        &self,
        cache: &Cache,
        workload: &WorkloadId,
        expected: &Expected,
        returns_nodes: bool,
        now: Timestamp,
    ) -> Option<Awaited> {
        let scale = cache.scale(workload);
        if scale.map_or(expected.has_scale, |scale| scale.replicas == 0) {
            cache.availability.forget(workload);
            return None;
        }
        let mut pods = cache.availability.active_pods(workload);
        let is_down = pods.iter().all(|pod| pod.ready_since.is_none());
        pods.retain(|pod| !self.evicted.borrow().contains(&*pod.uid));
        let (available, others): (Vec<PodView>, Vec<PodView>) = pods.into_iter().partition(|pod| {
            pod.is_available(scale.map_or(0, |scale| scale.min_ready_seconds), now)
        });
        let needed = scale.map_or(expected.ready, |scale| scale.replicas.min(expected.ready));
        // Older pods can have been unready before the drain.
        let newest = others
            .iter()
            .max_by_key(|pod| (pod.created_at, !pod.unschedulable));
        let state = match newest {
            _ if available.len() >= needed => State::Recovered,
            Some(pod) if pod.node.is_some() && pod.problem.is_some() => State::Broken,
            Some(pod) if !pod.unschedulable => State::Starting,
            None if scale.is_none() => State::Unknown,
            _ => State::Stuck,
        };
        if matches!(state, State::Recovered) && expected.finished.is_some() {
            self.unrecovered.borrow_mut().remove(workload);
        }
        let finished = expected
            .finished
            .as_ref()
            .map(|(node, at)| (node.clone(), at.elapsed()));
        let waited = finished.as_ref().map(|(_, waited)| *waited);
        let may_fail = expected.may_fail && waited.is_some();
        if state.is_final(
            may_fail,
            returns_nodes,
            waited >= Some(STALL_WAIT.unsigned_abs()),
        ) {
            return None;
        }
        let problem = newest
            .and_then(|pod| pod.problem.as_ref())
            .map(|problem| format!(" ({problem})"))
            .unwrap_or_default();
        Some(Awaited {
            workload: workload.clone(),
            missing: (needed - available.len()) as u32,
            wait: Wait {
                pod: newest.map(|pod| format!("{}/{}", pod.namespace, pod.name)),
                message: format!(
                    "{workload} has {} of {needed} available pods{problem}",
                    available.len()
                ),
            },
            is_down,
            is_failing: state.is_failing(waited),
            finished,
        })
    }
}
