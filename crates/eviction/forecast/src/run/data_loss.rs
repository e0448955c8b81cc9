//! Decides which data a removal destroys.

use belay_scheduler::drain::{NodeIndex, PodIndex};

use super::Run;
use super::health::Cause;
use crate::facts::{OnlyCopy, Storage};
use crate::findings::Description;
use crate::report::{Finding, FindingReason, WorkloadId};
use crate::{advice, messages};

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
            OnlyCopy::Database { .. } | OnlyCopy::DataStore => {
                is_real && !self.may_have_copy(pod, cause, Self::has_data_in_any_order)
            }
            OnlyCopy::Directory { .. } => is_real && inventory.is_single_instance(pod),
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
                fix: advice::only_copy_lost(copy),
            });
            let depends_on_timing = !matches!(copy, OnlyCopy::DeletedClaim { .. })
                && self.may_have_copy(pod, cause, Self::has_data);
            self.report(
                pod,
                reason,
                node,
                is_certain && copy.is_certain() && !depends_on_timing,
            );
        } else if is_unknown_copy {
            let reason = FindingReason::OnlyCopyLost;
            self.describe(pod, reason, || Description {
                message: messages::UNKNOWN_COPY_LOST.to_owned(),
                fix: advice::LOCAL_DATA_LOST.to_owned(),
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

    /// Returns whether another replica is assumed to have a store's data. A budget that must be overridden suggests that
    /// the replicas do not replicate.
    fn may_have_copy(
        &self,
        pod: PodIndex,
        cause: Cause,
        has_data: fn(&Self, PodIndex) -> bool,
    ) -> bool {
        let inventory = self.inventory;
        if inventory.is_single_instance(pod) || self.overrides_budget(pod) {
            return false;
        }

        let members = inventory.members(inventory.pod(pod).workload);
        let has_copy = |other: &PodIndex| *other != pod && has_data(self, *other);
        cause == Cause::HandedOver || !self.has_data(pod) || members.iter().any(has_copy)
    }

    /// Returns whether a replica of a store has the data. A replacement is assumed to have it once it is ready.
    fn has_data(&self, pod: PodIndex) -> bool {
        let replica = self.replica(pod);
        let is_untouched = replica.is_original() || replica.is_assumed_deleted();
        replica.is_ready || (is_untouched && !self.inventory.pod(pod).is_pending)
    }

    /// Like [`Self::has_data`], but a replacement can still be starting if the old pods exit early and nothing waits for it.
    fn has_data_in_any_order(&self, pod: PodIndex) -> bool {
        let has_started = self.replica(pod).fast_ready <= self.shortages.fast_clock.now();
        let is_awaited = !self.budgets_of(pod).is_empty() || self.hold_covers_recovery(pod);
        self.has_data(pod) && (has_started || is_awaited)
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
            advice::NODE_DATA_LOST.to_owned(),
        ));
    }
}
