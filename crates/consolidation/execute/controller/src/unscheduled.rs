//! A cache of the pods that have no node. It is only filled while a command steers pods.

use std::collections::BTreeMap;
use std::sync::Arc;

use belay_execute_steps::PodView;
use kube::runtime::watcher;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::live::{UNSCHEDULED, all_pods, read_pod};
use belay_client::watch;
use belay_client::watch::{Health, Sink};
use belay_controllers::Shared;

/// The name of the watch in logs and metrics.
const KIND: &str = "UnscheduledPod";

/// The pods by UID, or `None` until they are listed. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct UnscheduledPods(Arc<Mutex<Option<BTreeMap<String, PodView>>>>);

impl UnscheduledPods {
    /// Returns the cached pods, or `None` unless the watch is running and has listed them.
    pub(super) fn list(&self) -> Option<Vec<PodView>> {
        self.0
            .lock()
            .as_ref()
            .map(|pods| pods.values().cloned().collect())
    }

    /// Fills the cache until `work` ends.
    pub(super) async fn watch_during(&self, shared: &Shared, work: impl Future<Output = ()>) {
        let health = Health::new(KIND, shared.metrics.watches.failing(KIND.into()));
        let config = watcher::Config::default().fields(UNSCHEDULED);
        let api = all_pods(&shared.client);
        let never = CancellationToken::new();

        tokio::select! {
            () = watch::run(api, config, read_pod, self.clone(), health.clone(), never) => {}
            () = work => {}
        }

        health.mark_absent();
        *self.0.lock() = None;
    }
}

impl Sink<PodView> for UnscheduledPods {
    fn replace(&mut self, pods: Vec<PodView>) {
        let by_uid = pods
            .into_iter()
            .map(|pod| (pod.object.uid.clone(), pod))
            .collect();
        *self.0.lock() = Some(by_uid);
    }

    fn apply(&mut self, pod: PodView) {
        if let Some(pods) = self.0.lock().as_mut() {
            pods.insert(pod.object.uid.clone(), pod);
        }
    }

    fn delete(&mut self, pod: PodView) {
        if let Some(pods) = self.0.lock().as_mut() {
            pods.remove(&pod.object.uid);
        }
    }
}
