//! KubeVirt's virtual machines, which an eviction either migrates or shuts down.
//!
//! A migration needs capacity and quota for a second pod. A machine that was shut down is not assumed to start again,
//! because the input does not show its run strategy.

use belay_kube_rules::operators::Operator;
use belay_objects::VmEviction;
use belay_scheduler::drain::{NodeIndex, Placed, PodIndex};

use super::Run;
use super::eviction::Denial;
use super::health::{Cause, Stage};
use super::operators::OPERATOR_SECONDS;
use super::queue::EventKind;
use crate::findings::Description;
use crate::report::FindingReason;
use crate::{advice, messages};

const READ_INSTANCES: &str =
    "Add virtualmachineinstances.kubevirt.io to the dump, or grant the permission to list them.";

impl Run<'_> {
    /// Denies the eviction of a virtual machine that must migrate. Returns false for any other pod.
    pub(super) fn start_migration(&mut self, pod: PodIndex) -> bool {
        match self.inventory.vm_eviction(pod) {
            None | Some(VmEviction::ShutsDown) => return false,
            Some(VmEviction::Denied) => self.wait(pod, Denial::Migration { is_stalled: true }),
            Some(VmEviction::Migrates) => {
                self.replica_mut(pod).is_certain = false;
                self.wait(pod, Denial::Migration { is_stalled: false });
                self.schedule(self.now + OPERATOR_SECONDS, pod, EventKind::OperatorReacts);
            }
        }
        true
    }

    /// Moves the machine without an outage, if its second pod can start now.
    pub(super) fn migrate(&mut self, pod: PodIndex) {
        let Stage::Bound(node) = self.replica(pod).stage else {
            return;
        };
        let Some(target) = self.place_migration_target(pod) else {
            self.denied.set(pod, Denial::Migration { is_stalled: true });
            self.operators.stalled.push(pod);
            return;
        };

        let profile = Operator::KubeVirt.profile();
        let reason = FindingReason::BudgetManagedByOperator;
        let is_assumed = self.inventory.workload_of(pod).vm_eviction.is_none();
        self.describe(pod, reason, || {
            if is_assumed {
                Description {
                    message: "The input lacks the VirtualMachineInstance, so the virtual machine is assumed to \
                              migrate. If it cannot, the drain is blocked."
                        .to_owned(),
                    fix: advice::comment(READ_INSTANCES),
                }
            } else {
                Description {
                    message: format!("{}.", profile.reaction),
                    fix: advice::comment(&format!("{}.", profile.precondition)),
                }
            }
        });
        self.report(pod, reason, node, false);

        self.start_termination(pod, Cause::HandedOver);
        self.replica_mut(pod).stage = Stage::Bound(target.node);
        let name = self.node_name(target.node);
        self.update_row(self.replica(pod).row, |row, seconds| {
            row.to = Some(name);
            row.ready_seconds = Some(seconds);
        });
    }

    /// Creates and places the machine's second pod, if both are possible.
    fn place_migration_target(&mut self, pod: PodIndex) -> Option<Placed> {
        // Otherwise a pod that tolerates the cordon could be placed on its current node.
        if !self.state.fits_alongside(pod) {
            return None;
        }

        self.create_pod(pod).ok()?;
        let target = self.state.place_alongside(pod);
        if target.is_none() {
            self.admission.cancel(pod);
        }
        target
    }

    pub(super) fn report_stalled_migration(&mut self, pod: PodIndex, node: NodeIndex) {
        let Description {
            message: cause,
            fix,
        } = self.migration_obstacle(pod);
        let reason = FindingReason::BudgetHeldByOperator;
        self.describe(pod, reason, || Description {
            message: format!(
                "KubeVirt denies the eviction until the virtual machine has migrated. {cause}"
            ),
            fix,
        });
        self.report(pod, reason, node, self.replica(pod).is_certain);
    }

    /// Returns why the machine has not migrated, and the fix.
    fn migration_obstacle(&mut self, pod: PodIndex) -> Description {
        if self.inventory.vm_eviction(pod) == Some(VmEviction::Denied) {
            let fix = "Remove the cause that the condition reports, or stop the virtual machine before the drain.";
            return Description {
                message: "Its condition LiveMigratable is False.".to_owned(),
                fix: advice::comment(fix),
            };
        }

        if let Err(rejection) = self.create_pod(pod) {
            return Description {
                message: messages::no_additional_pod(&rejection),
                fix: advice::rejected(&rejection),
            };
        }
        self.admission.cancel(pod);

        if self.denied.get(pod).is_some_and(Denial::is_temporary) {
            return Description {
                message: "The drain can time out before that.".to_owned(),
                fix: advice::RAISE_TIMEOUT.to_owned(),
            };
        }

        Description {
            message: format!("It fits on no other node: {}.", self.explain(pod).message),
            fix: advice::no_node(self.inventory, self.state.obstacle(pod), false),
        }
    }

    /// Reports the outage of a machine whose pod is removed without a migration.
    pub(super) fn report_shutdown(
        &mut self,
        pod: PodIndex,
        node: NodeIndex,
        cause: Cause,
        is_certain: bool,
    ) {
        let is_evicted = cause == Cause::Evicted;
        let is_assumed = is_evicted && self.inventory.workload_of(pod).vm_eviction.is_none();
        let (event, fix) = if is_assumed {
            (
                "The input lacks the VirtualMachineInstance, so the eviction is assumed to shut the virtual machine down.",
                READ_INSTANCES,
            )
        } else if is_evicted {
            (
                "The virtual machine does not migrate, so the eviction shuts it down.",
                "Accept the downtime, or make the virtual machine migratable and set evictionStrategy: LiveMigrate.",
            )
        } else {
            (
                "The virtual machine stops without a migration.",
                "To restart it automatically, set runStrategy: Always in its VirtualMachine.",
            )
        };

        let reason = FindingReason::NoReplicaLeft;
        self.describe(pod, reason, || Description {
            message: format!("{event} Its runStrategy decides whether it starts again."),
            fix: advice::comment(fix),
        });
        self.findings.add_downtime(self.key(pod, reason), None);
        self.report(pod, reason, node, is_certain && !is_assumed);
    }
}
