//! The PodDisruptionBudgets, which decide what the default policy must add.

use belay_holds::policy::{Budget, BudgetEffect};
use belay_holds::view::DeploymentView;
use kube::core::{Selector, SelectorExt as _};

use super::changes::{Affected, Indexed};
use super::{Index, NamespacedMap, State, insert, remove};
use crate::project::selectors::SelectingBudget;

#[derive(Default)]
pub(super) struct Budgets {
    by_name: NamespacedMap<(Selector, Budget)>,
    /// A watch has started, and has not listed the budgets yet.
    is_pending: bool,
}

impl Budgets {
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Classifies the budgets that select the labels of the workload's pod template. The workload has `pods` pods.
    pub(super) fn effect_on(&self, deployment: &DeploymentView, pods: usize) -> BudgetEffect {
        if self.is_pending {
            return BudgetEffect::Unknown;
        }
        let Some(in_namespace) = self.by_name.get(deployment.namespace.as_str()) else {
            return BudgetEffect::None;
        };

        let labels = deployment.pod_label_map();
        let selecting: Vec<Budget> = in_namespace
            .values()
            .filter(|(selector, _)| selector.matches(&labels))
            .map(|(_, budget)| *budget)
            .collect();
        let pods = u32::try_from(pods).unwrap_or(u32::MAX);
        BudgetEffect::of(&selecting, deployment.replicas.unsigned_abs(), pods)
    }
}

impl Index {
    /// Treats the budgets as unknown until they are listed.
    pub fn expect_budgets(&self) {
        self.change(|state, _| state.budgets.is_pending = true);
    }
}

impl Indexed for SelectingBudget {
    fn clear(state: &mut State) {
        state.budgets = Budgets::default();
    }

    fn put(self, state: &mut State, affected: &mut Affected) {
        let Some(selector) = self.selector.clone() else {
            return self.take(state, affected);
        };

        // Most updates change only the number of healthy pods.
        let entry = (selector, self.budget);
        let before = insert(
            &mut state.budgets.by_name,
            &self.namespace,
            &self.name,
            entry.clone(),
        );
        if before != Some(entry) {
            affected.add_workloads_in_handover(state, Some(&self.namespace));
        }
    }

    fn take(self, state: &mut State, affected: &mut Affected) {
        remove(&mut state.budgets.by_name, &self.namespace, &self.name);
        affected.add_workloads_in_handover(state, Some(&self.namespace));
    }

    fn enqueue_for_relist(state: &State, affected: &mut Affected) {
        affected.add_workloads_in_handover(state, None);
    }
}
