//! The health of the watches that busy rules need.

use belay_client::watch::Health;

/// The watches that busy rules need.
#[derive(Clone, Debug, Default)]
pub struct RuleHealth {
    /// The watch of each rule's selected pods, by rule index.
    pub pods: Vec<Health>,
    /// The watches of the other objects that each rule reads, by rule index.
    pub inputs: Vec<Vec<Health>>,
}

impl RuleHealth {
    /// Returns whether the pod watches of all rules have synced.
    pub fn are_governed_pods_synced(&self) -> bool {
        self.pods.iter().all(Health::is_synced)
    }

    /// Returns a one-line error until the input watches of this rule have synced.
    pub fn inputs_ready(&self, rule: usize) -> Result<(), String> {
        self.inputs_of(rule).iter().try_for_each(Health::ready)
    }

    /// Like [`Self::inputs_ready`], but also returns the error of a watch that has synced and now keeps failing.
    pub fn inputs_current(&self, rule: usize) -> Result<(), String> {
        self.inputs_ready(rule)?;

        for watch in self.inputs_of(rule) {
            if watch.persistent_error().is_some()
                && let Some(error) = watch.stale_error()
            {
                return Err(error);
            }
        }
        Ok(())
    }

    fn inputs_of(&self, rule: usize) -> &[Health] {
        self.inputs.get(rule).map_or(&[], Vec::as_slice)
    }
}
