//! Evaluates a PodDisruptionBudget from its pods, because its status can be stale and changes during a drain.

use std::collections::BTreeMap;

use belay_kube_rules::eviction::{BudgetCheck, Controller, PodState, Readiness};
use belay_kube_rules::pod_disruption_budget::BudgetStatus;
use belay_objects::{IntOrText, PodDisruptionBudget};

use super::index::PodIndex;

/// A PodDisruptionBudget and the pods that it selects.
#[derive(Clone, Debug)]
pub struct Budget {
    pub object: PodDisruptionBudget,
    /// In ascending order.
    pub pods: Vec<PodIndex>,
}

/// The scale of a pod's controller.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// Any number that identifies the controller.
    pub controller: usize,
    /// `None` if the controller has no scale subresource.
    pub replicas: Option<u32>,
}

/// `status.expectedPods` and `status.desiredHealthy` of a budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BudgetCounts {
    pub expected: u32,
    pub desired_healthy: u32,
}

impl Budget {
    /// Computes the counts as the disruption controller does (`pkg/controller/disruption`, `getExpectedPodCount`).
    ///
    /// `scale` returns `None` for a pod without a controller. The result is `None` if the controller would report
    /// `SyncFailed`.
    pub fn counts(&self, scale: &dyn Fn(PodIndex) -> Option<Scale>) -> Option<BudgetCounts> {
        // Trust a reported `SyncFailed`, because its cause can be a finished pod that the model omits.
        if self.object.spec.uses_scale() && self.object.has_failed_to_sync() {
            return None;
        }

        let spec = &self.object.spec;
        let (expected, desired_healthy) = match (&spec.max_unavailable, &spec.min_available) {
            (Some(unavailable), _) => {
                let expected = self.expected_scale(scale)?;
                let max_unavailable = unavailable.parse()?.round_up(expected);
                (expected, expected.saturating_sub(max_unavailable))
            }
            (None, Some(available)) => {
                let expected = match available {
                    IntOrText::Int(_) => self.pods.len() as u32,
                    IntOrText::Text(_) => self.expected_scale(scale)?,
                };
                (expected, available.parse()?.round_up(expected))
            }
            (None, None) => (0, 0),
        };

        Some(BudgetCounts {
            expected,
            desired_healthy,
        })
    }

    /// Returns the budget's status while `healthy` of its pods are ready.
    pub fn status(&self, counts: Option<BudgetCounts>, healthy: u32) -> BudgetStatus {
        let has_surplus =
            counts.is_some_and(|counts| counts.expected > 0 && healthy > counts.desired_healthy);
        let desired_healthy = counts.map_or(0, |counts| counts.desired_healthy);
        let policy = &self.object.spec.unhealthy_pod_eviction_policy;
        BudgetStatus::new(has_surplus.into(), policy)
            .with_health(healthy.into(), desired_healthy.into())
    }

    /// Returns whether the Eviction API allows the eviction of a running pod, if `healthy` of the budget's pods are ready.
    pub fn allows(&self, counts: Option<BudgetCounts>, healthy: u32, is_ready: bool) -> bool {
        let readiness = if is_ready {
            Readiness::Ready
        } else {
            Readiness::NotReady
        };
        let pod = PodState {
            readiness,
            ..PodState::running(Controller::Custom)
        };

        let status = self.status(counts, healthy);
        pod.budget_denial(BudgetCheck::EvictionApi, [status])
            .is_none()
    }

    /// Returns the total scale of the pods' controllers. Pods without a controller are skipped.
    fn expected_scale(&self, scale: &dyn Fn(PodIndex) -> Option<Scale>) -> Option<u32> {
        let controllers: BTreeMap<usize, Option<u32>> = self
            .pods
            .iter()
            .filter_map(|pod| scale(*pod))
            .map(|one| (one.controller, one.replicas))
            .collect();

        let mut total: u32 = 0;
        for replicas in controllers.into_values() {
            total = total.saturating_add(replicas?);
        }
        Some(total)
    }
}
