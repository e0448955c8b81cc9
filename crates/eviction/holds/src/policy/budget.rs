//! Classifies a workload's PodDisruptionBudgets for the default policy, which adds only what they lack.

#[cfg(test)]
mod tests;

use super::{Settings, Unsupported};
use crate::view::IntOrPercent;

/// A PodDisruptionBudget that selects a workload's pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    pub limit: BudgetLimit,
    /// `status.expectedPods`, or 0 if that is unknown.
    pub expected_pods: u32,
}

/// The limit in a budget's spec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BudgetLimit {
    MinAvailable(IntOrPercent),
    MaxUnavailable(IntOrPercent),
}

impl BudgetLimit {
    /// Returns the limit of a spec. A spec without a limit requires no healthy pod.
    pub fn new(min_available: Option<IntOrPercent>, max_unavailable: Option<IntOrPercent>) -> Self {
        match max_unavailable {
            Some(limit) => Self::MaxUnavailable(limit),
            None => Self::MinAvailable(min_available.unwrap_or(IntOrPercent::Percent(0))),
        }
    }
}

/// What a workload's budgets do during a drain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BudgetEffect {
    /// No budget keeps a pod of this workload.
    #[default]
    None,
    /// The API server never allows the eviction of the last healthy pod.
    KeepsLastPod,
    /// `minAvailable` denies every eviction unless the workload has an additional pod.
    NeedsExtraPod,
    /// `maxUnavailable` is 0, with which an owner asks to be contacted before any eviction (Kubernetes documentation,
    /// "Specifying a Disruption Budget for your Application").
    Forbids,
    /// The budgets cannot be read.
    Unknown,
}

impl BudgetEffect {
    /// Classifies the budgets that select the pods of a workload with this many replicas. `pods` also counts its additional
    /// and terminating pods.
    pub fn of(budgets: &[Budget], replicas: u32, pods: u32) -> Self {
        let forbids = |budget: &Budget| matches!(budget.limit, BudgetLimit::MaxUnavailable(limit) if limit.is_zero());
        match budgets {
            [] => Self::None,
            _ if budgets.iter().any(forbids) => Self::Forbids,
            [budget] => Self::of_one(*budget, replicas, pods),
            // The API server rejects the eviction of a pod with several budgets.
            _ => Self::KeepsLastPod,
        }
    }

    fn of_one(budget: Budget, replicas: u32, pods: u32) -> Self {
        let expected = budget.expected_pods.max(replicas);
        let desired_healthy = match budget.limit {
            BudgetLimit::MinAvailable(limit) => limit.round_up(expected),
            BudgetLimit::MaxUnavailable(limit) => expected.saturating_sub(limit.round_up(expected)),
        };

        // With an integer `minAvailable`, the expected pods include additional and terminating pods. Subtracting them
        // keeps the result the same during a handover.
        let other_pods = expected.saturating_sub(pods.max(replicas));
        let needs_all = desired_healthy == expected || desired_healthy == replicas + other_pods;
        if matches!(budget.limit, BudgetLimit::MinAvailable(_)) && needs_all {
            return Self::NeedsExtraPod;
        }

        // The pods of other workloads can satisfy a shared budget.
        if desired_healthy > other_pods {
            Self::KeepsLastPod
        } else {
            Self::None
        }
    }

    /// Checks that the budgets allow a handover. Only the default policy has no user who could confirm one.
    pub fn check(self, settings: &Settings) -> Result<(), Unsupported> {
        match self {
            Self::Forbids if settings.is_default_policy() => Err(Unsupported::ZeroBudget),
            Self::Unknown if settings.is_default_policy() => Err(Unsupported::BudgetsUnknown),
            _ => Ok(()),
        }
    }
}
