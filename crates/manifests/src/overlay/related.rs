//! Merges the workloads, autoscalers, Services, webhook configurations and policies of manifests into the cluster's.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::annotations::{DEPLOYMENT_REVISION, RESTART, ROLLOUT_REVISION};
use belay_objects::{
    IntOrText, Meta, Owner, RelatedKind, RelatedObject, ReplicaSetOwners, SETTINGS, TargetRef, TemplateBody, Workload,
    WorkloadSpec, WorkloadStatus, WorkloadTemplate,
};
use belay_snapshot::{Cause, Related};

use super::Merger;
use super::definition::is_redefined;
use crate::manifest_object::{Manifest, ManifestId};

/// The related objects in the manifests' namespaces.
#[derive(Default)]
pub(super) struct RelatedObjects {
    objects: BTreeMap<ManifestId, RelatedObject>,
    pub(super) set_owners: ReplicaSetOwners,
    /// The pod templates that manifests have replaced.
    pub(super) old_templates: BTreeMap<ManifestId, WorkloadTemplate>,
}

/// The limits that an autoscaler sets for a workload.
pub(super) struct Bounds {
    pub(super) autoscaler: ManifestId,
    pub(super) min: u64,
    max: u64,
}

impl Bounds {
    /// An autoscaler does not scale a workload that has no replicas (`reconcileAutoscaler` in `pkg/controller/podautoscaler`).
    pub(super) fn clamp(&self, replicas: u64) -> u64 {
        if replicas == 0 { 0 } else { replicas.min(self.max).max(self.min) }
    }
}

fn id_of(kind: RelatedKind, namespace: &str, name: &str) -> ManifestId {
    ManifestId::new((kind.group(), kind.name()), namespace, name)
}

/// Returns the metadata of an object that the cluster does not have yet.
fn new_metadata(id: &ManifestId) -> Meta {
    Meta { namespace: id.namespace.clone(), name: id.name.clone(), uid: id.path(), ..Meta::default() }
}

/// Returns the workload that an autoscaler or a policy specifies by name.
fn target(namespace: &str, object: &RelatedObject) -> Option<ManifestId> {
    let reference: &TargetRef = match object {
        RelatedObject::Scaler(scaler) => &scaler.spec.scale_target_ref,
        RelatedObject::Policy(policy) => policy.spec.target_ref.as_ref()?,
        _ => return None,
    };
    let kind = RelatedKind::ALL.into_iter().find(|kind| kind.name() == reference.kind())?;
    (!reference.name.is_empty()).then(|| id_of(kind, namespace, &reference.name))
}

fn owner(id: &ManifestId) -> Owner {
    Owner {
        api_version: id.related_kind().map_or_else(|| format!("{}/v1", id.group), |kind| kind.api_version().to_owned()),
        kind: id.kind.clone(),
        name: id.name.clone(),
        uid: id.path(),
        controller: true,
    }
}

impl RelatedObjects {
    pub(super) fn new(related: &Related, namespaces: &BTreeSet<&str>) -> Self {
        let mut all = Self::default();
        for kind in RelatedKind::ALL {
            for object in related.objects(kind).filter(|object| namespaces.contains(&*object.metadata().namespace)) {
                let metadata = object.metadata();
                if kind == RelatedKind::ReplicaSet {
                    all.set_owners.add(metadata);
                }
                all.objects.insert(id_of(kind, &metadata.namespace, &metadata.name), object);
            }
        }
        all
    }

    pub(super) fn replicas(&self, workload: &ManifestId) -> Option<u64> {
        self.spec(workload)?.replicas.map(u64::from)
    }

    pub(super) fn spec(&self, workload: &ManifestId) -> Option<&WorkloadSpec> {
        if let RelatedObject::Workload(object) = self.objects.get(workload)? { Some(&object.spec) } else { None }
    }

    /// Returns the bounds by workload. A ScaledObject sorts after the HorizontalPodAutoscaler that it owns, and replaces it.
    pub(super) fn autoscalers(&self) -> BTreeMap<ManifestId, Bounds> {
        let bounds = self.objects.iter().filter_map(|(id, object)| {
            let RelatedObject::Scaler(scaler) = object else { return None };
            let (min, max) = scaler.spec.range().into_inner();
            Some((target(&id.namespace, object)?, Bounds { autoscaler: id.clone(), min: min.into(), max: max.into() }))
        });
        bounds.collect()
    }

    /// Records that a workload has rolled out `replicas` pods. Returns their controller, which is `current` if that is set.
    pub(super) fn complete_rollout(
        &mut self,
        id: &ManifestId,
        replicas: usize,
        hash: &str,
        current: Option<&Owner>,
    ) -> Option<Owner> {
        let Some(kind) = id.related_kind() else {
            return current.cloned().or_else(|| (id.kind != "Pod").then(|| owner(id)));
        };
        let created =
            || RelatedObject::Workload(Box::new(Workload { metadata: new_metadata(id), ..Workload::default() }));
        let RelatedObject::Workload(workload) = self.objects.entry(id.clone()).or_insert_with(created) else {
            return None;
        };
        workload.spec.replicas = Some(replicas as u32);
        workload.status = WorkloadStatus::default();
        let direct = Owner { uid: workload.metadata.uid.clone(), ..owner(id) };
        let (revision, observed_generation) = match kind {
            RelatedKind::Deployment => (DEPLOYMENT_REVISION, IntOrText::Int(1)),
            RelatedKind::Rollout => (ROLLOUT_REVISION, IntOrText::Text("1".to_owned())),
            _ => {
                workload.spec.template.spec = TemplateBody::Omitted;
                return Some(direct);
            }
        };
        workload.generation = Some(1);
        workload.metadata.annotations.0.insert(revision.to_owned(), "1".to_owned());
        workload.status = WorkloadStatus {
            observed_generation: Some(observed_generation),
            replicas: replicas as i32,
            updated_replicas: replicas as i32,
            available_replicas: replicas as i32,
            stable_hash: hash.to_owned(),
            current_pod_hash: hash.to_owned(),
            ..WorkloadStatus::default()
        };

        let name = current.map_or_else(|| format!("{}-{hash}", id.name), |owner| owner.name.clone());
        let set_id = id_of(RelatedKind::ReplicaSet, &id.namespace, &name);
        let controller = current.cloned().unwrap_or_else(|| owner(&set_id));
        let metadata = Meta { uid: controller.uid.clone(), owner_references: vec![direct], ..new_metadata(&set_id) };
        let mut set = Workload { metadata, ..Workload::default() };
        set.metadata.annotations.0.insert(revision.to_owned(), "1".to_owned());
        set.spec.replicas = workload.spec.replicas;
        set.spec.template.metadata.clone_from(&workload.spec.template.metadata);
        self.objects.insert(set_id, RelatedObject::Workload(Box::new(set)));
        Some(controller)
    }

    pub(super) fn store_in(self, related: &mut Related) -> Result<(), Cause> {
        let objects = self.objects.into_iter().filter_map(|(id, object)| Some((id.related_kind()?, object)));
        related.update(&objects.collect::<Vec<_>>())
    }
}

impl Merger {
    /// Replaces the object's spec, and keeps the metadata that other clients set.
    pub(super) fn merge_related(&mut self, manifest: &Manifest) {
        let Some(Ok(mut new)) = manifest.related.clone() else { return };
        let id = &manifest.id;
        let old = self.related.objects.remove(id);
        let mut is_changed = old.as_ref().is_none_or(|old| is_redefined(old, &new));
        let targets: Vec<String> =
            old.iter().chain([&new]).filter_map(|object| Some(target(&id.namespace, object)?.path())).collect();

        let mut metadata = old.as_ref().map_or_else(|| new_metadata(id), |old| old.metadata().clone());
        if let (Some(RelatedObject::Workload(old)), RelatedObject::Workload(new)) = (old, &mut new) {
            is_changed |= self.merge_settings(id, &old, &new.metadata, &mut metadata);
            keep_unspecified_fields(id, &old, new);
            self.related.old_templates.insert(id.clone(), old.spec.template);
        }
        let Meta { labels, annotations, .. } = std::mem::take(new.metadata_mut());
        metadata.labels.extend(labels);
        metadata.annotations.0.extend(annotations.0);
        *new.metadata_mut() = metadata;

        if is_changed {
            let subjects = &mut self.change(id).subjects;
            subjects.extend(targets);
            if let RelatedObject::WebhookConfiguration(configuration) = &new {
                subjects.extend(configuration.webhooks.iter().map(|webhook| format!("Webhook/{}", webhook.name)));
            }
        }
        self.related.objects.insert(id.clone(), new);
    }

    /// Removes from `merged` the settings that an earlier manifest set. Returns whether a setting changes.
    fn merge_settings(&mut self, id: &ManifestId, old: &Workload, new: &Meta, merged: &mut Meta) -> bool {
        let mut is_changed = false;
        for key in SETTINGS {
            let (before, after) = (old.metadata.annotation(key), new.annotation(key));
            if after.is_some() || old.applied_annotations.iter().any(|applied| applied == key) {
                is_changed |= before != after;
                merged.annotations.0.remove(key);
            } else if before.is_some() {
                self.assume(
                    id,
                    "the cluster has a belay.dev/ annotation that the manifest lacks, and it is assumed to remain",
                );
            }
        }
        is_changed
    }
}

/// Copies the fields that controllers and `kubectl` set, unless the manifest specifies them.
fn keep_unspecified_fields(id: &ManifestId, old: &Workload, new: &mut Workload) {
    new.generation = old.generation;
    new.applied_annotations.clone_from(&old.applied_annotations);
    // A StatefulSet's status only describes an update to the template that the manifest replaces.
    if id.related_kind() != Some(RelatedKind::StatefulSet) {
        new.status.clone_from(&old.status);
    }
    let (old, new) = (&old.spec, &mut new.spec);
    new.replicas = new.replicas.or(old.replicas);
    new.paused = new.paused.or(old.paused);
    if let Some(restart) = old.template.metadata.annotations.get(RESTART) {
        new.template.metadata.annotations.entry(RESTART.to_owned()).or_insert_with(|| restart.clone());
    }
}
