//! The state of a PodDisruptionBudget. [`crate::eviction::PodState::budget_denial`] applies it to a pod.

/// The state of a PodDisruptionBudget that affects evictions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BudgetStatus {
    /// The budget allows no disruptions.
    pub is_exhausted: bool,
    /// `spec.unhealthyPodEvictionPolicy` is `AlwaysAllow`.
    pub always_allows_unready: bool,
    /// The budget requires healthy pods and has enough of them, so the API server evicts pods that are not ready.
    pub has_desired_healthy: bool,
}

impl BudgetStatus {
    /// Reads `status.disruptionsAllowed` and `spec.unhealthyPodEvictionPolicy`.
    pub fn new(disruptions_allowed: i32, unhealthy_pod_eviction_policy: &str) -> Self {
        Self {
            is_exhausted: disruptions_allowed <= 0,
            always_allows_unready: unhealthy_pod_eviction_policy == "AlwaysAllow",
            has_desired_healthy: false,
        }
    }

    /// Adds `status.currentHealthy` and `status.desiredHealthy` (Kubernetes `pkg/registry/core/pod/storage/eviction.go`).
    #[must_use]
    pub fn with_health(self, current: i64, desired: i64) -> Self {
        Self {
            has_desired_healthy: desired > 0 && current >= desired,
            ..self
        }
    }
}

/// The reason that a pod cannot be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocked {
    /// The pod's only budget allows no disruptions.
    Exhausted,
    /// Several budgets select the pod. The API server rejects such evictions, regardless of what the budgets allow.
    SeveralBudgets,
}

/// Returns why a pod that these budgets select cannot be evicted. `exempts` is whether a budget does not apply to it.
pub(crate) fn blocks(
    budgets: impl IntoIterator<Item = BudgetStatus>,
    exempts: impl FnOnce(BudgetStatus) -> bool,
) -> Option<Blocked> {
    let mut budgets = budgets.into_iter();
    let budget = budgets.next()?;
    if budgets.next().is_some() {
        return Some(Blocked::SeveralBudgets);
    }

    let is_blocked = budget.is_exhausted && !exempts(budget);
    is_blocked.then_some(Blocked::Exhausted)
}
