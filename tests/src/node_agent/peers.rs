//! Simulates applications whose startup or readiness depends on other pods in their namespace, or on their node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::{Api, ResourceExt as _};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::container::ContainerRunner;
use super::status::Termination;
use super::{CRASHES_ON, FILE_LOCK, MAX_READY, NEEDS, init};

/// How long a container runs before it crashes.
const CRASH_AFTER: Duration = Duration::from_secs(1);

/// A namespace and the value of an `app` label.
type App = (String, String);

/// The state that pods observe of each other.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// The pods that a Service would route to, by UID.
    serving: watch::Sender<BTreeMap<String, App>>,
    locks: Mutex<BTreeMap<App, Arc<Semaphore>>>,
}

impl Peers {
    /// Records a pod's current state, or its deletion if `pod` is `None`.
    pub(super) fn observe(&self, uid: &str, pod: Option<&Pod>) {
        self.serving
            .send_if_modified(|serving| match pod.filter(|pod| is_serving(pod)) {
                Some(pod) => serving.insert(uid.to_owned(), app_of(pod)).is_none(),
                None => serving.remove(uid).is_some(),
            });
    }

    /// Waits until the app that the pod needs is serving, or is not. A pod that needs no app is always served.
    pub(super) async fn wait_for_dependency(&self, pod: &Pod, is_serving: bool) {
        let needed = pod
            .annotations()
            .get(NEEDS)
            .map(|app| (pod.namespace().unwrap_or_default(), app.clone()));
        let is_served = |serving: &BTreeMap<String, App>| {
            needed
                .as_ref()
                .is_none_or(|needed| serving.values().any(|app| app == needed))
        };
        // The sender is a field of `self`, so the channel cannot close.
        let _ = self
            .serving
            .subscribe()
            .wait_for(|serving| is_served(serving) == is_serving)
            .await;
    }

    fn lock(&self, pod: &Pod, holders: usize) -> Arc<Semaphore> {
        self.locks
            .lock()
            .entry(app_of(pod))
            .or_insert_with(|| Arc::new(Semaphore::new(holders)))
            .clone()
    }
}

/// Sets the readiness of a running container. Returns only if the container crashes. Dropping it releases its lock.
pub(super) async fn run(runner: &ContainerRunner) -> Termination {
    let (peers, pod) = (&runner.host.peers, &*runner.pod);
    if let Some(cause) = node_defect(runner).await {
        tokio::time::sleep(CRASH_AFTER).await;
        return Termination::failed(cause);
    }

    let _lock = if pod.annotations().contains_key(FILE_LOCK) {
        let Ok(lock) = peers.lock(pod, 1).try_acquire_owned() else {
            tokio::time::sleep(CRASH_AFTER).await;
            return Termination::failed("another pod has the file lock".to_owned());
        };
        Some(lock)
    } else if let Some(holders) = pod
        .annotations()
        .get(MAX_READY)
        .and_then(|text| text.parse().ok())
    {
        peers.lock(pod, holders).acquire_owned().await.ok()
    } else {
        None
    };
    runner.wait_for_ready_delay().await;
    if !pod.annotations().contains_key(NEEDS) || !init::containers(pod).is_empty() {
        runner.set_ready(true);
        return std::future::pending().await;
    }
    loop {
        for is_ready in [true, false] {
            peers.wait_for_dependency(pod, is_ready).await;
            runner.set_ready(is_ready);
        }
    }
}

/// Returns why the pod cannot run on its node, if it has the annotation [`CRASHES_ON`].
async fn node_defect(runner: &ContainerRunner) -> Option<String> {
    let label = runner.pod.annotations().get(CRASHES_ON)?;
    let name = runner.pod.spec.as_ref()?.node_name.as_ref()?;

    match Api::<Node>::all(runner.host.client.clone()).get(name).await {
        Ok(node) if node.labels().contains_key(label) => Some(format!("the node has {label}")),
        Ok(_) => None,
        Err(error) => Some(format!("cannot read the node: {error}")),
    }
}

fn app_of(pod: &Pod) -> App {
    (
        pod.namespace().unwrap_or_default(),
        pod.labels().get("app").cloned().unwrap_or_default(),
    )
}

fn is_serving(pod: &Pod) -> bool {
    let mut conditions = pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}
