//! One simulated Node: its status, its lease and its kubelet's API.
//!
//! The real node-lifecycle-controller treats a Node as healthy while its Lease is renewed. It removes a new Node's
//! `not-ready` taint once the Ready condition is true.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tokio::sync::{Mutex, watch};
use tokio_util::task::AbortOnDropHandle;

use super::{Host, kubelet};
use crate::clock;

/// The kubelet's defaults: it renews its Lease every 10 s, and the Lease lasts 40 s.
const RENEW_EVERY: Duration = Duration::from_secs(10);
const LEASE_SECONDS: i32 = 40;

/// Delay after a failed write, which usually means that a test is restarting the API server.
const RETRY: Duration = Duration::from_millis(500);

/// The namespace of node Leases.
const LEASE_NAMESPACE: &str = "kube-node-lease";

/// The simulation of one Node. Dropping it simulates a sudden machine failure.
pub(super) struct Worker {
    uid: String,
    address: Ipv4Addr,
    host: Arc<Host>,
    latest: watch::Sender<Node>,
    /// Held during each renewal of the Lease.
    pub(super) lease_lock: Arc<Mutex<()>>,
    _tasks: [AbortOnDropHandle<()>; 3],
}

impl Worker {
    pub(super) fn start(host: Arc<Host>, node: Node) -> anyhow::Result<Self> {
        let address = host.network.allocate()?;
        let kubelet = kubelet::serve(host.clone(), address)?;
        let uid = node.uid().unwrap_or_default();
        let lease_lock = Arc::new(Mutex::new(()));
        let lease = renew_lease(
            host.client.clone(),
            node.name_any(),
            uid.clone(),
            lease_lock.clone(),
        );
        let (latest, updates) = watch::channel(node);
        let status = sync_status(host.client.clone(), updates, address);
        Ok(Self {
            uid,
            address,
            host,
            latest,
            lease_lock,
            _tasks: [
                AbortOnDropHandle::new(tokio::spawn(lease)),
                AbortOnDropHandle::new(tokio::spawn(status)),
                kubelet,
            ],
        })
    }

    pub(super) fn uid(&self) -> &str {
        &self.uid
    }

    pub(super) fn is_for(&self, node: &Node) -> bool {
        node.metadata.uid.as_deref() == Some(self.uid.as_str())
    }

    /// Returns the node's InternalIP.
    pub(super) fn address(&self) -> Ipv4Addr {
        self.address
    }

    pub(super) fn update(&self, node: Node) {
        self.latest.send_replace(node);
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.host.network.release(self.address);
    }
}

/// Writes the Node's status whenever it is incomplete: initially, and after the node-lifecycle-controller has set the
/// Ready condition to Unknown during an outage.
async fn sync_status(client: kube::Client, mut updates: watch::Receiver<Node>, address: Ipv4Addr) {
    let nodes: Api<Node> = Api::all(client);
    loop {
        let patch = {
            let node = updates.borrow_and_update();
            missing_status(&node, address).map(|patch| (node.name_any(), patch))
        };
        if let Some((name, patch)) = patch
            && let Err(error) = nodes
                .patch_status(&name, &PatchParams::default(), &Patch::Strategic(patch))
                .await
        {
            tracing::debug!(node = name, %error, "cannot write a node's status");
            tokio::time::sleep(RETRY).await;
            continue;
        }
        if updates.changed().await.is_err() {
            return;
        }
    }
}

/// Returns the patch that completes a Node's status, or `None` if it is complete. An existing capacity is kept.
fn missing_status(node: &Node, address: Ipv4Addr) -> Option<Value> {
    let status = node.status.clone().unwrap_or_default();
    let ready = status
        .conditions
        .iter()
        .flatten()
        .any(|condition| condition.type_ == "Ready" && condition.status == "True");
    let has_address = status
        .addresses
        .iter()
        .flatten()
        .any(|known| known.address == address.to_string());
    if ready && has_address && status.capacity.is_some() {
        return None;
    }
    let capacity = match status.capacity {
        Some(capacity) => json!(capacity),
        None => {
            json!({ "cpu": "16", "memory": "64Gi", "pods": "110", "ephemeral-storage": "100Gi" })
        }
    };
    let allocatable = status
        .allocatable
        .map_or_else(|| capacity.clone(), |given| json!(given));
    let now = clock::time();
    let condition = |kind: &str, status: &str, reason: &str| {
        json!({
            "type": kind, "status": status, "reason": reason,
            "lastHeartbeatTime": now, "lastTransitionTime": now,
        })
    };
    Some(json!({
        "metadata": { "uid": node.metadata.uid },
        "status": {
            "capacity": capacity,
            "allocatable": allocatable,
            "addresses": [
                { "type": "InternalIP", "address": address.to_string() },
                { "type": "Hostname", "address": node.name_any() },
            ],
            "daemonEndpoints": { "kubeletEndpoint": { "Port": kubelet::PORT } },
            "conditions": [
                condition("MemoryPressure", "False", "KubeletHasSufficientMemory"),
                condition("DiskPressure", "False", "KubeletHasNoDiskPressure"),
                condition("PIDPressure", "False", "KubeletHasSufficientPID"),
                condition("Ready", "True", "KubeletReady"),
            ],
            "nodeInfo": {
                "architecture": "amd64", "operatingSystem": "linux",
                "kubeletVersion": "v1.37.2", "kubeProxyVersion": "", "containerRuntimeVersion": "belay://simulated",
                "machineID": "", "systemUUID": "", "bootID": "", "kernelVersion": "", "osImage": "simulated",
            },
        },
    }))
}

async fn renew_lease(client: kube::Client, node: String, uid: String, lock: Arc<Mutex<()>>) {
    let leases: Api<Lease> = Api::namespaced(client, LEASE_NAMESPACE);
    loop {
        let guard = lock.lock().await;
        let pause = match renew_once(&leases, &node, &uid).await {
            Ok(()) => RENEW_EVERY,
            Err(error) => {
                tracing::debug!(node, %error, "cannot renew a node's lease");
                RETRY
            }
        };
        drop(guard);
        tokio::time::sleep(pause).await;
    }
}

async fn renew_once(leases: &Api<Lease>, node: &str, uid: &str) -> kube::Result<()> {
    let spec = json!({
        "holderIdentity": node,
        "leaseDurationSeconds": LEASE_SECONDS,
        "renewTime": clock::micro_time(),
    });
    let patch = Patch::Merge(json!({ "spec": spec }));
    match leases.patch(node, &PatchParams::default(), &patch).await {
        Err(kube::Error::Api(status)) if status.code == 404 => {}
        other => return other.map(drop),
    }
    // Owned by the Node, so that the garbage collector removes it with the Node.
    let lease = json!({
        "metadata": {
            "name": node,
            "ownerReferences": [{ "apiVersion": "v1", "kind": "Node", "name": node, "uid": uid }],
        },
        "spec": spec,
    });
    let lease: Lease = serde_json::from_value(lease).map_err(kube::Error::SerdeError)?;
    leases
        .create(&PostParams::default(), &lease)
        .await
        .map(drop)
}

#[cfg(test)]
mod tests;
