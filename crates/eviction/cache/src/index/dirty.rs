//! The workloads, pods and policy namespaces that changed since the controller last reconciled them.
//!
//! These are sets rather than queues. A workload that changes a hundred times while the controller is busy is
//! reconciled once, and memory is bounded by the number of keys. Only pod removals are queued individually.

use std::collections::BTreeSet;
use std::sync::Arc;

use belay_holds::hold::unprotected::PodRemoval;
use belay_holds::view::DeploymentView;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A workload by namespace and [qualified name](belay_holds::view::WorkloadKind::qualified).
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WorkloadKey {
    pub namespace: Box<str>,
    pub name: Box<str>,
}

impl WorkloadKey {
    pub fn for_workload(workload: &DeploymentView) -> Self {
        let name = workload.kind.qualified(&workload.name);
        Self::new(&workload.namespace, &name)
    }

    /// Returns the key of the controller's own Deployment, which has the same name as its Lease.
    pub fn for_controller(config: &belay_config::Config, own_namespace: &str) -> Self {
        Self::new(own_namespace, &config.leader_election.lease_name)
    }

    /// Returns the key under which the marked pods of a namespace are reconciled if they have no hold.
    pub fn for_stray_pods(namespace: &str) -> Self {
        Self::new(namespace, "")
    }

    /// Creates a key from a qualified name. For a Deployment, that is its plain name.
    pub fn new(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

impl std::fmt::Display for WorkloadKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// A pod by namespace and name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PodKey {
    pub namespace: Box<str>,
    pub name: Box<str>,
}

impl PodKey {
    pub fn new(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

impl std::fmt::Display for PodKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The sets of keys that need to be reconciled.
#[derive(Clone, Debug, Default)]
pub struct Dirty {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    workloads: Mutex<BTreeSet<WorkloadKey>>,
    policies: Mutex<BTreeSet<Box<str>>>,
    pods: Mutex<BTreeSet<PodKey>>,
    removals: Mutex<Vec<PodRemoval>>,
    removals_added: Notify,
    workloads_changed: Notify,
    policies_changed: Notify,
    pods_changed: Notify,
}

impl Dirty {
    pub fn mark_workload(&self, key: WorkloadKey) {
        self.inner.workloads.lock().insert(key);
        self.inner.workloads_changed.notify_one();
    }

    /// Takes all changed workloads.
    pub fn take_workloads(&self) -> BTreeSet<WorkloadKey> {
        std::mem::take(&mut *self.inner.workloads.lock())
    }

    /// Waits until a workload changed.
    pub async fn workloads_changed(&self) {
        self.inner.workloads_changed.notified().await;
    }

    /// Marks the policies in this namespace for reconciliation.
    pub fn mark_policies(&self, namespace: &str) {
        let mut policies = self.inner.policies.lock();
        if !policies.contains(namespace) {
            policies.insert(namespace.into());
        }
        self.inner.policies_changed.notify_one();
    }

    /// Takes all namespaces whose policies need to be reconciled.
    pub fn take_policies(&self) -> BTreeSet<Box<str>> {
        std::mem::take(&mut *self.inner.policies.lock())
    }

    /// Waits until policies need to be reconciled.
    pub async fn policies_changed(&self) {
        self.inner.policies_changed.notified().await;
    }

    pub fn mark_pod(&self, key: PodKey) {
        self.inner.pods.lock().insert(key);
        self.inner.pods_changed.notify_one();
    }

    /// Takes all changed pods.
    pub fn take_pods(&self) -> BTreeSet<PodKey> {
        std::mem::take(&mut *self.inner.pods.lock())
    }

    /// Waits until a pod changed.
    pub async fn pods_changed(&self) {
        self.inner.pods_changed.notified().await;
    }

    pub(super) fn add_removal(&self, removal: PodRemoval) {
        self.inner.removals.lock().push(removal);
        self.inner.removals_added.notify_one();
    }

    /// Takes the removals of ready pods that were recorded since the last call.
    pub fn take_removals(&self) -> Vec<PodRemoval> {
        std::mem::take(&mut *self.inner.removals.lock())
    }

    /// Waits until a ready pod was removed.
    pub async fn removals_added(&self) {
        self.inner.removals_added.notified().await;
    }
}
