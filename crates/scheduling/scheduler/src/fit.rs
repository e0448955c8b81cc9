//! Simulates scheduling pods on existing and new nodes, and explains why the other nodes reject them.
//!
//! Not simulated:
//!
//! - Scoring and extenders, so kube-scheduler can choose other nodes, volumes and pods to preempt.
//! - The effects of preemption. Preempted pods get no replacements and do not lower `disruptionsAllowed`, and earlier
//!   pods are not retried on the freed capacity.
//! - Cluster Autoscaler's `--max-nodes-total`, `--cores-total`, `--startup-taint` and `--balance-similar-node-groups`.

mod admission;
mod describe;
mod missing_kinds;
mod report;
mod rollout;
mod spread;
mod stalls;
#[cfg(test)]
mod tests;
mod text;
mod warnings;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::rc::Rc;

use belay_messages::{Because, Reason, ReasonDetail};
use belay_objects::{FitQuery, Options};
use jiff::Timestamp;

use crate::builder::{Builder, Purpose, Targets};
use crate::ids::{PodId, PoolId};
use crate::model::{Cluster, FitTarget};
use crate::scheduler::{Assignment, PlacementKey, PoolRefusal, Preemption, Scheduler};
use spread::Spread;

pub use report::{FitReport, FreshNode, FreshNodes, PodFit, Verdict};
pub use rollout::{RolledOut, Setback, SetbackCause, roll_out};

pub use crate::builder::{WorkloadClaim, WorkloadRequests};
pub use crate::not_found::NotFound;

/// A queue after all of its pods were admitted and scheduled.
struct ScheduledQueue<'a> {
    cluster: &'a Cluster,
    queue: &'a [PodId],
    /// Has the new nodes and the allocated devices.
    scheduler: Scheduler<'a>,
    results: HashMap<PodId, PodResult>,
}

/// The result for one pod.
#[derive(Clone, Debug, Default)]
struct PodResult {
    verdict: Verdict,
    placement: Option<Assignment>,
    /// The pods that are preempted for the pod.
    victims: Vec<PodId>,
    /// Why the existing nodes reject the pod, or why it cannot be scheduled at all.
    node_refusals: Rc<[Because]>,
    pool_refusals: Rc<[(PoolId, PoolRefusal)]>,
    /// What the input lacks to decide that the pod does not fit.
    undecidable: Option<Because>,
    /// The result is not final, because the node groups have not grown yet.
    awaits_scale_up: bool,
}

impl PodResult {
    fn on_node(placement: Assignment) -> Self {
        Self {
            verdict: Verdict::Fits,
            placement: Some(placement),
            ..Self::default()
        }
    }

    fn on_new_node(placement: Assignment, node_refusals: Rc<[Because]>) -> Self {
        Self {
            verdict: Verdict::NeedsNewNode,
            placement: Some(placement),
            node_refusals,
            ..Self::default()
        }
    }

    /// A nominated pod whose victims are gone fits like any other pod.
    fn preempting(Preemption { node, victims }: Preemption) -> Self {
        let verdict = if victims.is_empty() {
            Verdict::Fits
        } else {
            Verdict::Preempts
        };
        Self {
            verdict,
            victims,
            ..Self::on_node(Assignment::Node(node))
        }
    }

    /// Creates the result for a pod that is not placed for a reason that is independent of the nodes.
    fn refused(verdict: Verdict, ReasonDetail { reason, message }: ReasonDetail) -> Self {
        let because = Because {
            reason,
            nodes: None,
            example: None,
            node_pool: None,
            message,
        };
        Self {
            verdict,
            node_refusals: [because].into(),
            ..Self::default()
        }
    }
}

/// Simulates where the queried pods would be scheduled at time `now`.
pub fn fit(
    mut builder: Builder,
    now: Timestamp,
    options: Options,
    query: FitQuery,
) -> Result<FitReport, NotFound> {
    let mut targets = builder.add_fit_targets(query)?;
    let stalls = builder.stalls(now);
    let (mut cluster, _) = builder.finish_for(Purpose::Fit, now, options);
    cluster.real_names = targets
        .details
        .iter()
        .map(|target| target.name.clone())
        .collect();

    let queue = scheduling_queue(&cluster);
    let scheduled = schedule(&cluster, &queue, &mut targets, None);

    Ok(describe::describe(&scheduled, targets, &stalls))
}

/// Returns the pods to schedule, in kube-scheduler's queue order: highest priority, then oldest. Ties are sorted by
/// namespace and name. Pods that do not exist yet are the newest, and their numeric suffixes are compared as numbers.
fn scheduling_queue(cluster: &Cluster) -> Vec<PodId> {
    let mut queue: Vec<PodId> = cluster
        .pods
        .iter_enumerated()
        .filter(|(_, pod)| pod.fit_target != FitTarget::No)
        .map(|(id, _)| id)
        .collect();

    queue.sort_by_cached_key(|pod| {
        let pod = &cluster.pods[*pod];
        let name = cluster.text(pod.name);
        let stem = if pod.created.is_some() {
            name
        } else {
            name.trim_end_matches(|c: char| c.is_ascii_digit())
        };
        (
            Reverse(pod.priority),
            pod.created.unwrap_or(Timestamp::MAX),
            cluster.text(pod.namespace),
            stem,
            name.len(),
            name,
        )
    });
    queue
}

/// Admits and places the pods of `queue`. Without `spread`, a pod that is neither bound nor nominated gets the first
/// existing node that accepts it, preferring nodes that satisfy its preferences.
fn schedule<'a>(
    cluster: &'a Cluster,
    queue: &'a [PodId],
    targets: &mut Targets,
    spread: Option<Spread<'a>>,
) -> ScheduledQueue<'a> {
    let excluded = admission::exclude_pods(cluster, queue, targets);

    // DaemonSet pods are placed first, regardless of priority, to reserve their capacity.
    let (daemon_pods, other_pods): (Vec<PodId>, Vec<PodId>) = queue
        .iter()
        .copied()
        .filter(|pod| !excluded.contains_key(pod))
        .partition(|pod| cluster.pods[*pod].is_daemon());
    let mut waiting = [daemon_pods, other_pods].concat();

    let mut run = FitRun {
        cluster,
        scheduler: Scheduler::new(cluster),
        spread,
        results: excluded,
        cached_results: HashMap::new(),
    };

    // Cluster Autoscaler chooses a node group for all pending pods together, so the first pass grows only NodePools.
    run.scheduler.defer_node_groups();
    run.schedule_all(waiting.clone());

    waiting.retain(|pod| run.results[pod].awaits_scale_up);
    run.grow_node_groups(waiting.clone());

    // The remaining pods need a final result, and the cache still has the preliminary ones.
    waiting.retain(|pod| run.results[pod].awaits_scale_up);
    run.cached_results.clear();
    run.schedule_all(waiting);

    ScheduledQueue {
        cluster,
        queue,
        scheduler: run.scheduler,
        results: run.results,
    }
}

/// Pods with the same key are equivalent for scheduling and preemption.
#[derive(PartialEq, Eq, Hash)]
struct ResultKey {
    placement: PlacementKey,
    priority: i32,
    may_preempt: bool,
}

/// The state of [`schedule`].
struct FitRun<'a> {
    cluster: &'a Cluster,
    scheduler: Scheduler<'a>,
    spread: Option<Spread<'a>>,
    results: HashMap<PodId, PodResult>,
    /// The last result for each group of equivalent pods that no existing node accepted. Until a pod is preempted, nodes
    /// only fill up, so they also reject the next equivalent pod, unless it depends on other pods.
    cached_results: HashMap<ResultKey, PodResult>,
}

impl FitRun<'_> {
    /// Schedules the pods in order. While a pass places any pod, retries the unplaced pods that may fit later.
    fn schedule_all(&mut self, mut waiting: Vec<PodId>) {
        while !waiting.is_empty() {
            let mut unplaced = Vec::new();
            for &pod in &waiting {
                let result = self.schedule_pod(pod);
                if result.placement.is_none() {
                    unplaced.push(pod);
                }
                self.results.insert(pod, result);
            }
            if unplaced.len() == waiting.len() {
                break;
            }

            // kube-scheduler retries a pod after the pods that it depends on are scheduled.
            unplaced.retain(|pod| self.scheduler.may_fit_later(*pod));
            waiting = unplaced;
        }
    }

    /// Lets Cluster Autoscaler add nodes for these pods, and updates the results of the pods that it places.
    fn grow_node_groups(&mut self, waiting: Vec<PodId>) {
        for (pod, placement) in self.scheduler.scale_up(waiting) {
            let result = match placement {
                Assignment::Node(_) => PodResult::on_node(placement),
                Assignment::NewNode(_) => {
                    let node_refusals = Rc::clone(&self.results[&pod].node_refusals);
                    PodResult::on_new_node(placement, node_refusals)
                }
            };
            self.results.insert(pod, result);
        }
    }

    fn schedule_pod(&mut self, pod_id: PodId) -> PodResult {
        let pod = &self.cluster.pods[pod_id];
        if let Some(node) = pod.node {
            return PodResult::on_node(Assignment::Node(node));
        }

        if self.scheduler.reserve_nominated(pod_id) {
            self.cached_results.clear();
        }
        if let Some(preemption) = self.scheduler.nominated(pod_id) {
            return PodResult::preempting(preemption);
        }

        if let Some(blocker) = self.scheduler.blocker(pod_id) {
            let result = PodResult::refused(Verdict::DoesNotFit, blocker);
            // No further input would let a gated pod be scheduled.
            if pod.gate.is_some() {
                return result;
            }
            return self.check_decidable(pod_id, result);
        }

        if pod.is_daemon() {
            self.schedule_daemon_pod(pod_id)
        } else {
            self.schedule_other_pod(pod_id)
        }
    }

    /// Tries the pod's own node, and then preemption. A new node does not help a pod that belongs to an existing one.
    fn schedule_daemon_pod(&mut self, pod_id: PodId) -> PodResult {
        let pod = &self.cluster.pods[pod_id];
        if let Some(placement) = self.scheduler.place_on_node(pod_id) {
            return PodResult::on_node(placement);
        }

        // A pod that is not reported must not free capacity, because the report could not explain it.
        if pod.fit_target != FitTarget::Yes {
            return PodResult::default();
        }
        if let Some(result) = self.preempt(pod_id) {
            return result;
        }

        let mut refusals = self.scheduler.node_refusals(pod_id);
        for refusal in &mut refusals {
            if refusal.reason == Reason::Resources && pod.priority <= 0 {
                refusal.message.push_str(
                    "; with a higher PriorityClass, the DaemonSet can preempt other pods",
                );
            }
        }
        let result = PodResult {
            node_refusals: refusals.into(),
            ..PodResult::default()
        };
        self.check_decidable(pod_id, result)
    }

    /// Tries the existing nodes, then preemption, and then new nodes.
    fn schedule_other_pod(&mut self, pod_id: PodId) -> PodResult {
        let pod = &self.cluster.pods[pod_id];
        let key = ResultKey {
            placement: pod.placement_key(),
            priority: pod.priority,
            may_preempt: pod.may_preempt,
        };
        let cached = self.cached_results.get(&key).cloned();
        let may_fit_later = self.scheduler.may_fit_later(pod_id);
        if let Some(previous) = &cached
            && previous.placement.is_none()
            && !may_fit_later
        {
            return previous.clone();
        }

        if let Some(placement) = self.place_on_existing_node(pod_id) {
            return PodResult::on_node(placement);
        }

        // A cached result means that preemption already failed for an equivalent pod.
        let may_preemption_help = cached.is_none() || may_fit_later;
        if may_preemption_help && let Some(result) = self.preempt(pod_id) {
            return result;
        }

        let result = self.schedule_on_new_node(pod_id, cached);
        self.cached_results.insert(key, result.clone());
        result
    }

    fn place_on_existing_node(&mut self, pod: PodId) -> Option<Assignment> {
        match &mut self.spread {
            Some(spread) => spread.place(&mut self.scheduler, pod).map(Assignment::Node),
            None => self.scheduler.place_on_node(pod),
        }
    }

    fn preempt(&mut self, pod: PodId) -> Option<PodResult> {
        let preemption = self.scheduler.preempt(pod)?;
        self.cached_results.clear();
        Some(PodResult::preempting(preemption))
    }

    /// Places a pod that the existing nodes reject on a new node. If that fails, defers the pod while a node group may
    /// still grow, and otherwise explains why no pool can launch a node. `cached` is the result of an equivalent pod,
    /// whose explanations are reused.
    fn schedule_on_new_node(&mut self, pod: PodId, cached: Option<PodResult>) -> PodResult {
        let node_refusals = match &cached {
            Some(previous) => Rc::clone(&previous.node_refusals),
            None => self.scheduler.node_refusals(pod).into(),
        };
        // This depends on whether a device selector just failed, which `place_on_new_node` resets.
        let awaits_scale_up = self.scheduler.awaits_scale_up();

        if let Some(placement) = self.scheduler.place_on_new_node(pod) {
            return PodResult::on_new_node(placement, node_refusals);
        }
        if awaits_scale_up {
            return PodResult {
                node_refusals,
                awaits_scale_up,
                ..PodResult::default()
            };
        }
        if let Some(previous) = cached
            && previous.placement.is_none()
        {
            return previous;
        }

        let result = PodResult {
            node_refusals,
            pool_refusals: self.scheduler.pool_refusals(pod).into(),
            ..PodResult::default()
        };
        self.check_decidable(pod, result)
    }

    /// Changes the verdict of an unplaced pod to `Unknown` if the input lacks what is needed to decide.
    fn check_decidable(&mut self, pod: PodId, result: PodResult) -> PodResult {
        let undecidable = self
            .scheduler
            .undecidable(pod)
            .or_else(|| missing_kinds::for_devices(self.cluster, pod, &result));
        match undecidable {
            Some(because) => PodResult {
                verdict: Verdict::Unknown,
                undecidable: Some(because),
                ..result
            },
            None => result,
        }
    }
}
