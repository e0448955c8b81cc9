//! Builds the table of PodDisruptionBudgets.

use std::collections::BTreeMap;
use std::sync::Arc;

use belay_kube_rules::PodPhase;
use belay_kube_rules::eviction::Readiness;
use belay_kube_rules::pod_disruption_budget::BudgetStatus;
use belay_objects::PodDisruptionBudget;

use super::budget_causes::cause;
use super::pod::PodEntry;
use super::{Builder, qualified_name};
use crate::model::expression::LabelSelector;
use crate::model::pod_budget::{PodBudget, PodBudgets};
use crate::model::selector_index::SelectorIndex;

impl Builder {
    /// Finds the budgets that select each shape. An exhausted budget gets a cause if it selects one of the `pods` that
    /// is not terminating.
    pub(super) fn pod_budgets(&mut self, pods: &[Arc<PodEntry>]) -> PodBudgets {
        let mut all = Vec::with_capacity(self.budgets.len());
        let mut selectors = Vec::with_capacity(self.budgets.len());
        let mut by_label = SelectorIndex::new(&self.shapes);
        for (index, object) in self.budgets.values().enumerate() {
            let PodDisruptionBudget {
                metadata,
                spec,
                status,
            } = &**object;
            let namespace = self.names.intern(&metadata.namespace);
            let name = self.names.intern(&metadata.name);
            let selector = spec
                .selector
                .as_ref()
                .map(|selector| LabelSelector::from_object(&mut self.names, selector));

            all.push(PodBudget {
                name,
                has_empty_selector: selector
                    .as_ref()
                    .is_some_and(|selector| selector.0.is_empty()),
                disruptions_allowed: status.disruptions_allowed,
                status: BudgetStatus::new(
                    status.disruptions_allowed,
                    &spec.unhealthy_pod_eviction_policy,
                ),
                never_allows_disruption: spec.never_allows_disruption(),
                operator: object.operator(),
                cause: None,
            });

            if let Some(selector) = &selector {
                by_label.insert(Some(namespace), selector, index);
            }
            selectors.push(selector);
        }

        let mut by_shape = Vec::with_capacity(self.shapes.len());
        for shape in &self.shapes {
            let selects = |index: &usize| {
                selectors[*index]
                    .as_ref()
                    .is_some_and(|selector| selector.matches(&self.names, &shape.labels))
            };
            let candidates = by_label.candidates(shape);
            by_shape.push(candidates.into_iter().filter(selects).collect());
        }

        let mut budgets = PodBudgets { all, by_shape };
        self.explain_budgets(&mut budgets, pods);
        budgets
    }

    /// Sets the cause of each exhausted budget that selects a pod.
    fn explain_budgets(&self, budgets: &mut PodBudgets, pods: &[Arc<PodEntry>]) {
        let mut by_budget: BTreeMap<usize, SelectedPods> = BTreeMap::new();
        for pod in pods.iter().filter(|pod| !pod.eviction.is_terminating) {
            let is_unready = pod.eviction.readiness == Readiness::NotReady
                || pod.eviction.phase == PodPhase::Pending;
            let selecting = budgets.by_shape[pod.shape as usize].iter();
            for index in selecting.filter(|index| budgets.all[**index].status.is_exhausted) {
                let selected = by_budget.entry(*index).or_default();
                selected.count += 1;
                if is_unready {
                    selected
                        .unready
                        .push(qualified_name(&self.names, pod.namespace, pod.name));
                }
            }
        }

        for (index, object) in self.budgets.values().enumerate() {
            if let Some(mut selected) = by_budget.remove(&index) {
                selected.unready.sort_unstable();
                budgets.all[index].cause = Some(cause(object, selected.count, &selected.unready));
            }
        }
    }
}

/// The pods that a budget selects, except terminating ones.
#[derive(Default)]
struct SelectedPods {
    count: u32,
    /// `NAMESPACE/NAME` of each pod that is not ready.
    unready: Vec<String>,
}
