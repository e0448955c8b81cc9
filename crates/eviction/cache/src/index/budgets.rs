//! The PodDisruptionBudgets, which decide what the default policy must add.
//!
//! A review evaluates the budgets of every protected pod on its node, and a namespace can have thousands. Each budget is
//! therefore indexed by a label that its selector requires, and a workload checks only the budgets under its own labels.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasher as _;

use belay_holds::policy::{Budget, BudgetEffect};
use belay_holds::view::{DeploymentView, PackedLabels};
use kube::core::{Expression, Selector, SelectorExt as _};

use super::changes::{Affected, Indexed};
use super::{Index, NamespacedMap, State, add_to_set, get, insert, remove, remove_from_set};
use crate::project::selectors::SelectingBudget;

/// What a pod must have for a selector to match it.
#[derive(Clone, Copy, Hash)]
enum Requirement<'a> {
    Label(&'a str, &'a str),
    Key(&'a str),
    /// The selector is empty, or only excludes pods.
    Nothing,
}

/// The hash of a namespace and a [`Requirement`]. Unlike a key of strings, it needs no allocation.
type Bucket = u64;

struct IndexedBudget {
    selector: Selector,
    budget: Budget,
    /// A matching pod meets the requirement of exactly one of these.
    buckets: Vec<Bucket>,
}

#[derive(Default)]
pub(super) struct Budgets {
    by_name: NamespacedMap<IndexedBudget>,
    /// The default hasher would cost more than the rest of a lookup.
    names_by_bucket: HashMap<Bucket, BTreeSet<Box<str>>, foldhash::quality::RandomState>,
    /// A watch has started, and has not listed the budgets yet.
    is_pending: bool,
}

impl Budgets {
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.by_name.is_empty() && self.names_by_bucket.is_empty()
    }

    /// Classifies the budgets that select the labels of the workload's pod template. The workload has `pods` pods.
    pub(super) fn effect_on(&self, deployment: &DeploymentView, pods: usize) -> BudgetEffect {
        if self.is_pending {
            return BudgetEffect::Unknown;
        }
        let labels = deployment
            .pod_labels
            .iter()
            .map(|(key, value)| (&**key, &**value));
        let candidates = self.candidates(&deployment.namespace, labels);
        if candidates.is_empty() {
            return BudgetEffect::None;
        }

        let labels = deployment.pod_label_map();
        let selecting: Vec<Budget> = candidates
            .into_iter()
            .filter(|candidate| candidate.selector.matches(&labels))
            .map(|candidate| candidate.budget)
            .collect();
        let pods = u32::try_from(pods).unwrap_or(u32::MAX);
        BudgetEffect::of(&selecting, deployment.replicas.unsigned_abs(), pods)
    }

    /// Returns whether a budget selects the pods with these labels.
    pub(super) fn selects(&self, namespace: &str, labels: &PackedLabels) -> bool {
        let candidates = self.candidates(namespace, labels.iter());
        candidates
            .iter()
            .any(|it| it.selector.matches(&labels.to_map()))
    }

    /// Returns the budgets that can select the pods with these labels.
    fn candidates<'a>(
        &self,
        namespace: &str,
        labels: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Vec<&IndexedBudget> {
        let Some(in_namespace) = self.by_name.get(namespace) else {
            return Vec::new();
        };

        labels
            .flat_map(|(key, value)| [Requirement::Label(key, value), Requirement::Key(key)])
            .chain([Requirement::Nothing])
            .filter_map(|met| self.names_by_bucket.get(&self.bucket(namespace, met)))
            .flatten()
            .filter_map(|name| in_namespace.get(name))
            .collect()
    }

    fn bucket(&self, namespace: &str, requirement: Requirement<'_>) -> Bucket {
        let hasher = self.names_by_bucket.hasher();
        hasher.hash_one((namespace, requirement))
    }

    /// Returns the buckets of the selector's rarest requirement. All budgets of a Helm release can share a label.
    fn buckets_for(&self, namespace: &str, selector: &Selector) -> Vec<Bucket> {
        let occupancy = |buckets: &Vec<Bucket>| -> usize {
            let sets = buckets
                .iter()
                .filter_map(|bucket| self.names_by_bucket.get(bucket));
            sets.map(BTreeSet::len).sum()
        };

        let expressions = selector.clone().into_iter();
        expressions
            .filter_map(|expression| self.buckets_of(namespace, &expression))
            .min_by_key(occupancy)
            .unwrap_or_else(|| vec![self.bucket(namespace, Requirement::Nothing)])
    }

    /// Returns one bucket for each way to match the expression, or `None` if a pod without labels matches it.
    fn buckets_of(&self, namespace: &str, expression: &Expression) -> Option<Vec<Bucket>> {
        let of_label = |key, value| self.bucket(namespace, Requirement::Label(key, value));
        match expression {
            Expression::Equal(key, value) => Some(vec![of_label(key, value)]),
            Expression::In(key, values) => {
                Some(values.iter().map(|value| of_label(key, value)).collect())
            }
            Expression::Exists(key) => Some(vec![self.bucket(namespace, Requirement::Key(key))]),
            Expression::NotEqual(..) | Expression::NotIn(..) | Expression::DoesNotExist(_) => None,
        }
    }

    /// Stores a budget that is not stored yet, unless it selects no pod.
    fn add(&mut self, object: SelectingBudget) {
        let Some(selector) = object.selector else {
            return;
        };

        let buckets = self.buckets_for(&object.namespace, &selector);
        for bucket in &buckets {
            add_to_set(&mut self.names_by_bucket, *bucket, object.name.clone());
        }
        let indexed = IndexedBudget {
            selector,
            budget: object.budget,
            buckets,
        };
        insert(&mut self.by_name, &object.namespace, &object.name, indexed);
    }

    /// Removes a budget, and returns its selector.
    fn remove(&mut self, namespace: &str, name: &str) -> Option<Selector> {
        let removed = remove(&mut self.by_name, namespace, name)?;
        for bucket in &removed.buckets {
            remove_from_set(&mut self.names_by_bucket, bucket, name);
        }
        Some(removed.selector)
    }
}

impl Index {
    /// Treats the budgets as unknown until they are listed.
    pub fn expect_budgets(&self) {
        self.change(|state, _| state.budgets.is_pending = true);
    }
}

impl State {
    /// Enqueues the workloads with a handover in progress whose pods a budget's selector matches.
    fn enqueue_selected(&self, namespace: &str, selector: &Selector, affected: &mut Affected) {
        let selected = self
            .workloads_in_handover()
            .filter(|key| *key.namespace == *namespace)
            .filter(|key| {
                self.deployment(key)
                    .is_some_and(|deployment| selector.matches(&deployment.pod_label_map()))
            });
        affected.workloads.extend(selected.cloned());
    }
}

impl Indexed for SelectingBudget {
    fn clear(state: &mut State) {
        state.budgets = Budgets::default();
    }

    fn put(self, state: &mut State, affected: &mut Affected) {
        // Most updates change only the number of healthy pods.
        let cached = get(&state.budgets.by_name, &self.namespace, &self.name);
        if cached.is_some_and(|cached| {
            cached.budget == self.budget && Some(&cached.selector) == self.selector.as_ref()
        }) {
            return;
        }

        let mut selectors = Vec::from_iter(state.budgets.remove(&self.namespace, &self.name));
        selectors.extend(self.selector.clone());
        selectors.dedup();
        for selector in &selectors {
            state.enqueue_selected(&self.namespace, selector, affected);
        }
        state.budgets.add(self);
    }

    fn take(self, state: &mut State, affected: &mut Affected) {
        if let Some(selector) = state.budgets.remove(&self.namespace, &self.name) {
            state.enqueue_selected(&self.namespace, &selector, affected);
        }
    }

    fn enqueue_for_relist(state: &State, affected: &mut Affected) {
        affected.add_workloads_in_handover(state, None);
    }

    /// Enqueues all workloads once, instead of matching each of them against each budget under the write lock.
    fn replace(objects: Vec<Self>, state: &mut State, affected: &mut Affected) {
        Self::clear(state);
        for object in objects {
            // A dump can list a budget twice.
            state.budgets.remove(&object.namespace, &object.name);
            state.budgets.add(object);
        }
        Self::enqueue_for_relist(state, affected);
    }
}
