//! PodDisruptionBudgets, to the extent that they prevent a node from being emptied.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use belay_core::eviction::{BudgetCheck, Controller, PodState, Readiness};
use belay_core::pod_disruption_budget::{Blocked, BudgetStatus};
use jiff::Timestamp;

use super::PodName;
use super::pods::{KnownPod, Labels};

/// A function that returns whether a PodDisruptionBudget's selector matches a pod's labels.
pub type Selects = Arc<dyn Fn(&Labels) -> bool + Send + Sync>;

/// A PodDisruptionBudget.
#[derive(Clone)]
pub struct Budget {
    /// `metadata.namespace`.
    pub namespace: Arc<str>,
    /// `metadata.name`.
    pub name: Arc<str>,
    /// `metadata.creationTimestamp`.
    pub created: Timestamp,
    /// `spec.selector` as text, used to detect changes.
    pub selector: Box<str>,
    /// The compiled selector.
    pub selects: Selects,
    /// When `status.disruptionsAllowed` became 0. `None` while disruptions are allowed.
    pub exhausted_since: Option<Timestamp>,
    /// Whether unready pods can always be evicted: either `spec.unhealthyPodEvictionPolicy` is `AlwaysAllow`, or the
    /// desired number of pods is healthy.
    pub lets_unready_go: bool,
}

impl Budget {
    /// Compares only the fields that affect ranking.
    fn is_equivalent(&self, other: &Self) -> bool {
        let key = |budget: &Self| {
            (
                budget.created,
                budget.exhausted_since,
                budget.lets_unready_go,
            )
        };
        self.selector == other.selector && key(self) == key(other)
    }
}

impl fmt::Debug for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Budget")
            .field("name", &format_args!("{}/{}", self.namespace, self.name))
            .field("selector", &self.selector)
            .field("exhausted_since", &self.exhausted_since)
            .finish_non_exhaustive()
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Budgets(HashMap<Arc<str>, BTreeMap<Arc<str>, Budget>>);

impl Budgets {
    /// Inserts or updates a budget. Returns its old and new selectors, or none if nothing relevant changed.
    pub(super) fn insert(&mut self, budget: Budget) -> Vec<Selects> {
        let by_name = self.0.entry(budget.namespace.clone()).or_default();
        if by_name
            .get(&budget.name)
            .is_some_and(|previous| previous.is_equivalent(&budget))
        {
            return Vec::new();
        }
        let new_selector = Arc::clone(&budget.selects);
        let previous = by_name.insert(budget.name.clone(), budget);
        previous
            .map(|previous| previous.selects)
            .into_iter()
            .chain([new_selector])
            .collect()
    }

    /// Removes a budget and returns its selector.
    pub(super) fn remove(&mut self, namespace: &str, name: &str) -> Vec<Selects> {
        let Some(by_name) = self.0.get_mut(namespace) else {
            return Vec::new();
        };
        let removed = by_name.remove(name).map(|gone| gone.selects);
        if by_name.is_empty() {
            self.0.remove(namespace);
        }
        removed.into_iter().collect()
    }

    pub(super) fn names(&self) -> Vec<PodName> {
        let namespaces = self.0.iter();
        namespaces
            .flat_map(|(namespace, by_name)| {
                by_name.keys().map(|name| (namespace.clone(), name.clone()))
            })
            .collect()
    }

    /// Returns since when PodDisruptionBudgets have blocked the pod's eviction, if they do.
    pub(super) fn blocked_since(&self, known: &KnownPod) -> Option<Timestamp> {
        let pod = &known.pod;
        let by_name = self.0.get(&pod.namespace)?;
        let covering: Vec<&Budget> = by_name
            .values()
            .filter(|budget| (budget.selects)(&known.labels))
            .collect();
        let status = |budget: &&Budget| BudgetStatus {
            is_exhausted: budget.exhausted_since.is_some(),
            always_allows_unready: budget.lets_unready_go,
            has_desired_healthy: budget.lets_unready_go,
        };
        let state = PodState {
            phase: pod.phase,
            readiness: if pod.is_ready() {
                Readiness::Ready
            } else {
                Readiness::NotReady
            },
            is_terminating: pod.terminating,
            ..PodState::pending(Controller::Custom)
        };
        let since =
            match state.budget_denial(BudgetCheck::EvictionApi, covering.iter().map(status))? {
                Blocked::Exhausted => covering.first()?.exhausted_since?,
                // Blocked since the second budget was created.
                Blocked::SeveralBudgets => {
                    let mut created: Vec<Timestamp> =
                        covering.iter().map(|budget| budget.created).collect();
                    created.sort_unstable();
                    created[1]
                }
            };
        Some(since.max(pod.created))
    }
}
