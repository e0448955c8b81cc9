//! Decides which data a removal destroys.

use belay_simulate::drain::{NodeIndex, PodIndex};

use super::Run;
use super::health::Cause;
use crate::facts::{OnlyCopy, Storage};
use crate::findings::Description;
use crate::report::{Finding, FindingReason, WorkloadId};
use crate::{fixes, messages};

impl Run<'_> {
    /// Reports the data that is lost with a pod. `erases_node` means that the client deletes or reinstalls its node.
    pub(super) fn report_lost_data(
        &mut self,
        pod: PodIndex,
        node: NodeIndex,
        cause: Cause,
        erases_node: bool,
        is_certain: bool,
    ) {
        let inventory = self.inventory;
        let facts = inventory.pod(pod);
        let is_real = cause != Cause::Assumed;

        let only_copy = facts.only_copy.as_ref().filter(|copy| match copy {
            OnlyCopy::EmptyDir { .. } => is_real && inventory.is_single_instance(pod),
            OnlyCopy::DeletedClaim { .. } => is_real,
        });
        if let Some(copy) = only_copy {
            let reason = FindingReason::OnlyCopyLost;
            self.describe(pod, reason, || Description {
                message: messages::only_copy_lost(copy),
                fix: fixes::only_copy_lost(copy),
            });
            self.report(pod, reason, node, is_certain && copy.is_certain());
        } else if facts.has_local_data {
            self.report(pod, FindingReason::LocalDataLost, node, is_certain);
        }

        match facts.storage {
            _ if !erases_node || !is_real => {}
            Storage::Local => self.report(pod, FindingReason::NodeDataLost, node, is_certain),
            // The directory can be a cache, or be empty.
            Storage::HostPath if inventory.is_replaced(pod) => {
                self.report(pod, FindingReason::NodeDataLost, node, false);
            }
            _ => {}
        }
    }

    /// Reports a local volume that no drained pod uses, because the client erases its node.
    pub(super) fn report_idle_volume(&mut self, node: NodeIndex) {
        let Some(volume) = self.inventory.model.idle_volume(node) else {
            return;
        };

        let name = self.node_name(node);
        self.findings.others.push(Finding::new(
            FindingReason::NodeDataLost,
            WorkloadId::cluster_scoped("Node", &name),
            vec![name],
            messages::idle_volume_lost(volume),
            fixes::NODE_DATA_LOST.to_owned(),
        ));
    }
}
