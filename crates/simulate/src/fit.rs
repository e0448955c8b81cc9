//! Simulates scheduling pods on existing and new nodes, and explains why the other nodes reject them.

mod describe;
mod report;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::rc::Rc;

use jiff::Timestamp;

pub use report::{FitReport, FreshNode, FreshNodes, PodFit};

pub use crate::builder::{FitQuery, QueriedWorkload};
pub use crate::not_found::NotFound;
pub use crate::reason::Because;

use crate::builder::{Builder, Purpose};
use crate::cluster::{Cluster, FitTarget, Options};
use crate::ids::{PodId, PoolId};
use crate::simulation::{Placement, PlacementKey, PoolRefusal, Scheduler};

/// The scheduling result for one pod.
#[derive(Clone, Debug, Default)]
struct PodResult {
    placement: Option<Placement>,
    /// Why the existing nodes reject the pod, or why it cannot be scheduled at all.
    node_refusals: Rc<[Because]>,
    pool_refusals: Rc<[(PoolId, PoolRefusal)]>,
}

/// Simulates where the queried pods would be scheduled at time `now`.
pub fn fit(mut builder: Builder, now: Timestamp, options: Options, query: FitQuery) -> Result<FitReport, NotFound> {
    builder.add_fit_targets(query)?;
    let (cluster, _) = builder.finish_for(Purpose::Fit, now, options);
    let queue = scheduling_queue(&cluster);
    let mut run = FitRun { cluster: &cluster, scheduler: Scheduler::new(&cluster), cached_results: HashMap::new() };
    // DaemonSet pods are placed first, regardless of priority, to reserve their capacity.
    let (mut waiting, others): (Vec<PodId>, Vec<PodId>) = queue.iter().partition(|pod| cluster.pods[**pod].is_daemon());
    waiting.extend(others);
    let mut results = HashMap::new();
    loop {
        let before = waiting.len();
        waiting.retain(|pod| {
            let result = run.schedule_pod(*pod);
            let is_placed = result.placement.is_some();
            results.insert(*pod, result);
            !is_placed
        });
        // kube-scheduler retries a pod after the pods that it depends on are scheduled.
        let has_placed = waiting.len() < before;
        waiting.retain(|pod| run.scheduler.may_fit_later(*pod));
        if !has_placed || waiting.is_empty() {
            break;
        }
    }
    Ok(describe::describe(&cluster, &run.scheduler, &queue, &results))
}

/// Returns the pods in kube-scheduler's queue order: highest priority, then oldest, then by name. Pods that do not
/// exist yet are the newest, and their numeric suffixes are compared as numbers.
fn scheduling_queue(cluster: &Cluster) -> Vec<PodId> {
    let targets = cluster.pods.iter_enumerated().filter(|(_, pod)| pod.fit_target != FitTarget::No);
    let mut queue: Vec<PodId> = targets.map(|(id, _)| id).collect();
    queue.sort_by_cached_key(|pod| {
        let pod = &cluster.pods[*pod];
        let name = cluster.text(pod.name);
        let stem = if pod.created.is_some() { name } else { name.trim_end_matches(|c: char| c.is_ascii_digit()) };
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

struct FitRun<'a> {
    cluster: &'a Cluster,
    scheduler: Scheduler<'a>,
    /// The last result for each group of equivalent pods that no existing node accepted. Nodes only fill up, so they
    /// also reject the next equivalent pod, unless it depends on other pods.
    cached_results: HashMap<PlacementKey, PodResult>,
}

impl FitRun<'_> {
    fn schedule_pod(&mut self, pod_id: PodId) -> PodResult {
        let (pod, scheduler) = (&self.cluster.pods[pod_id], &mut self.scheduler);
        if let Some(node) = pod.node {
            return PodResult { placement: Some(Placement::Node(node)), ..PodResult::default() };
        }
        if let Some(blocker) = scheduler.blocker(pod_id) {
            let because = Because {
                reason: blocker.reason,
                nodes: None,
                example: None,
                node_pool: None,
                message: blocker.message,
            };
            return PodResult { node_refusals: [because].into(), ..PodResult::default() };
        }
        if pod.is_daemon() {
            let placement = scheduler.place_on_node(pod_id);
            let is_reported = placement.is_none() && pod.fit_target == FitTarget::Yes;
            let node_refusals = if is_reported { scheduler.node_refusals(pod_id).into() } else { Rc::default() };
            return PodResult { placement, node_refusals, ..PodResult::default() };
        }
        let (cached, may_fit_later) = (self.cached_results.get(&pod.placement_key()), scheduler.may_fit_later(pod_id));
        if let Some(previous) = cached.filter(|known| known.placement.is_none() && !may_fit_later) {
            return previous.clone();
        }
        if let Some(on_existing_node) = scheduler.place_on_node(pod_id) {
            return PodResult { placement: Some(on_existing_node), ..PodResult::default() };
        }
        let node_refusals = match cached {
            Some(previous_result) => Rc::clone(&previous_result.node_refusals),
            None => scheduler.node_refusals(pod_id).into(),
        };
        let on_new_node = scheduler.place_on_new_node(pod_id);
        let pool_refusals = match cached {
            _ if on_new_node.is_some() => Rc::default(),
            Some(unplaced) if unplaced.placement.is_none() => Rc::clone(&unplaced.pool_refusals),
            _ => scheduler.pool_refusals(pod_id).into(),
        };
        let result = PodResult { placement: on_new_node, node_refusals, pool_refusals };
        self.cached_results.insert(pod.placement_key(), result.clone());
        result
    }
}
