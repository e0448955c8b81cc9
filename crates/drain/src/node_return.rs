//! Decides whether a node is back after its maintenance, with everything that ran on it.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use belay_core::eviction::Controller;
use belay_forecast::WorkloadId;
use belay_objects::{Condition, Node, Pod};
use serde::{Deserialize, Serialize};

use crate::availability::workload_of;
use crate::event::name_of;

/// What ran on a node before its maintenance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Residents {
    boot_id: Option<String>,
    /// The [`stamp`] of each ready pod, by [`identity`].
    pods: BTreeMap<WorkloadId, String>,
}

/// Why a node is not back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Absence {
    Node(&'static str),
    /// The workloads without a ready pod on the node, each with the name of its pod if there is one.
    Pods(Vec<(WorkloadId, Option<String>)>),
}

/// A DaemonSet's pod gets a new name when it is recreated. A static pod keeps its name.
fn identity(pod: &Pod) -> WorkloadId {
    match pod.metadata.pod_controller() {
        Controller::Kubelet => WorkloadId::new("Pod", &pod.metadata.namespace, &pod.metadata.name),
        _ => workload_of(&pod.metadata),
    }
}

/// Returns a value that changes when the kubelet reports the pod after a reboot, which restarts its containers.
fn stamp(pod: &Pod) -> String {
    let ready = pod
        .status
        .conditions
        .iter()
        .find(|condition| condition.type_ == "Ready");
    let times = [
        pod.status.last_start_time(),
        ready.and_then(|condition| condition.last_transition_time),
    ];
    let [started, ready] = times.map(|time| time.map_or(0, jiff::Timestamp::as_second));
    format!("{}.{started}.{ready}", pod.metadata.uid)
}

fn is_ready(pod: &Pod) -> bool {
    pod.status.is_ready() && pod.eviction_state().is_active()
}

impl Residents {
    /// Adds the ready pods that are expected to run again. An earlier attempt's pods remain expected.
    pub(crate) fn add(&mut self, boot_id: Option<String>, pods: &[Pod]) {
        self.boot_id = boot_id;
        let returns = |pod: &&Pod| {
            pod.metadata.pod_controller() != Controller::None && !pod.spec.runs_to_completion()
        };
        self.pods.extend(
            pods.iter()
                .filter(|pod| is_ready(pod))
                .filter(returns)
                .map(|pod| (identity(pod), stamp(pod))),
        );
    }

    /// Records that these statuses also precede the reboot.
    pub(crate) fn update_stamps(&mut self, pods: &[Pod]) {
        for pod in pods {
            self.pods
                .entry(identity(pod))
                .and_modify(|known| *known = stamp(pod));
        }
    }

    /// The kubelet reports its boot ID together with the node's conditions, so those are then current too.
    pub(crate) fn has_rebooted(&self, boot_id: Option<&str>) -> bool {
        boot_id
            .zip(self.boot_id.as_deref())
            .is_some_and(|(new, old)| new != old)
    }

    /// Stops expecting a workload.
    pub(crate) fn forget(&mut self, workload: &WorkloadId) {
        self.pods.remove(workload);
    }

    /// Returns why the node is not back. `has_renewed` means that its kubelet has renewed the Lease since the maintenance.
    pub(crate) fn absence(
        &self,
        node: &Node,
        boot_id: Option<&str>,
        has_renewed: bool,
        pods: &[Pod],
    ) -> Option<Absence> {
        let has_rebooted = self.has_rebooted(boot_id);
        if node.metadata.deletion_timestamp.is_some() {
            return Some(Absence::Node("the Node is being deleted"));
        }
        // A node remains Ready for about 50 seconds after its kubelet has stopped.
        if !has_rebooted && !has_renewed {
            return Some(Absence::Node(
                "the kubelet has not renewed the node's Lease yet",
            ));
        }
        if Condition::find_true(&node.status.conditions, "Ready").is_none() {
            return Some(Absence::Node("the node is not Ready"));
        }
        let missing = self.pods.iter().filter_map(|(workload, old)| {
            let mut own = pods
                .iter()
                .filter(|pod| identity(pod) == *workload && pod.eviction_state().is_active());
            let is_back = own
                .clone()
                .any(|pod| is_ready(pod) && !(has_rebooted && stamp(pod) == *old));
            let name = own.next().map(name_of);
            // The pod of another controller can have moved to another node.
            let is_expected = name.is_some() || matches!(workload.kind(), "DaemonSet" | "Pod");
            (!is_back && is_expected).then(|| (workload.clone(), name))
        });
        Some(missing.collect::<Vec<_>>())
            .filter(|missing| !missing.is_empty())
            .map(Absence::Pods)
    }
}
