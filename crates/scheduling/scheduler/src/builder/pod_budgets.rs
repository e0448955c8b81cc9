//! Builds the table of PodDisruptionBudgets.

use std::collections::BTreeMap;
use std::sync::Arc;

use belay_kube_rules::PodPhase;
use belay_kube_rules::eviction::Readiness;
use belay_kube_rules::pod_disruption_budget::BudgetStatus;
use belay_objects::PodDisruptionBudget;

use super::budget_causes::cause;
use super::interner::Interner;
use super::pod::PodEntry;
use super::qualified_name;
use crate::model::expression::LabelSelector;
use crate::model::pod_budget::{PodBudget, PodBudgets};
use crate::model::selector_index::SelectorIndex;
use crate::names::Names;

/// The PodDisruptionBudgets of the input.
#[derive(Clone, Debug, Default)]
pub(crate) struct Budgets {
    /// By namespace and name. Shared, because a plan keeps several copies of the builder.
    objects: BTreeMap<(String, String), Arc<PodDisruptionBudget>>,
}

impl Budgets {
    pub(super) fn add(&mut self, key: (String, String), budget: Arc<PodDisruptionBudget>) {
        self.objects.insert(key, budget);
    }

    /// Returns the PodDisruptionBudgets in the order of the model's table: sorted by namespace and name.
    pub(crate) fn to_vec(&self) -> Vec<PodDisruptionBudget> {
        self.objects
            .values()
            .map(|budget| (**budget).clone())
            .collect()
    }

    /// Finds the budgets that select each shape. An exhausted budget gets a cause if it selects one of the `pods` that
    /// is not terminating.
    pub(super) fn build_table(
        &self,
        interner: &mut Interner,
        pods: &[Arc<PodEntry>],
    ) -> PodBudgets {
        let mut all = Vec::with_capacity(self.objects.len());
        let mut selectors = Vec::with_capacity(self.objects.len());
        let mut by_label = SelectorIndex::new(&interner.shapes);
        for (index, object) in self.objects.values().enumerate() {
            let PodDisruptionBudget {
                metadata,
                spec,
                status,
            } = &**object;
            let namespace = interner.names.intern(&metadata.namespace);
            let name = interner.names.intern(&metadata.name);
            let selector = spec
                .selector
                .as_ref()
                .map(|selector| LabelSelector::from_object(&mut interner.names, selector));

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

        let mut by_shape = Vec::with_capacity(interner.shapes.len());
        for shape in &interner.shapes {
            let selects = |index: &usize| {
                selectors[*index]
                    .as_ref()
                    .is_some_and(|selector| selector.matches(&interner.names, &shape.labels))
            };
            let candidates = by_label.candidates(shape);
            by_shape.push(candidates.into_iter().filter(selects).collect());
        }

        let mut budgets = PodBudgets { all, by_shape };
        self.explain(&interner.names, &mut budgets, pods);
        budgets
    }

    /// Sets the cause of each exhausted budget that selects a pod.
    fn explain(&self, names: &Names, budgets: &mut PodBudgets, pods: &[Arc<PodEntry>]) {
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
                        .push(qualified_name(names, pod.namespace, pod.name));
                }
            }
        }

        for (index, object) in self.objects.values().enumerate() {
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
