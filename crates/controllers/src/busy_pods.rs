//! Which pods keep their nodes out of a plan because a busy rule finds them at work.

use belay_cluster::cache::index::Index;
use belay_cluster::clock::Clock;
use belay_cluster::watch::RuleHealth;

/// Tells them. Cheap to clone.
#[derive(Clone)]
pub struct BusyPods {
    /// The cache.
    pub index: Index,
    /// The watches of the rules.
    pub health: RuleHealth,
}

impl BusyPods {
    /// It is known which pods the rules govern; until then [`BusyPods::now`] may miss some.
    pub fn are_known(&self) -> bool {
        self.health.are_governed_pods_synced()
    }

    /// Their namespaces and names, sorted. It evaluates the rules for every governed pod, so it belongs on the planner's thread.
    pub fn now(&self) -> Vec<(String, String)> {
        let mut pods = self.index.busy_or_starting_pods(|rule| self.health.inputs_ready(rule).is_ok(), Clock::wall());
        pods.sort_unstable();
        pods
    }
}
