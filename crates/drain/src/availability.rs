//! Follows the pods of each workload, and measures how long it has no ready pod.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use belay_cluster::watch::Sink;
use belay_decide::view::PodView;
use belay_objects::Meta;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Returns a pod's workload as a finding names it.
pub(crate) fn workload_of(pod: &Meta) -> String {
    let (kind, name) = pod.workload().map_or(("Pod", &*pod.name), |workload| (workload.kind, workload.name));
    format!("{kind}/{}/{name}", pod.namespace)
}

/// The replica count of a Deployment or a StatefulSet, and when one of its pods is available.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    pub(crate) replicas: usize,
    pub(crate) min_ready_seconds: i32,
}

/// The pods of all workloads. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Availability(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The active pods by workload and name.
    pods: HashMap<String, BTreeMap<Arc<str>, PodView>>,
    outages: BTreeMap<String, Outage>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Outage {
    ended: Duration,
    /// The start of the current outage.
    pub(crate) since: Option<Instant>,
}

impl Outage {
    pub(crate) fn total(self) -> Duration {
        self.ended + self.since.map(|since| since.elapsed()).unwrap_or_default()
    }
}

impl State {
    fn set(&mut self, workload: &str, pod: PodView, exists: bool) {
        let pods = self.pods.entry(workload.to_owned()).or_default();
        if exists && pod.is_active() {
            pods.insert(Arc::clone(&pod.name), pod);
        } else {
            pods.remove(&pod.name);
        }
    }

    fn measure(&mut self, workload: &str) {
        let Some(outage) = self.outages.get_mut(workload) else { return };
        if self.pods.get(workload).is_some_and(|pods| pods.values().any(|pod| pod.ready_since.is_some())) {
            *outage = Outage { ended: outage.total(), since: None };
        } else {
            outage.since.get_or_insert_with(Instant::now);
        }
    }
}

impl Availability {
    /// Starts to measure a workload's outages.
    pub(crate) fn track(&self, workload: &str) {
        self.0.lock().outages.entry(workload.to_owned()).or_default();
    }

    /// Omits a workload that is no longer meant to have pods.
    pub(crate) fn forget(&self, workload: &str) {
        self.0.lock().outages.remove(workload);
    }

    pub(crate) fn outages(&self) -> BTreeMap<String, Outage> {
        self.0.lock().outages.clone()
    }

    pub(crate) fn active_pods(&self, workload: &str) -> Vec<PodView> {
        self.0.lock().pods.get(workload).into_iter().flat_map(BTreeMap::values).cloned().collect()
    }

    fn update(&self, (workload, pod): (String, PodView), exists: bool) {
        let mut state = self.0.lock();
        state.set(&workload, pod, exists);
        state.measure(&workload);
    }
}

impl Sink<(String, PodView)> for Availability {
    fn replace(&mut self, pods: Vec<(String, PodView)>) {
        let mut state = self.0.lock();
        state.pods.clear();
        for (workload, pod) in pods {
            state.set(&workload, pod, true);
        }
        for workload in state.outages.keys().cloned().collect::<Vec<_>>() {
            state.measure(&workload);
        }
    }

    fn apply(&mut self, pod: (String, PodView)) {
        self.update(pod, true);
    }

    fn delete(&mut self, pod: (String, PodView)) {
        self.update(pod, false);
    }
}
