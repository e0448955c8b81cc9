//! Applies Cluster Autoscaler's drainability rules to the pods of the model.

use belay_kube_rules::drainability::{Drainability, Facts, Settings, drainability};

use super::Cluster;
use crate::ids::PodId;

impl Cluster {
    pub fn drainability(&self, pod: PodId, settings: &Settings) -> Drainability {
        let pod = &self.pods[pod];
        let kind = pod.drain.controller_kind;
        let budgets = || self.pod_budgets.selecting(pod.shape);

        let facts = Facts {
            namespace: self.text(pod.namespace),
            controller_kind: kind.is_some().then(|| self.text(kind)),
            is_controller_missing: pod.drain.is_controller_missing,
            is_daemon: pod.drain.is_daemon,
            is_mirror: pod.drain.is_mirror,
            is_finished: pod.drain.is_finished,
            safe_to_evict: pod.drain.safe_to_evict,
            has_local_storage: pod.drain.local_volumes.is_some(),
            has_budget: budgets().next().is_some(),
            has_exhausted_budget: budgets().any(|budget| budget.status.is_exhausted),
            priority: pod.priority,
            created: pod.created.unwrap_or(self.now),
            overdue_at: pod.drain.overdue_at,
        };
        drainability(&facts, settings, self.now)
    }
}
