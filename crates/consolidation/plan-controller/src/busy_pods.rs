//! Lists the pods that exclude their nodes from consolidation because a busy rule reports them as busy.

use belay_cache::index::Index;
use belay_cache::rule_health::RuleHealth;
use belay_client::clock::Clock;

/// A handle for listing busy pods. Cheap to clone.
#[derive(Clone)]
pub struct BusyPods {
    pub index: Index,
    /// Health of the watches that busy rules need.
    pub health: RuleHealth,
}

impl BusyPods {
    /// Returns whether the watches of governed pods have synced. Until then, [`BusyPods::list`] may miss pods.
    pub fn is_synced(&self) -> bool {
        self.health.are_governed_pods_synced()
    }

    /// Returns the sorted namespaces and names of busy or starting pods.
    ///
    /// This evaluates the rules for every governed pod, so call it on the planner's thread.
    pub fn list(&self) -> Vec<(String, String)> {
        let mut pods = self
            .index
            .busy_or_starting_pods(|rule| self.health.inputs_ready(rule).is_ok(), Clock::wall());
        pods.sort_unstable();
        pods
    }
}
