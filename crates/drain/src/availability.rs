//! Follows the pods of each workload, and measures how long it has too few ready pods.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use belay_cluster::watch::Sink;
use belay_core::quorum;
use belay_decide::view::PodView;
use belay_forecast::WorkloadId;
use belay_objects::Meta;
use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Returns a pod's workload as a finding names it.
pub(crate) fn workload_of(pod: &Meta) -> WorkloadId {
    let (kind, name) = pod.workload().map_or(("Pod", &*pod.name), |workload| {
        (workload.kind, workload.name)
    });
    WorkloadId::new(kind, &pod.namespace, name)
}

/// The replica count of a Deployment or a StatefulSet, and when one of its pods is available.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    pub(crate) replicas: usize,
    pub(crate) min_ready_seconds: i32,
    pub(crate) is_stateful_set: bool,
}

impl Scale {
    /// Returns the replica count of a StatefulSet, and 0 for a Deployment.
    pub(crate) fn members(self) -> usize {
        if self.is_stateful_set {
            self.replicas
        } else {
            0
        }
    }
}

/// The pods of all workloads. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Availability(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The active pods by workload and name.
    pods: HashMap<WorkloadId, BTreeMap<Arc<str>, PodView>>,
    outages: BTreeMap<WorkloadId, Outages>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Outages {
    pub(crate) without_pod: Outage,
    pub(crate) below_majority: Outage,
    /// 0 if the workload has no quorum.
    majority: usize,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Outage {
    ended: Duration,
    /// The start of the current outage.
    pub(crate) since: Option<Instant>,
}

impl Outage {
    fn total(self) -> Duration {
        self.ended + self.since.map(|since| since.elapsed()).unwrap_or_default()
    }

    pub(crate) fn seconds(self) -> u64 {
        self.total().as_secs_f64().ceil() as u64
    }

    fn update(&mut self, is_down: bool) {
        *self = Self {
            ended: self.total(),
            since: is_down.then(Instant::now),
        };
    }
}

impl State {
    fn set(&mut self, workload: &WorkloadId, pod: PodView, exists: bool) {
        let pods = self.pods.entry(workload.clone()).or_default();
        if exists && pod.is_active() {
            pods.insert(Arc::clone(&pod.name), pod);
        } else {
            pods.remove(&pod.name);
        }
    }

    fn measure(&mut self, workload: &WorkloadId) {
        let Some(outages) = self.outages.get_mut(workload) else {
            return;
        };
        let pods = self
            .pods
            .get(workload)
            .into_iter()
            .flat_map(BTreeMap::values);
        let ready = pods.filter(|pod| pod.ready_since.is_some()).count();
        outages.without_pod.update(ready == 0);
        outages.below_majority.update(ready < outages.majority);
    }
}

impl Availability {
    /// Starts to measure a workload's outages.
    pub(crate) fn track(&self, workload: &WorkloadId, scale: Option<Scale>) {
        let majority = scale
            .and_then(|scale| quorum::majority(scale.members()))
            .unwrap_or(0);
        self.0
            .lock()
            .outages
            .entry(workload.clone())
            .or_default()
            .majority = majority;
    }

    /// Omits a workload that is no longer meant to have pods.
    pub(crate) fn forget(&self, workload: &WorkloadId) {
        self.0.lock().outages.remove(workload);
    }

    pub(crate) fn outages(&self) -> BTreeMap<WorkloadId, Outages> {
        self.0.lock().outages.clone()
    }

    pub(crate) fn active_pods(&self, workload: &WorkloadId) -> Vec<PodView> {
        self.0
            .lock()
            .pods
            .get(workload)
            .into_iter()
            .flat_map(BTreeMap::values)
            .cloned()
            .collect()
    }

    /// Returns how many pods of each workload have become unready since this time.
    pub(crate) fn unready_since(&self, time: Timestamp) -> BTreeMap<WorkloadId, u32> {
        let count = |pods: &BTreeMap<_, PodView>| {
            pods.values()
                .filter(|pod| pod.unready_since >= Some(time))
                .count() as u32
        };
        let state = self.0.lock();
        let counts = state
            .pods
            .iter()
            .map(|(workload, pods)| (workload, count(pods)));
        counts
            .filter(|(_, count)| *count > 0)
            .map(|(workload, count)| (workload.clone(), count))
            .collect()
    }

    fn update(&self, (workload, pod): (WorkloadId, PodView), exists: bool) {
        let mut state = self.0.lock();
        state.set(&workload, pod, exists);
        state.measure(&workload);
    }
}

impl Sink<(WorkloadId, PodView)> for Availability {
    fn replace(&mut self, pods: Vec<(WorkloadId, PodView)>) {
        let mut state = self.0.lock();
        state.pods.clear();
        for (workload, pod) in pods {
            state.set(&workload, pod, true);
        }
        for workload in state.outages.keys().cloned().collect::<Vec<_>>() {
            state.measure(&workload);
        }
    }

    fn apply(&mut self, pod: (WorkloadId, PodView)) {
        self.update(pod, true);
    }

    fn delete(&mut self, pod: (WorkloadId, PodView)) {
        self.update(pod, false);
    }
}
