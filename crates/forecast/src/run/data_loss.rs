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
            OnlyCopy::EmptyDir { .. } => is_real && !self.may_have_copy(pod),
            OnlyCopy::DeletedClaim { .. } => is_real,
        });
        // Whoever closed the budget can have protected that data, in an application that Belay does not know.
        let is_unknown_copy = is_real
            && facts.has_local_data
            && facts.storage == Storage::None
            && self.overrides_budget(pod);

        if let Some(copy) = only_copy {
            let reason = FindingReason::OnlyCopyLost;
            self.describe(pod, reason, || Description {
                message: messages::only_copy_lost(copy),
                fix: fixes::only_copy_lost(copy),
            });
            self.report(pod, reason, node, is_certain && copy.is_certain());
        } else if is_unknown_copy {
            let reason = FindingReason::OnlyCopyLost;
            self.describe(pod, reason, || Description {
                message: messages::UNKNOWN_COPY_LOST.to_owned(),
                fix: fixes::LOCAL_DATA_LOST.to_owned(),
            });
            self.report(pod, reason, node, false);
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

    /// Returns whether another replica is assumed to have a database's data. A Pending one has none. A budget that must
    /// be overridden suggests that the replicas do not replicate.
    fn may_have_copy(&self, pod: PodIndex) -> bool {
        let inventory = self.inventory;
        let has_started = |other: &PodIndex| *other != pod && !inventory.pod(*other).is_pending;
        let members = inventory.members(inventory.pod(pod).workload);

        !inventory.is_single_instance(pod)
            && (inventory.pod(pod).is_pending || members.iter().any(has_started))
            && !self.overrides_budget(pod)
    }

    fn overrides_budget(&self, pod: PodIndex) -> bool {
        let mut budgets = self.inventory.budgets.of(pod).iter();
        budgets.any(|budget| self.inventory.is_overridden(pod, *budget))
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
