//! Lets a test decide when simulated pods become Ready, so that its result does not depend on a timer.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Keeps a workload's new pods running but not Ready. Dropping the gate opens it.
///
/// The gate is part of the node agent. It does not change any object, and is unrelated to a pod's `readinessGates`.
#[derive(Debug)]
#[must_use = "dropping the gate opens it"]
pub struct ReadinessGate {
    allowed_pods: watch::Sender<BTreeSet<String>>,
}

impl ReadinessGate {
    /// Lets one pod become Ready. The gate still blocks all other pods.
    pub fn allow(&self, pod: &str) {
        self.allowed_pods.send_modify(|allowed| {
            allowed.insert(pod.to_owned());
        });
    }

    /// Lets all blocked pods and all later pods become Ready.
    pub fn open(self) {
        drop(self);
    }
}

/// The gates of one cluster.
#[derive(Debug, Default)]
pub(crate) struct ReadinessGates {
    entries: Mutex<Vec<Entry>>,
}

#[derive(Debug)]
struct Entry {
    namespace: String,
    app: String,
    /// The channel closes when the gate opens.
    allowed_pods: watch::Receiver<BTreeSet<String>>,
}

impl ReadinessGates {
    /// Blocks the containers that start from now on in pods with this namespace and `app` label.
    pub(crate) fn block(&self, namespace: &str, app: &str) -> ReadinessGate {
        let (sender, receiver) = watch::channel(BTreeSet::new());
        let mut entries = self.entries.lock();
        entries.retain(|entry| entry.allowed_pods.has_changed().is_ok());
        entries.push(Entry { namespace: namespace.to_owned(), app: app.to_owned(), allowed_pods: receiver });
        ReadinessGate { allowed_pods: sender }
    }

    /// Waits until every gate that blocks the pod now is open or allows the pod.
    pub(super) async fn wait_until_allowed(&self, pod: &Pod) {
        let selects_pod = |entry: &&Entry| {
            pod.metadata.namespace.as_ref() == Some(&entry.namespace) && pod.labels().get("app") == Some(&entry.app)
        };
        let gates: Vec<_> =
            self.entries.lock().iter().filter(selects_pod).map(|entry| entry.allowed_pods.clone()).collect();
        let name = pod.name_any();
        for mut gate in gates {
            // An error means that the gate is open.
            let _ = gate.wait_for(|allowed| allowed.contains(&name)).await;
        }
    }
}

#[cfg(test)]
mod tests;
