//! Reports what the removal of a pod destroys or interrupts.

use belay_core::eviction::Controller;
use belay_simulate::drain::{NodeIndex, PodIndex};

use super::Run;
use super::drain::ActiveDrain;
use super::eviction::Denial;
use super::health::Cause;
use crate::facts::Storage;
use crate::report::{FindingReason, Severity};
use crate::{fixes, messages};

impl Run<'_> {
    pub(super) fn report_side_effects(
        &mut self,
        pod: PodIndex,
        node: NodeIndex,
        cause: Cause,
        is_certain: bool,
    ) {
        let inventory = self.inventory;
        if inventory.workload_of(pod).is_virtual_machine() {
            match cause {
                // A live migration preserves the machine's state.
                Cause::HandedOver => return,
                Cause::Assumed => {}
                _ => self.report_shutdown(pod, node, cause, is_certain),
            }
        }

        let facts = inventory.pod(pod);
        let controller = inventory.controller(pod);
        let is_real = cause != Cause::Assumed;
        let is_drain = !matches!(cause, Cause::NodeDeleted | Cause::Preempted { .. });
        // A busy hold lets the job finish, unless the pod is deleted during the hold.
        let is_job_over = facts.busy.is_some()
            && is_drain
            && !(cause == Cause::Forced
                && matches!(self.denied.get(pod), None | Some(Denial::Busy)));
        let is_running_job = (controller == Controller::Job || inventory.is_task(pod))
            && !facts.is_pending
            && !is_job_over;
        let drain = self.drains.get(&node).filter(|_| is_drain);
        let erases_node = is_real && drain.is_some_and(|drain| drain.erases_node);
        let waits_until_empty = drain.is_some_and(|drain| drain.rollout.waits_until_empty);
        let is_serving = is_drain && self.replica(pod).is_ready;
        let uncertain_effects = [
            (
                FindingReason::NodeDataLost,
                erases_node && facts.storage == Storage::HostPath && inventory.is_replaced(pod),
            ),
            (
                FindingReason::MinReadySecondsIgnored,
                cause == Cause::Evicted && self.ignores_min_ready(pod),
            ),
            (
                FindingReason::TemplateChanged,
                inventory.updated(pod).is_some() && !facts.is_resized,
            ),
            (
                FindingReason::LocalTrafficPolicy,
                is_serving && inventory.workload_of(pod).local_load_balancer.is_some(),
            ),
        ];
        for (reason, _) in uncertain_effects
            .into_iter()
            .filter(|(_, applies)| *applies)
        {
            self.report(pod, reason, node, false);
        }
        let effects = [
            (
                FindingReason::NodeDataLost,
                erases_node && facts.storage == Storage::Local,
            ),
            (
                FindingReason::UnmanagedPod,
                is_real && controller == Controller::None,
            ),
            (FindingReason::LocalDataLost, facts.has_local_data),
            (FindingReason::NoPreStop, is_serving && facts.lacks_pre_stop),
        ];
        for (reason, applies) in effects {
            if applies {
                self.report(pod, reason, node, is_certain);
            }
        }
        if is_real && is_running_job {
            // The Job can finish during earlier drains, or while its eviction is denied.
            self.report(
                pod,
                FindingReason::JobInterrupted,
                node,
                is_certain && self.now == 0,
            );
        }
        if is_drain && inventory.is_replaced(pod) && inventory.model.tolerates_cordon(pod) {
            let is_blocking = waits_until_empty && cause != Cause::Forced;
            let key = self.key(pod, FindingReason::ToleratesCordon);
            self.findings.describe(key, || {
                (
                    messages::tolerates_cordon(is_blocking),
                    fixes::TOLERATES_CORDON.to_owned(),
                )
            });
            self.report_as(
                if is_blocking {
                    Severity::Blocked
                } else {
                    Severity::Warning
                },
                pod,
                key.1,
                node,
                false,
            );
            if is_blocking {
                self.drains.entry(node).and_modify(ActiveDrain::fail);
            }
        }
    }
}
