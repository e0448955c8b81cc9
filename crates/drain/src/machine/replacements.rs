//! Keeps one [`RecoveryWatch`] for each workload that the run moves.

use std::collections::{BTreeMap, BTreeSet};

use belay_decide::order::{self, Patience, Prospect, RecoveryWatch, Shortage};
use belay_decide::view::PodView;
use belay_forecast::WorkloadId;
use jiff::{SignedDuration, Timestamp};

use super::cache::Cache;
use crate::event::WaitMessage;

#[derive(Default)]
pub(super) struct Replacements {
    workloads: BTreeMap<WorkloadId, MovedWorkload>,
    /// The UIDs of the pods that the run removes, which the cache can still show as ready.
    pub(super) departing: BTreeSet<String>,
    /// The workloads that lack pods in this step, except those that the run no longer waits for.
    pub(super) awaited: Vec<AwaitedWorkload>,
}

#[derive(Default)]
pub(super) struct MovedWorkload {
    pub(super) watch: RecoveryWatch,
    /// The user has accepted that a replacement cannot be created or scheduled.
    pub(super) may_fail: bool,
    /// The workload had a replica count, so the absence of one means that it was deleted.
    has_scale: bool,
    /// The nodes in progress that have lost its pods.
    nodes: BTreeSet<String>,
    /// The last of those nodes, and when it was finished.
    finished: Option<(String, Timestamp)>,
    /// The run no longer waits for its replacement.
    is_abandoned: bool,
}

/// A workload that lacks pods.
pub(super) struct AwaitedWorkload {
    pub(super) workload: WorkloadId,
    pub(super) needed: u32,
    pub(super) missing: u32,
    pub(super) wait: WaitMessage,
    /// The workload has no ready pod.
    pub(super) is_down: bool,
    /// See [`Prospect::Failing`].
    pub(super) is_failing: bool,
    /// The last node that lost its pods, and how long ago that node was finished. `None` while one is in progress.
    pub(super) finished: Option<(String, SignedDuration)>,
}

impl Replacements {
    /// Records that a workload loses pods on a node, and returns its entry. An abandoned entry is reset.
    pub(super) fn moved(&mut self, workload: &WorkloadId, node: &str) -> &mut MovedWorkload {
        let moved = self.workloads.entry(workload.clone()).or_default();
        if moved.is_abandoned {
            *moved = MovedWorkload::default();
        }
        moved.nodes.insert(node.to_owned());
        moved.finished = None;
        moved
    }

    pub(super) fn finish_node(&mut self, node: &str, now: Timestamp) {
        for moved in self.workloads.values_mut() {
            let had_pods = moved.nodes.remove(node);
            if had_pods && moved.nodes.is_empty() {
                moved.finished = Some((node.to_owned(), now));
            }
        }
    }

    /// Returns the nodes in progress that have lost pods of a workload.
    pub(super) fn origins(&self, workload: &WorkloadId) -> impl Iterator<Item = &String> {
        self.workloads
            .get(workload)
            .into_iter()
            .flat_map(|moved| &moved.nodes)
    }

    /// Returns whether the run has moved pods of a workload, and has not seen it recovered since those nodes were
    /// finished. A later outage has another cause.
    pub(super) fn is_unrecovered(&self, workload: &WorkloadId) -> bool {
        self.workloads.contains_key(workload)
    }

    /// Updates [`Self::awaited`], and forgets a recovered workload once no node that lost its pods is in progress.
    /// `now` is the API server's time.
    pub(super) fn update(&mut self, cache: &Cache, returns_nodes: bool, now: Timestamp) {
        self.awaited.clear();
        for (workload, mut moved) in std::mem::take(&mut self.workloads) {
            let others: Vec<PodView> = cache
                .active_pods(&workload)
                .filter(|pod| !self.departing.contains(pod.uid()))
                .map(|pod| pod.view.clone())
                .collect();

            let scale = cache.scale(&workload);
            if scale.is_some() {
                moved.has_scale = true;
            }
            let replicas = match scale {
                Some(scale) => Some(scale.replicas),
                None if moved.has_scale => Some(0),
                None => None,
            };
            let seen = order::WorkloadObservation {
                others: &others,
                replicas,
                min_ready_seconds: scale.map_or(0, |scale| scale.min_ready_seconds),
                ..order::WorkloadObservation::default()
            };

            let finished = moved
                .finished
                .clone()
                .map(|(node, at)| (node, now.duration_since(at)));
            let patience = Patience {
                waited: finished.as_ref().map(|(_, waited)| *waited),
                may_fail: moved.may_fail,
                returns_nodes,
            };

            match moved.watch.shortage(&seen, patience, now) {
                // It has recovered, and each node that lost its pods is finished or withdrawn.
                None if finished.is_some() => continue,
                None => {}
                Some(shortage)
                    if moved.is_abandoned || shortage.prospect == Prospect::Abandoned =>
                {
                    moved.is_abandoned = true;
                }
                Some(shortage) => self.awaited.push(AwaitedWorkload {
                    workload: workload.clone(),
                    needed: shortage.needed,
                    missing: shortage.needed - shortage.available,
                    wait: describe(&workload, &shortage),
                    is_down: cache.ready_pods(&workload) == 0,
                    is_failing: shortage.prospect == Prospect::Failing,
                    finished,
                }),
            }
            self.workloads.insert(workload, moved);
        }
    }

    pub(super) fn has_outage(&self) -> bool {
        self.awaited.iter().any(|awaited| awaited.is_down)
    }
}

fn describe(workload: &WorkloadId, shortage: &Shortage<'_>) -> WaitMessage {
    let Shortage {
        available,
        needed,
        newest,
        ..
    } = shortage;
    let problem = match newest.and_then(|pod| pod.problem.as_ref()) {
        Some(problem) => format!(" ({problem})"),
        None => String::new(),
    };

    WaitMessage {
        pod: newest.map(|pod| format!("{}/{}", pod.namespace, pod.name)),
        message: format!("{workload} has {available} of {needed} available pods{problem}"),
    }
}
