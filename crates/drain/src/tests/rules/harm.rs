//! Only accepted harm happens.

use anyhow::ensure;
use belay_forecast::Severity;

use super::{NOTICE, Referee, is_known_to_serve};
use crate::tests::model::{Model, ModelNode, ModelPod};
use crate::tests::workload::{Kind, Strategy};

/// Returns whether only agents, completed pods and pods that tolerate the cordon remain on the node, and no volume.
pub(super) fn is_empty(node: &str, model: &Model) -> bool {
    let has_volume = model
        .attachments
        .iter()
        .any(|attachment| attachment.node == node);
    !has_volume
        && model.pods_on(node).all(|pod| {
            pod.workload.is_agent() || pod.is_terminal() || pod.workload.tolerates_cordon
        })
}

pub(super) fn check_node_is_drained(node: &ModelNode, model: &Model) -> anyhow::Result<()> {
    ensure!(node.is_cordoned, "harm: {} is not cordoned", node.name);
    ensure!(
        is_empty(&node.name, model),
        "harm: {} still has a pod or a volume",
        node.name
    );
    Ok(())
}

impl Referee {
    pub(super) fn note_unready_pod(&mut self, uid: &str, model: &Model) {
        if model.pod(uid).is_some_and(|pod| model.now >= pod.exits_at) {
            self.exited_pods.insert(uid.to_owned());
        }
    }

    pub(super) fn follow_setbacks(&mut self, model: &Model) {
        for (uid, workload) in &self.serving {
            if !model.pod(uid).is_some_and(ModelPod::is_serving) {
                self.setbacks.insert(workload, model.now);
            }
        }
        let serving = model.pods.iter().filter(|pod| pod.is_serving());
        self.serving = serving
            .map(|pod| (pod.uid.clone(), pod.workload.name))
            .collect();
    }

    /// Returns whether the pod's workload has lost a pod so recently that the machine need not know.
    pub(super) fn has_recent_setback(&self, pod: &ModelPod, model: &Model) -> bool {
        self.setbacks
            .get(pod.workload.name)
            .is_some_and(|time| model.now - time <= NOTICE)
    }

    pub(super) fn check_harm_is_accepted(
        &self,
        pod: &ModelPod,
        model: &Model,
    ) -> anyhow::Result<()> {
        let name = &pod.name;
        let workload = &pod.workload;
        let is_accepted =
            self.flags.accepts(workload.name) || self.flags.fail_on == Severity::Blocked;

        ensure!(!workload.is_agent(), "harm: the agent {name} is evicted");
        if workload.is_task() {
            let has_succeeded = workload.kind == Kind::Job && self.exited_pods.contains(&pod.uid);
            ensure!(
                !has_succeeded,
                "harm: {name} is evicted after it has exited with 0"
            );
            ensure!(
                is_accepted || pod.is_terminal(),
                "harm: {name} is evicted while it works"
            );
            return Ok(());
        }
        if is_accepted || !is_known_to_serve(pod, model.now) || self.has_recent_setback(pod, model)
        {
            return Ok(());
        }

        let remaining = model
            .pods_of(workload.name)
            .filter(|pod| pod.is_serving())
            .count()
            - 1;
        if workload.kind == Kind::StatefulSet && workload.replicas() >= 3 {
            ensure!(
                remaining > workload.replicas() / 2,
                "harm: the eviction of {name} loses the majority"
            );
        }
        if remaining == 0 {
            ensure!(
                self.flags.accepts_restarts(),
                "harm: {name} is evicted as the last ready pod"
            );
            ensure!(
                !self.can_hand_over(pod, model),
                "harm: {name} is evicted without its handover"
            );
        }
        Ok(())
    }

    /// Returns whether another node has capacity for a replacement, at least after its own maintenance.
    fn can_hand_over(&self, pod: &ModelPod, model: &Model) -> bool {
        let workers = model
            .nodes
            .iter()
            .filter(|node| !node.is_control_plane() && !pod.is_on(&node.name));
        let mut large_enough = workers.filter(|node| node.millicores() > pod.workload.millicores);
        let has_target = large_enough.any(|node| {
            let is_reliable = node.is_ready() && node.kubelet.fails_until == 0;
            is_reliable || self.attempt.in_maintenance.contains(&node.name)
        });
        pod.workload.kind == Kind::Deployment
            && pod.workload.strategy == Strategy::RollingUpdate
            && !pod.workload.is_pinned
            && has_target
    }
}
