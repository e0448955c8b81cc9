//! Follows the primary of a database through its switchovers, and reports an eviction that does not wait for one.
//!
//! A role is a label, and budgets select it. So a promotion exchanges the labels of two pods.

use belay_holds::order::Primary;
use belay_kube_rules::operators::{Requirement, Role};
use belay_scheduler::drain::{BudgetIndex, NodeIndex, PodIndex};

use super::Run;
use super::health::Stage;
use super::operators::OPERATOR_SECONDS;
use super::queue::EventKind;
use crate::findings::Description;
use crate::report::{FindingReason, PodOutcome};
use crate::{advice, messages};

impl<'a> Run<'a> {
    /// Returns the budgets that select a pod now.
    pub(super) fn budgets_of(&self, pod: PodIndex) -> &'a [BudgetIndex] {
        self.inventory.budgets.of(self.health.labelled_like(pod))
    }

    /// Returns the pods that a budget selects now.
    pub(super) fn budget_pods(&self, budget: BudgetIndex) -> impl Iterator<Item = PodIndex> {
        let pods = self.inventory.budget_pods(budget);
        pods.map(|pod| self.health.with_labels_of(pod))
    }

    /// Returns the role that a pod has now.
    pub(super) fn role(&self, pod: PodIndex) -> Option<Role> {
        self.inventory.pod(self.health.labelled_like(pod)).role
    }

    pub(super) fn is_primary(&self, pod: PodIndex) -> bool {
        self.role(pod) == Some(Role::Primary)
    }

    /// Returns `None` if the workload has no roles.
    pub(super) fn primary(&self, workload: usize) -> Option<Primary> {
        self.inventory.workloads[workload].instance_operator()?;
        let mut members = self.inventory.members(workload).iter();
        let is_ready = members.any(|pod| self.is_primary(*pod) && self.replica(*pod).is_ready);
        Some(if is_ready {
            Primary::Ready
        } else {
            Primary::Missing
        })
    }

    /// Lets the operator react to the cordon of a primary's node, without an eviction request.
    pub(super) fn expect_switchover(&mut self, pod: PodIndex) {
        if self.is_primary(pod) {
            self.schedule(self.now + OPERATOR_SECONDS, pod, EventKind::OperatorReacts);
        }
    }

    /// Moves the role of a primary whose eviction is not requested yet, or lets its operator try again later.
    pub(super) fn switch_over(&mut self, pod: PodIndex, node: NodeIndex) {
        let operator = self.inventory.workload_of(pod).instance_operator();
        let Some(operator) = operator.filter(|_| self.is_primary(pod)) else {
            return;
        };

        let budget = self.budgets_of(pod).first().copied();
        if self.promote_standby(pod, operator.profile().requirement) {
            self.set_outcome(pod, PodOutcome::Waits);
            self.report_reaction(pod, node, operator, budget);
        } else {
            self.operators.stalled.push(pod);
        }
    }

    /// Makes another pod the primary, and returns whether that is possible.
    ///
    /// CloudNativePG promotes only a ready standby on a schedulable node. It waits while an instance runs without being
    /// ready, and until the standbys have left the primary's node (`internal/controller/replicas.go`).
    pub(super) fn promote_standby(&mut self, primary: PodIndex, requirement: Requirement) -> bool {
        let mut standbys = self.standbys(primary);
        if standbys.iter().any(|(pod, _)| !self.replica(*pod).is_ready) {
            return false;
        }

        // The forecast moves a standby only with its node's drain, although the operator does so earlier.
        let moves_standby = requirement == Requirement::MovableStandby;
        let own_stage = self.replica(primary).stage;
        let shares_node = standbys
            .iter()
            .any(|(_, node)| Stage::Bound(*node) == own_stage);
        if shares_node && !moves_standby {
            return false;
        }

        standbys.sort_by_key(|(_, node)| self.state.is_cordoned(*node));
        let promotable = standbys.into_iter().find(|(pod, node)| {
            !self.state.is_cordoned(*node) || (moves_standby && self.state.fits_alongside(*pod))
        });
        let Some((standby, _)) = promotable else {
            return false;
        };

        self.health
            .exchange_labels(self.inventory, primary, standby);
        true
    }

    /// Returns the other pods of the workload that have a node.
    fn standbys(&self, primary: PodIndex) -> Vec<(PodIndex, NodeIndex)> {
        let mut standbys = Vec::new();
        for &pod in self.siblings(primary) {
            if pod != primary
                && let Stage::Bound(node) = self.replica(pod).stage
            {
                standbys.push((pod, node));
            }
        }
        standbys
    }

    /// Reports the removal of a ready primary, and promotes a standby. Without a ready standby, the workload is down, which
    /// another finding reports.
    pub(super) fn fail_over(&mut self, pod: PodIndex, node: NodeIndex, is_certain: bool) {
        if !self.is_primary(pod) {
            return;
        }
        let mut standbys = self.standbys(pod).into_iter();
        let Some((standby, _)) = standbys.find(|(pod, _)| self.replica(*pod).is_ready) else {
            return;
        };

        let inventory = self.inventory;
        let reason = FindingReason::PrimaryEvicted;
        self.describe(pod, reason, || Description {
            message: messages::PRIMARY_EVICTED.to_owned(),
            fix: advice::primary_evicted(inventory.is_drain_command),
        });
        self.report(pod, reason, node, is_certain);
        self.findings
            .add_downtime(self.key(pod, reason), Some(self.awaited_stop_seconds(pod)));
        self.health.exchange_labels(inventory, pod, standby);
    }
}
