//! Reads a workload from the API or from a snapshot, and retains what Belay reads of its kind.

use std::mem::take;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::full_meta::FullMeta;
use super::template::{
    HandoverSpec, Named, TemplateBody, TemplateContainer, WorkloadTemplate, WorkloadTemplateMeta,
};
use super::{Workload, WorkloadSpec, WorkloadStatus};
use crate::or_default;
use crate::pod::PodSpec;
use crate::pod_affinity::{LabelSelector, PodAffinity};
use crate::related_kind::RelatedKind;

/// A workload as it appears in the input. `S` is the type of its template's `spec`.
#[derive(Deserialize)]
#[serde(bound = "S: Deserialize<'de> + Default")]
struct FullWorkload<S> {
    #[serde(default)]
    metadata: FullMeta,
    #[serde(default, deserialize_with = "or_default")]
    spec: WorkloadSpec<FullTemplate<S>>,
    #[serde(default, deserialize_with = "or_default")]
    status: WorkloadStatus,
}

#[derive(Default, Deserialize)]
struct FullTemplate<S> {
    metadata: Option<WorkloadTemplateMeta>,
    /// Only a snapshot has this field and the next.
    containers: Option<Vec<Named>>,
    volumes: Option<Vec<Named>>,
    spec: Option<S>,
}

/// A template's `spec`, split into what is retained.
struct SpecParts {
    containers: Vec<Named>,
    volumes: Vec<Named>,
    body: TemplateBody,
}

impl SpecParts {
    /// In a snapshot, the containers in a Deployment's template have no names.
    fn has_names(&self) -> bool {
        self.containers
            .first()
            .is_some_and(|first| !first.name.is_empty())
    }
}

impl From<HandoverSpec> for SpecParts {
    fn from(mut spec: HandoverSpec) -> Self {
        spec.volumes = spec.mounted_volumes().collect();
        let volumes = spec
            .volumes
            .iter_mut()
            .map(|volume| Named {
                name: take(&mut volume.name),
            })
            .collect();
        spec.volumes.retain(|volume| {
            volume.persistent_volume_claim.is_some() || volume.is_writable_and_persistent()
        });

        let containers = spec
            .containers
            .iter_mut()
            .chain(&mut take(&mut spec.init_containers))
            .map(TemplateContainer::reduce)
            .collect();

        let affinity = &mut spec.affinity;
        affinity.node_affinity.preferred.clear();
        affinity.pod_affinity.preferred.clear();
        affinity.pod_anti_affinity = PodAffinity::default();

        Self {
            containers,
            volumes,
            body: TemplateBody::Handover(Box::new(spec)),
        }
    }
}

impl From<PodSpec> for SpecParts {
    fn from(spec: PodSpec) -> Self {
        let containers = spec
            .containers
            .iter()
            .chain(&spec.init_containers)
            .map(|container| Named {
                name: container.name.clone(),
            })
            .collect();
        let volumes = spec
            .volumes
            .iter()
            .map(|volume| Named {
                name: volume.name.clone(),
            })
            .collect();

        Self {
            containers,
            volumes,
            body: TemplateBody::Pod(Box::new(spec)),
        }
    }
}

impl<S: Into<SpecParts>> FullTemplate<S> {
    fn into_template(self) -> WorkloadTemplate {
        let mut template = WorkloadTemplate {
            metadata: self.metadata.unwrap_or_default(),
            containers: self.containers,
            volumes: self.volumes,
            spec: TemplateBody::Omitted,
        };

        if let Some(spec) = self.spec {
            let parts: SpecParts = spec.into();
            if parts.has_names() {
                template.containers = Some(parts.containers);
                template.volumes = Some(parts.volumes);
            }
            template.spec = parts.body;
        }

        template
    }
}

impl<S: Into<SpecParts>> FullWorkload<S> {
    fn into_workload(self) -> Workload {
        let Self {
            mut metadata,
            spec,
            status,
        } = self;

        Workload {
            generation: metadata.generation,
            applied: metadata.take_applied(),
            metadata: metadata.into_meta(),
            spec: spec.map_template(FullTemplate::into_template),
            status,
        }
    }
}

impl Workload {
    /// Reads a workload of this kind.
    pub(crate) fn read<'de, D: Deserializer<'de>>(
        kind: RelatedKind,
        from: D,
    ) -> Result<Self, D::Error> {
        if matches!(kind, RelatedKind::Deployment | RelatedKind::Rollout) {
            return Ok(FullWorkload::<HandoverSpec>::deserialize(from)?.into_workload());
        }

        let mut workload = FullWorkload::<PodSpec>::deserialize(from)?.into_workload();
        workload.drop_handover_fields(kind);
        Ok(workload)
    }

    /// Removes the fields that Belay does not need for a workload of this kind, such as most of the status.
    fn drop_handover_fields(&mut self, kind: RelatedKind) {
        self.generation = None;
        let status = take(&mut self.status);
        let spec = &mut self.spec;

        match kind {
            RelatedKind::StatefulSet => {
                self.status.available_replicas = status.available_replicas;
                if has_unfinished_update(&status) {
                    self.status.update_revision = status.update_revision;
                } else {
                    spec.update_strategy.rolling_update = None;
                }
            }
            RelatedKind::ReplicaSet => {
                self.status.conditions = status.conditions;
                spec.selector = LabelSelector::default();
                spec.template.metadata.labels.clear();
                spec.template.containers = None;
                spec.template.volumes = None;
            }
            _ => {
                spec.selector = LabelSelector::default();
                spec.update_strategy.rolling_update = None;
            }
        }
    }
}

/// Returns whether a StatefulSet can have pods that are not from its latest template.
fn has_unfinished_update(status: &WorkloadStatus) -> bool {
    // After an update is reverted, the revisions are equal, although pods can still be from the reverted template.
    let has_other_pods = status.current_revision != status.update_revision
        || status.updated_replicas < status.replicas;
    !status.update_revision.is_empty() && has_other_pods
}

/// Reads a workload of an unknown kind. The items of a list do not specify their kind, but only a StatefulSet has
/// revisions in its status. This buffers the object, so use [`RelatedKind::read_json`] for large inputs.
impl<'de> Deserialize<'de> for Workload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct WithStatus {
            #[serde(default, deserialize_with = "or_default")]
            status: WorkloadStatus,
        }

        let object = Value::deserialize(deserializer)?;
        let WithStatus { status } = WithStatus::deserialize(&object).map_err(D::Error::custom)?;

        let kind = if status.update_revision.is_empty() {
            RelatedKind::Deployment
        } else {
            RelatedKind::StatefulSet
        };
        Self::read(kind, &object).map_err(D::Error::custom)
    }
}
