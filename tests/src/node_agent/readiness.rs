//! Lets a test decide when simulated pods become Ready, so that its result does not depend on a timer.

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
    _sender: watch::Sender<()>,
}

impl ReadinessGate {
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
    receiver: watch::Receiver<()>,
}

impl ReadinessGates {
    /// Blocks the containers that start from now on in pods with this namespace and `app` label.
    pub(crate) fn block(&self, namespace: &str, app: &str) -> ReadinessGate {
        let (sender, receiver) = watch::channel(());
        let mut entries = self.entries.lock();
        entries.retain(|entry| entry.receiver.has_changed().is_ok());
        entries.push(Entry {
            namespace: namespace.to_owned(),
            app: app.to_owned(),
            receiver,
        });
        ReadinessGate { _sender: sender }
    }

    /// Waits until every gate that blocks the pod now is open.
    pub(super) async fn wait_until_allowed(&self, pod: &Pod) {
        let selects_pod = |entry: &&Entry| {
            pod.metadata.namespace.as_ref() == Some(&entry.namespace)
                && pod.labels().get("app") == Some(&entry.app)
        };
        let gates: Vec<_> = self
            .entries
            .lock()
            .iter()
            .filter(selects_pod)
            .map(|entry| entry.receiver.clone())
            .collect();
        for mut gate in gates {
            // Nothing is sent, so this returns when the channel closes.
            let _ = gate.changed().await;
        }
    }
}

#[cfg(test)]
mod tests;
