//! Charges candidates to the disruption budgets and minimum sizes while nodes are being chosen.

use crate::budget::Budgets;
use crate::context::PlanContext;

/// The remaining allowance of each limit while nodes are being chosen.
#[derive(Clone, Debug)]
pub(crate) struct RemainingBudget(Vec<u32>);

impl RemainingBudget {
    /// Returns whether the budgets allow removing this candidate too.
    pub(crate) fn allows(&self, context: &PlanContext<'_>, candidate: usize) -> bool {
        context.limits[candidate]
            .iter()
            .all(|limit| self.0[*limit] > 0)
    }

    /// Charges the candidate to its budgets. Returns false and changes nothing if they do not allow it.
    pub(crate) fn take(&mut self, context: &PlanContext<'_>, candidate: usize) -> bool {
        if !self.allows(context, candidate) {
            return false;
        }

        for limit in &context.limits[candidate] {
            self.0[*limit] -= 1;
        }
        true
    }

    /// Charges all candidates to their budgets. Returns false and changes nothing if they do not allow all of them.
    pub(crate) fn take_all(&mut self, context: &PlanContext<'_>, set: &[usize]) -> bool {
        let mut remaining = self.clone();
        for candidate in set {
            if !remaining.take(context, *candidate) {
                return false;
            }
        }

        *self = remaining;
        true
    }

    /// Selects candidates in order, skipping those that the budgets no longer allow.
    pub(crate) fn select_allowed(
        mut self,
        context: &PlanContext<'_>,
        candidates: impl IntoIterator<Item = usize>,
    ) -> Vec<usize> {
        let mut selected = Vec::new();
        for candidate in candidates {
            if self.take(context, candidate) {
                selected.push(candidate);
            }
        }
        selected
    }
}

impl Budgets {
    /// Returns the remaining allowance of each limit.
    pub(crate) fn remaining(&self) -> RemainingBudget {
        RemainingBudget(self.limits().iter().map(|limit| limit.left).collect())
    }
}
