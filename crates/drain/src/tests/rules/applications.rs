//! Pods that belong together are not lost together, and an overlap does not put them on one node.

use anyhow::ensure;

use super::{NOTICE, Referee};
use crate::tests::model::{Model, ModelPod};
use crate::tests::workload::Workload;

impl Referee {
    pub(super) fn follow_applications(&mut self, model: &Model) {
        let is_back = |name: &String| {
            model
                .pods
                .iter()
                .any(|pod| pod.name == *name && pod.is_serving())
        };
        self.attempt.disrupted.retain(|name, _| !is_back(name));

        let has_task = model.apps.iter().any(|app| app.workload.is_task());
        let has_failed_node = self.selected.iter().any(|name| match model.node(name) {
            Some(node) if node.foreign_patch_at.is_some() || node.reported_defect.is_some() => true,
            Some(node) => !node.is_ready() && !self.attempt.in_maintenance.contains(name),
            None => true,
        });
        self.attempt.has_lost_capacity |= has_task || has_failed_node;
    }

    /// Checks and records the eviction of a ready pod.
    pub(super) fn check_peers_have_recovered(
        &mut self,
        pod: &ModelPod,
        model: &Model,
    ) -> anyhow::Result<()> {
        // The machine can have decided to evict an unready pod.
        let is_known_ready = model.now - pod.readiness_changed_at > NOTICE;
        if pod.workload.application.is_none() || !is_known_ready {
            return Ok(());
        }

        for (name, peer) in &self.attempt.disrupted {
            ensure!(
                peer.name == pod.workload.name || !self.can_recover(peer, model),
                "application: {} is evicted while {name} is unavailable",
                pod.name
            );
        }
        self.attempt
            .disrupted
            .insert(pod.name.clone(), pod.workload.clone());
        Ok(())
    }

    /// Returns whether a pod of the workload has a node now, or after a running maintenance.
    fn can_recover(&self, workload: &Workload, model: &Model) -> bool {
        let awaits_maintenance =
            workload.is_pinned && self.attempt.in_maintenance.contains(workload.nodes[0]);
        awaits_maintenance || model.nodes.iter().any(|node| model.fits(workload, node))
    }

    /// Checks an eviction in a cluster whose capacity only this attempt's drains have reduced.
    pub(super) fn check_overlap_keeps_spread(
        &self,
        pod: &ModelPod,
        model: &Model,
    ) -> anyhow::Result<()> {
        let workload = &pod.workload;
        if model.app(workload.name).replicas < 2
            || workload.is_pinned
            || self.attempt.has_lost_capacity
        {
            return Ok(());
        }

        let targets: Vec<_> = model
            .nodes
            .iter()
            .filter(|node| model.fits(workload, node))
            .collect();
        let [target] = targets[..] else {
            return Ok(());
        };
        let has_other_node = model
            .pods_of(workload.name)
            .any(|other| !other.is_on(&pod.node) && !other.is_on(&target.name));
        let is_overlap = model
            .nodes
            .iter()
            .any(|node| node.is_cordoned && self.attempt.in_maintenance.contains(&node.name));
        ensure!(
            has_other_node || !is_overlap,
            "overlap: the eviction of {} puts all pods of its workload on {}",
            pod.name,
            target.name
        );
        Ok(())
    }
}
