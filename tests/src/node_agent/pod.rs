//! One pod on a simulated node, from its binding to the deletion of its object.

use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::{Api, ResourceExt as _};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::container::{self, Controls, ExitRequests};
use super::status::{self, Addresses, ContainerState, Transitions};
use super::{Host, init};
use crate::clock;

/// Delay after a failed write, which usually means that a test is restarting the API server.
const RETRY: Duration = Duration::from_millis(200);

/// How often a kubelet corrects a status that another client has changed (`pkg/kubelet/status`, `syncPeriod`).
const STATUS_SYNC_PERIOD: Duration = Duration::from_secs(10);

/// The simulation of one pod. Dropping it kills the pod's containers immediately.
#[derive(Debug)]
pub(super) struct Worker {
    latest: watch::Sender<Arc<Pod>>,
    crash: Arc<Notify>,
    exits: Arc<ExitRequests>,
    _task: AbortOnDropHandle<()>,
}

impl Worker {
    pub(super) fn start(host: Arc<Host>, pod: Arc<Pod>, node: Ipv4Addr) -> Self {
        let (latest, updates) = watch::channel(pod);
        let (crash, exits) = (Arc::new(Notify::new()), Arc::new(ExitRequests::default()));
        let task = tokio::spawn(run_pod(host, updates, node, crash.clone(), exits.clone()));
        Self {
            latest,
            crash,
            exits,
            _task: AbortOnDropHandle::new(task),
        }
    }

    pub(super) fn update(&self, pod: Arc<Pod>) {
        self.latest.send_replace(pod);
    }

    /// Kills the running containers.
    pub(super) fn crash(&self) {
        self.crash.notify_waiters();
    }

    /// Makes one simulated container, or all of them, exit with this code.
    pub(super) fn finish(&self, container: Option<&str>, exit_code: i32) {
        let pod = self.latest.borrow().clone();
        let all = pod
            .spec
            .iter()
            .flat_map(|spec| &spec.containers)
            .map(|container| container.name.clone());
        self.exits.request(
            all.filter(|name| container.is_none_or(|only| only == name)),
            exit_code,
        );
    }
}

/// The states of a pod's containers, written by their tasks and read by the pod's.
#[derive(Debug)]
pub(super) struct States {
    list: Mutex<Vec<ContainerState>>,
    changed: Notify,
}

impl States {
    fn new(count: usize) -> Self {
        Self {
            list: Mutex::new(vec![ContainerState::default(); count]),
            changed: Notify::new(),
        }
    }

    pub(super) fn update(&self, index: usize, change: impl FnOnce(&mut ContainerState)) {
        if let Some(state) = self.list.lock().get_mut(index) {
            change(state);
        }
        self.changed.notify_one();
    }

    fn snapshot(&self) -> Vec<ContainerState> {
        self.list.lock().clone()
    }
}

async fn run_pod(
    host: Arc<Host>,
    mut updates: watch::Receiver<Arc<Pod>>,
    node: Ipv4Addr,
    crash: Arc<Notify>,
    exits: Arc<ExitRequests>,
) {
    let pod = updates.borrow_and_update().clone();
    let pods: Api<Pod> = Api::namespaced(host.client.clone(), &pod.namespace().unwrap_or_default());
    if is_terminal(&pod) || deadline_of(&pod).is_some() {
        // The pod has already finished, or was deleted before it started.
        wait_for_deletion(&mut updates).await;
        delete(&pods, &pod).await;
        return;
    }
    let address = match host.network.allocate() {
        Ok(address) => AddressLease {
            host: host.clone(),
            address,
        },
        Err(error) => {
            tracing::error!(pod = pod.name_any(), "cannot simulate the pod: {error:#}");
            return;
        }
    };
    let addresses = Addresses {
        pod: address.address,
        node,
    };
    let count = pod.spec.as_ref().map_or(0, |spec| spec.containers.len());
    let states = Arc::new(States::new(count));
    let (stop, stop_rx) = watch::channel(None);
    let initialized = OnceLock::new();
    let containers = async {
        wait_for_init_containers(&host, &pod, stop_rx.clone()).await;
        initialized.get_or_init(clock::time);
        container::start_all(
            &host,
            &pod,
            addresses.pod,
            &states,
            &Controls {
                stop: stop_rx,
                crash,
                exits,
            },
        )
        .await;
    };
    let mut containers = std::pin::pin!(containers);

    let writer = StatusWriter::start(pods.clone(), pod.name_any());
    let (started, mut transitions, mut containers_done) =
        (clock::time(), Transitions::default(), false);
    let mut status_sync = tokio::time::interval(STATUS_SYNC_PERIOD);
    loop {
        let current = updates.borrow_and_update().clone();
        let deadline = deadline_of(&current);
        stop.send_if_modified(|known: &mut Option<Instant>| shorten(known, deadline));
        let (states_now, now) = (states.snapshot(), clock::time());
        let mut patch = status::patch(
            &current,
            addresses,
            &states_now,
            containers_done,
            &started,
            &mut transitions,
            &now,
        );
        init::add_status(&mut patch, &current, &started, initialized.get());
        writer.set_desired(patch);
        if containers_done {
            writer.flush().await;
            wait_for_deletion(&mut updates).await;
            delete(&pods, &pod).await;
            return;
        }
        tokio::select! {
            () = &mut containers => containers_done = true,
            () = states.changed.notified() => {}
            changed = updates.changed() => if changed.is_err() { return },
            _ = status_sync.tick() => if status::has_stale_readiness(&current, &states_now) { writer.repeat() },
        }
    }
}

/// Waits until the pod's init containers have finished, or the pod is terminating.
async fn wait_for_init_containers(
    host: &Host,
    pod: &Pod,
    mut stop: watch::Receiver<Option<Instant>>,
) {
    if !init::containers(pod).is_empty() {
        tokio::select! {
            () = host.peers.wait_for_dependency(pod, true) => {}
            _ = stop.wait_for(Option::is_some) => {}
        }
    }
}

/// A pod's address, which is freed on drop.
struct AddressLease {
    host: Arc<Host>,
    address: Ipv4Addr,
}

impl Drop for AddressLease {
    fn drop(&mut self) {
        self.host.network.release(self.address);
    }
}

fn is_terminal(pod: &Pod) -> bool {
    let phase = pod
        .status
        .as_ref()
        .and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// Returns the end of a terminating pod's grace period. It is counted from now, because the agent sees a deletion
/// within milliseconds.
fn deadline_of(pod: &Pod) -> Option<Instant> {
    pod.metadata.deletion_timestamp.as_ref()?;
    let grace = pod
        .metadata
        .deletion_grace_period_seconds
        .unwrap_or_default();
    Some(Instant::now() + Duration::from_secs(grace.max(0) as u64))
}

/// Moves the known deadline earlier, never later. Returns whether it changed.
fn shorten(known: &mut Option<Instant>, deadline: Option<Instant>) -> bool {
    let shorter = match (*known, deadline) {
        (_, None) => false,
        (None, Some(_)) => true,
        (Some(known), Some(deadline)) => deadline < known,
    };
    if shorter {
        *known = deadline;
    }
    shorter
}

/// Waits until the pod has a deletion timestamp. A finished pod's object remains until a client deletes it.
async fn wait_for_deletion(updates: &mut watch::Receiver<Arc<Pod>>) {
    let is_terminating = updates
        .wait_for(|pod| pod.metadata.deletion_timestamp.is_some())
        .await
        .is_ok();
    if !is_terminating {
        // The worker is being dropped, which also aborts this task.
        std::future::pending::<()>().await;
    }
}

/// Deletes the object as a kubelet does after the containers have terminated: no grace period, and a UID precondition.
async fn delete(pods: &Api<Pod>, pod: &Pod) {
    let params = DeleteParams {
        grace_period_seconds: Some(0),
        preconditions: Some(Preconditions {
            uid: pod.uid(),
            resource_version: None,
        }),
        ..DeleteParams::default()
    };
    let name = pod.name_any();
    loop {
        match pods.delete(&name, &params).await {
            Ok(_) => return,
            // The pod is gone, or was replaced by another with the same name.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => return,
            Err(error) => tracing::debug!(pod = name, %error, "cannot delete a terminated pod"),
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// A task that writes a pod's latest desired status, skipping outdated ones, and retries until it is stored.
#[derive(Debug)]
struct StatusWriter {
    desired: watch::Sender<Value>,
    /// The last status that was written or permanently rejected.
    settled: watch::Receiver<Value>,
    _task: AbortOnDropHandle<()>,
}

impl StatusWriter {
    fn start(pods: Api<Pod>, name: String) -> Self {
        let (desired, desired_rx) = watch::channel(Value::Null);
        let (settled_tx, settled) = watch::channel(Value::Null);
        Self {
            desired,
            settled,
            _task: AbortOnDropHandle::new(tokio::spawn(write_statuses(
                pods, name, desired_rx, settled_tx,
            ))),
        }
    }

    fn set_desired(&self, patch: Value) {
        self.desired.send_if_modified(|desired| {
            let changed = *desired != patch;
            if changed {
                *desired = patch;
            }
            changed
        });
    }

    /// Writes the current status again because another client changed it. For example, the node-lifecycle-controller
    /// does so after missed node heartbeats.
    fn repeat(&self) {
        if *self.settled.borrow() == *self.desired.borrow() {
            self.desired.send_modify(|_| {});
        }
    }

    /// Waits until the latest desired status is written, or the pod is gone.
    async fn flush(&self) {
        let desired = self.desired.borrow().clone();
        let mut settled = self.settled.clone();
        // An error means that the writer task has exited because the pod is gone.
        let _ = settled.wait_for(|value| *value == desired).await;
    }
}

async fn write_statuses(
    pods: Api<Pod>,
    name: String,
    mut desired_rx: watch::Receiver<Value>,
    settled_tx: watch::Sender<Value>,
) {
    while desired_rx.changed().await.is_ok() {
        loop {
            let patch = desired_rx.borrow_and_update().clone();
            match pods
                .patch_status(&name, &PatchParams::default(), &Patch::Strategic(&patch))
                .await
            {
                Ok(_) => {
                    settled_tx.send_replace(patch);
                    break;
                }
                // The pod is gone or was replaced. The UID in the patch causes the conflict.
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => return,
                // Retrying cannot succeed.
                Err(kube::Error::Api(status)) if matches!(status.code, 400 | 422) => {
                    tracing::error!(
                        pod = name,
                        "the API server rejected the pod's status: {}",
                        status.message
                    );
                    settled_tx.send_replace(patch);
                    break;
                }
                Err(error) => tracing::debug!(pod = name, %error, "cannot write a pod's status"),
            }
            tokio::time::sleep(RETRY).await;
        }
    }
}

#[cfg(test)]
mod tests;
