//! Limits the steps of one evaluation.

use super::Failure;

/// The maximum number of steps per evaluation, which also bounds memory. A typical selector takes a few dozen steps. A
/// nested loop over the 32 attributes that a device can have uses half of the limit. Kubernetes allows a million of its
/// own cost units, but it evaluates only a few devices per pod, while a plan can evaluate every device in the cluster.
pub(super) const MAX_COST: usize = 20_000;

/// The number of steps used so far.
#[derive(Default)]
pub(super) struct Budget(usize);

impl Budget {
    /// Returns the cost of a string of this length. Copying 16 bytes takes less time and memory than one step.
    pub(super) fn string_cost(bytes: usize) -> usize {
        bytes / 16
    }

    #[inline]
    pub(super) fn spend(&mut self, steps: usize) -> Result<(), Failure> {
        self.0 = self.0.saturating_add(steps);
        if self.is_spent() {
            Err(Failure::TooCostly)
        } else {
            Ok(())
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.0 > MAX_COST
    }
}
