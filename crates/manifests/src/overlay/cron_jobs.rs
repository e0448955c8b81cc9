//! Closes the budgets that also select the pods of a CronJob.
//!
//! A Job's finished pods remain, and a Job has no scale subresource. The disruption controller then cannot count a budget
//! that needs the replica counts (`getExpectedScale` in `pkg/controller/disruption/disruption.go`).

use std::collections::BTreeMap;

use belay_objects::Object;

use super::{Merger, id_of_object};
use crate::change_set::CronJob;
use crate::manifest_object::ManifestId;

const SELECTED: &str = "the budget also selects the pods of a CronJob, so Kubernetes cannot count it after the first run. \
    Give those pods other labels, or use an integer minAvailable";

impl Merger {
    /// Call it after the budgets of the manifests were merged.
    pub(super) fn close_budgets_of(&mut self, jobs: &[CronJob]) {
        let budgets = self
            .existing
            .values()
            .chain(&self.rollout.objects)
            .filter_map(|object| match object {
                Object::PodDisruptionBudget(budget) => Some((id_of_object(object), budget.clone())),
                _ => None,
            });
        for (id, mut budget) in budgets.collect::<BTreeMap<ManifestId, _>>() {
            // If neither has changed, the budget's status already shows the effect.
            let is_selected = |job: &&CronJob| {
                job.manifest.id.namespace == id.namespace
                    && (!job.is_unchanged || self.changes.contains_key(&id))
                    && job
                        .manifest
                        .templates()
                        .any(|template| budget.spec.selects(&template.labels))
            };
            let Some(job) = jobs
                .iter()
                .find(is_selected)
                .filter(|_| budget.spec.uses_scale())
            else {
                continue;
            };
            self.change(&job.manifest.id).subjects.push(id.path());
            self.assume(&id, SELECTED);
            budget.fail_sync();
            self.rollout
                .objects
                .retain(|object| object.metadata().name != id.name || id_of_object(object) != id);
            self.rollout
                .objects
                .push(Object::PodDisruptionBudget(budget));
        }
    }
}
