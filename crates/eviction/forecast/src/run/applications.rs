//! Warns if the drains leave an application of several StatefulSets without a ready pod.

use belay_messages::wording::list_at_most;
use belay_messages::{Warning, WarningReason};

use super::Run;

impl Run<'_> {
    /// Records the workload's application as lost if none of its StatefulSets has a ready pod.
    pub(super) fn check_application(&mut self, workload: usize) {
        let applications = &self.inventory.applications;
        let Some(position) = applications.position(workload) else {
            return;
        };
        let sets = &applications.all()[position];
        if sets.iter().all(|set| self.health.ready_pods(*set) == 0) {
            self.shortages.lost_applications.insert(position);
        }
    }

    /// Returns a warning for each lost application. Each StatefulSet has its own finding, so this needs no further
    /// consent.
    pub(crate) fn application_warnings(&self) -> impl Iterator<Item = Warning> {
        let inventory = self.inventory;
        self.shortages.lost_applications.iter().map(|position| {
            let sets: Vec<String> = inventory.applications.all()[*position]
                .iter()
                .map(|set| inventory.workloads[*set].id().to_string())
                .collect();
            let message = format!(
                "These StatefulSets share a Service, and all their pods are down at the same time: {}. Run them on \
                 different nodes, and drain one of those nodes at a time.",
                list_at_most(&sets, 3)
            );
            Warning::new(WarningReason::ApplicationDown, message).with_objects(sets)
        })
    }
}
