//! Gives the pods of a custom resource the labels, budgets and Services that its operator maintains.

use std::collections::BTreeMap;

use belay_objects::{
    IntOrText, Kind, LabelSelector, Object, Pod, PodDisruptionBudget, RelatedKind, RelatedObject,
    Service, ServiceSpec,
};

use super::Merger;
use super::related::{id_of, new_metadata, owner};
use crate::manifest_object::{Manifest, ManifestId};
use crate::operators::{Companion, CompanionKind, assign_roles};

impl Merger {
    /// Adds the labels that the pod of the same name has, or otherwise those that all running pods share.
    pub(super) fn with_operator_labels(
        &self,
        workload: &ManifestId,
        mut pods: Vec<Pod>,
    ) -> Vec<Pod> {
        let running = self.pods.get(workload).map_or(&[][..], Vec::as_slice);
        assign_roles(&mut pods, running);
        let by_name: BTreeMap<_, _> = running
            .iter()
            .map(|pod| (&pod.metadata.name, &pod.metadata.labels))
            .collect();
        let shared = super::pods::shared_labels(running);
        for Pod { metadata, .. } in &mut pods {
            for (key, value) in by_name.get(&metadata.name).copied().unwrap_or(&shared) {
                metadata
                    .labels
                    .entry(key.clone())
                    .or_insert_with(|| value.clone());
            }
        }
        pods
    }

    /// Creates, updates and deletes the companions of a custom resource.
    pub(super) fn merge_companions(&mut self, manifest: &Manifest, is_deleted: bool) {
        let resource = &manifest.id;
        for Companion {
            name,
            selector,
            kind,
        } in manifest.companions.iter().cloned()
        {
            match kind {
                // A Service without pods has no effect, so it can remain.
                CompanionKind::Service if is_deleted || !self.changes.contains_key(resource) => {}
                CompanionKind::Service => {
                    let id = id_of(RelatedKind::Service, &resource.namespace, &name);
                    let service = Service {
                        metadata: new_metadata(&id),
                        spec: ServiceSpec {
                            selector,
                            ..ServiceSpec::default()
                        },
                    };
                    self.related
                        .objects
                        .entry(id)
                        .or_insert(RelatedObject::Service(Box::new(service)));
                }
                CompanionKind::Budget { min_available } => {
                    let selector = LabelSelector {
                        match_labels: selector,
                        ..LabelSelector::default()
                    };
                    self.merge_budget(
                        resource,
                        &name,
                        selector,
                        min_available.filter(|_| !is_deleted),
                    );
                }
            }
        }
    }

    fn merge_budget(
        &mut self,
        resource: &ManifestId,
        name: &str,
        selector: LabelSelector,
        min_available: Option<i32>,
    ) {
        const KIND: Kind = Kind::PodDisruptionBudget;
        let id = ManifestId::new((KIND.group(), KIND.name()), &resource.namespace, name);
        let old = match self.existing.get(&id) {
            Some(Object::PodDisruptionBudget(budget)) => Some(PodDisruptionBudget::clone(budget)),
            _ => None,
        };
        let min_available = min_available.map(IntOrText::Int);
        if old
            .as_ref()
            .and_then(|budget| budget.spec.min_available.as_ref())
            == min_available.as_ref()
        {
            return;
        }
        let mut budget = old.unwrap_or_else(|| {
            let mut budget = PodDisruptionBudget {
                metadata: new_metadata(&id),
                ..PodDisruptionBudget::default()
            };
            budget.metadata.owner_references.push(owner(resource));
            budget.spec.selector = Some(selector);
            budget
        });
        // A user's own budget can have the same name.
        if budget
            .metadata
            .owner_references
            .iter()
            .any(|owner| owner.kind == resource.kind)
        {
            self.change(resource).subjects.push(id.path());
            let list = if min_available.is_some() {
                &mut self.rollout.objects
            } else {
                &mut self.removed
            };
            budget.spec.min_available = min_available;
            list.push(budget.into());
        }
    }
}
