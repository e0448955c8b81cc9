//! What the budgets allow, given the workloads of their pods.

use belay_core::operators::{Operator, Requirement};
use belay_decide::order::nodes::Stage;
use belay_simulate::drain::{Budget, BudgetCounts, BudgetIndex, PodIndex, Scale};

use super::Inventory;
use crate::facts::WorkloadKind;

/// The numbers of a budget's pods in the input.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    /// The pods that remain or are recreated under their name.
    pods: u32,
    /// The pods that are ready or starting.
    healthy: u32,
}

impl Inventory<'_> {
    pub(crate) fn count_budgets(&mut self) {
        self.counts = self
            .budgets
            .all()
            .iter()
            .map(|budget| budget.counts(&|pod| self.scale(pod)))
            .collect();
        self.operators = self
            .budgets
            .all()
            .iter()
            .map(|budget| self.active_operator(budget))
            .collect();
        self.sizes = (0..self.counts.len())
            .map(|budget| self.size(BudgetIndex(budget)))
            .collect();
    }

    fn size(&self, budget: BudgetIndex) -> Size {
        let mut size = Size::default();
        for pod in self.budget_pods(budget) {
            size.pods +=
                u32::from(!self.pod(pod).is_terminating || self.workload_of(pod).is_stateful_set());
            size.healthy += u32::from(self.is_healthy(pod) || self.is_starting(pod));
        }
        size
    }

    /// Returns the number of pods that a budget selects once all its workloads are complete.
    pub(crate) fn budget_size(&self, budget: BudgetIndex) -> u32 {
        let expected = self
            .counts(budget)
            .filter(|_| self.uses_scale(budget))
            .map_or(0, |counts| counts.expected);
        expected.max(self.sizes[budget.0].pods)
    }

    /// Returns whether a budget allows no eviction, even if all its pods are healthy.
    pub(crate) fn is_closed(&self, budget: BudgetIndex) -> bool {
        !self.allows(budget, self.budget_size(budget), true)
    }

    /// Returns how many of a budget's ready pods can be evicted together, once its starting pods are ready.
    pub(crate) fn allowed_evictions(&self, budget: BudgetIndex) -> u32 {
        let healthy = self.sizes[budget.0].healthy;
        let counts = self
            .counts(budget)
            .filter(|_| self.allows(budget, healthy, true));
        counts.map_or(0, |counts| healthy.saturating_sub(counts.desired_healthy))
    }

    /// Returns how many of a budget's pods can be unavailable. An operator's budget shows no such number.
    pub(crate) fn allowed_unavailable(&self, budget: BudgetIndex) -> u32 {
        let counts = self
            .counts(budget)
            .filter(|_| self.budget(budget).object.operator().is_none());
        counts.map_or(0, |counts| {
            self.budget_size(budget)
                .saturating_sub(counts.desired_healthy)
        })
    }

    /// Returns the stage of a node with these pods in an upgrade.
    pub(crate) fn stage(&self, node: &String, pods: &[PodIndex]) -> Stage {
        let is_primary = |pod: &PodIndex| {
            self.operator_of(*pod)
                .is_some_and(|operator| operator.profile().requirement.is_switchover())
        };
        if self.control_plane.nodes.contains(node) {
            Stage::ControlPlane
        } else if pods.iter().any(is_primary) {
            Stage::Primary
        } else {
            Stage::Regular
        }
    }

    /// Returns whether the budget selects only some pods of a workload, such as the primary of a database.
    pub(crate) fn selects_part_of(&self, budget: BudgetIndex, workload: usize) -> bool {
        let mut replicas = self
            .members(workload)
            .iter()
            .filter(|pod| self.is_healthy(**pod) && !self.is_detached(**pod));
        replicas.any(|pod| !self.budgets.of(*pod).contains(&budget))
    }

    /// Returns whether a change of the budget belongs in its source, and not in a command.
    pub(crate) fn is_budget_managed(&self, budget: BudgetIndex) -> bool {
        self.has_manifests() || self.budget(budget).object.metadata.manager().is_some()
    }

    pub(crate) fn budget(&self, budget: BudgetIndex) -> &Budget {
        &self.budgets.all()[budget.0]
    }

    pub(crate) fn budget_pods(&self, budget: BudgetIndex) -> impl Iterator<Item = PodIndex> {
        self.budget(budget)
            .pods
            .iter()
            .copied()
            .filter(|pod| self.has_facts[pod.0])
    }

    /// Returns `None` if the disruption controller reports `SyncFailed`.
    pub(crate) fn counts(&self, budget: BudgetIndex) -> Option<BudgetCounts> {
        self.counts[budget.0]
    }

    /// Returns whether the budget allows an eviction while `healthy` of its pods are ready.
    pub(crate) fn allows(&self, budget: BudgetIndex, healthy: u32, is_ready: bool) -> bool {
        self.budget(budget)
            .allows(self.counts(budget), healthy, is_ready)
    }

    /// Returns whether the budget's limit is relative to the replica counts of its controllers.
    pub(crate) fn uses_scale(&self, budget: BudgetIndex) -> bool {
        self.budget(budget).object.spec.uses_scale()
    }

    /// Returns whether the budget's decisions depend on a replica count that is not in the input.
    pub(crate) fn depends_on_inferred_scale(&self, budget: BudgetIndex) -> bool {
        self.uses_scale(budget)
            && !self.budget(budget).object.spec.never_allows_disruption()
            && self
                .budget_pods(budget)
                .any(|pod| self.workload_of(pod).is_inferred)
    }

    /// Returns the operator that opens the pod's only budget.
    pub(crate) fn operator_of(&self, pod: PodIndex) -> Option<Operator> {
        match self.budgets.of(pod) {
            [budget] => self.operators[budget.0],
            _ => None,
        }
    }

    fn scale(&self, pod: PodIndex) -> Option<Scale> {
        let workload = self.has_facts[pod.0].then(|| self.workload_of(pod))?;
        let scale = Scale {
            controller: self.pod(pod).workload,
            replicas: workload.replicas,
        };
        (workload.kind != WorkloadKind::Pod).then_some(scale)
    }

    fn active_operator(&self, budget: &Budget) -> Option<Operator> {
        let has_standby = |primary: &PodIndex| {
            self.has_facts[primary.0]
                && self
                    .members(self.pod(*primary).workload)
                    .iter()
                    .any(|pod| pod != primary && self.pod(*pod).is_ready)
        };
        let operator = budget.object.operator()?;
        let profile = operator.profile();

        let is_installed = profile.workload.is_none_or(|name| {
            self.workloads
                .iter()
                .any(|workload| workload.name.contains(name))
        });
        let can_react = match profile.requirement {
            Requirement::None | Requirement::ReadyElsewhere => true,
            Requirement::ReadyStandby => budget.pods.iter().any(has_standby),
            Requirement::MovableStandby => budget
                .pods
                .iter()
                .any(|pod| has_standby(pod) || self.is_single_instance(*pod)),
        };
        (is_installed && can_react).then_some(operator)
    }

    pub(crate) fn is_single_instance(&self, pod: PodIndex) -> bool {
        self.has_facts[pod.0] && self.desired_pods(self.pod(pod).workload) == 1
    }
}
