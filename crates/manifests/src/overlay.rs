//! Applies manifests over a cluster, as `kubectl apply` and the workload controllers would.
//!
//! The result lists the pods to delete and to create. The simulation then admits and places the new pods.

mod additions;
mod definition;
mod pods;
mod related;
mod scale_down;
mod template;
#[cfg(test)]
mod tests;
mod workloads;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_core::wording::abbreviated_list;
use belay_objects::{Change, Kind, Object, Pod, Rollout};
use belay_plan_types::{Warning, WarningReason};
use belay_snapshot::{Cause, Cluster};
use jiff::Timestamp;
use thiserror::Error;

use self::related::RelatedObjects;
use super::objects::{Key, key};
use super::warnings::misread_because;
use super::{Applied, LimitExceeded, Manifests, deduplicate, expand};
use crate::manifest_object::{Content, Manifest, ManifestId, resembles_budget};
use crate::workload::WorkloadKind;

/// What remains to be simulated after manifests were applied.
#[derive(Debug, Default)]
pub struct Overlay {
    pub rollout: Rollout,
    /// The manifests that differ from the cluster, in the order of the input.
    pub changes: Vec<Change>,
    pub warnings: Vec<Warning>,
}

/// An error for manifests that cannot be applied.
#[derive(Debug, Error)]
pub enum OverlayError {
    #[error(transparent)]
    Limit(#[from] LimitExceeded),
    #[error(transparent)]
    Store(#[from] Cause),
    /// A message that starts with the file and the line.
    #[error("{0}")]
    Invalid(String),
}

/// The state while manifests are applied.
struct Merger {
    related: RelatedObjects,
    /// The active pods of each workload in the manifests' namespaces.
    pods: BTreeMap<ManifestId, Vec<Pod>>,
    /// When the cluster was read, if known.
    taken_at: Option<Timestamp>,
    rollout: Rollout,
    changes: HashMap<ManifestId, Change>,
    /// The objects to which each assumption applies.
    assumptions: BTreeMap<&'static str, BTreeSet<String>>,
}

impl Manifests {
    /// Applies the [related objects](belay_snapshot::Related) to `cluster`, and returns the other changes. `namespace` is the default.
    ///
    /// # Errors
    /// Fails if the API server would reject a manifest in a way that affects the result, or if a limit is exceeded.
    pub fn apply_to(self, cluster: &mut Cluster, namespace: &str) -> Result<Overlay, OverlayError> {
        let mut manifests = deduplicate(self.items, namespace);
        manifests.retain(|manifest| !manifest.is_temporary);
        manifests.iter().try_for_each(validate)?;
        let namespaces: BTreeSet<&str> = manifests.iter().map(|manifest| manifest.id.namespace.as_str()).collect();
        let related = RelatedObjects::new(&cluster.related, &namespaces);
        let pods = pods::by_workload(cluster.pods(|namespace, _| namespaces.contains(namespace))?, &related);
        let existing = cluster.select(|kind, namespace, _| {
            !matches!(kind, Kind::Pod | Kind::Node | Kind::ResourceSlice) && namespaces.contains(namespace)
        })?;
        let mut merger = Merger {
            related,
            pods,
            taken_at: cluster.info.header.as_ref().and_then(|header| header.taken_at),
            rollout: Rollout::default(),
            changes: HashMap::new(),
            assumptions: BTreeMap::new(),
        };

        manifests.retain(|manifest| !merger.skips(manifest));
        for manifest in &manifests {
            merger.merge_related(manifest);
        }
        let autoscaled = merger.resolve_replicas(&mut manifests);
        let mut applied = Applied { owners: Some(Vec::new()), ..Applied::default() };
        expand::add_manifests(&mut applied, &manifests)?;
        merger.merge_workloads(&manifests, &mut applied);
        merger.scale_workloads(autoscaled, &existing)?;
        merger.merge_objects(&manifests, &existing, &mut applied);

        let Merger { related, rollout, mut changes, assumptions, .. } = merger;
        related.store_in(&mut cluster.related)?;
        let mut warnings = applied.warnings;
        warnings.extend(self.warnings);
        warnings.extend(assumptions.into_iter().map(|(assumption, objects)| {
            let names: Vec<&String> = objects.iter().collect();
            Warning::new(WarningReason::AssumedSetting, format!("{}: {assumption}.", abbreviated_list(&names)))
                .with_objects(objects)
        }));
        let locate = |Manifest { id, file, line, .. }: Manifest| {
            let mut change = changes.remove(&id)?;
            change.subjects.push(id.path());
            let namespace = if id.kind == Kind::Namespace.name() { id.name } else { id.namespace };
            Some(Change { kind: id.kind, namespace, file, line, ..change })
        };
        Ok(Overlay { rollout, changes: manifests.into_iter().filter_map(locate).collect(), warnings })
    }
}

fn validate(manifest: &Manifest) -> Result<(), OverlayError> {
    let Manifest { id, file, line, content, related, .. } = manifest;
    let misread = misread_because(manifest);
    let problem = match content {
        Content::Object(Object::Node(_)) => {
            Some("Nodes cannot be applied; pass the dump to --from and the manifests to -f")
        }
        Content::Object(_) | Content::Related | Content::Autoscaler(_) if id.name.is_empty() => {
            Some("metadata.name is required")
        }
        Content::Object(Object::PodDisruptionBudget(budget)) => budget.spec.violation().or(misread.as_deref()),
        Content::Uncounted(_) if resembles_budget(&id.kind) && !id.group.contains('.') => {
            Some("use kind PodDisruptionBudget and apiVersion policy/v1")
        }
        Content::Uncounted(_) if id.group == "apps" => Some("the API group apps has no such kind"),
        Content::Workload(sets) if !id.group.contains('.') && sets.iter().any(|set| !set.template.has_containers()) => {
            Some("the pod template has no containers; pass the complete manifest, and check its indentation")
        }
        _ => related.as_ref().and_then(|object| object.as_ref().err()).map(String::as_str),
    };
    problem.map_or(Ok(()), |problem| Err(OverlayError::Invalid(format!("{file}, line {line}: {id}: {problem}"))))
}

impl Merger {
    fn assume(&mut self, id: &ManifestId, assumption: &'static str) {
        self.assumptions.entry(assumption).or_default().insert(id.to_string());
    }

    /// Records that a manifest differs from the cluster.
    fn change(&mut self, manifest: &ManifestId) -> &mut Change {
        self.changes.entry(manifest.clone()).or_default()
    }

    /// Returns whether a manifest only runs Jobs, and records that assumption.
    fn skips(&mut self, manifest: &Manifest) -> bool {
        let Content::Workload(sets) = &manifest.content else { return false };
        let is_job = sets.iter().any(|set| matches!(set.controller, WorkloadKind::Job | WorkloadKind::CronJob));
        if is_job {
            self.assume(&manifest.id, "the forecast assumes that new Jobs finish before a drain");
        }
        is_job
    }

    /// Adds the objects that the scheduling model reads, unless the cluster already has them.
    fn merge_objects(&mut self, manifests: &[Manifest], existing: &[Object], applied: &mut Applied) {
        for object in existing {
            applied.objects.merge_existing(object);
        }
        let existing: HashMap<Key, &Object> = existing.iter().map(|object| (key(object), object)).collect();
        for manifest in manifests {
            let Content::Object(object) = &manifest.content else { continue };
            let key = key(object);
            let new = applied.objects.get(&key).or((key.0 == Kind::DaemonSet).then_some(object));
            if new.is_none_or(|new| existing.get(&key).is_some_and(|old| is_unchanged(old, new))) {
                applied.objects.remove(&key);
            } else if let Object::DaemonSet(set) = object {
                self.replace_daemon_set(&manifest.id, set);
            } else {
                self.change(&manifest.id);
            }
        }
        self.rollout.objects.extend(std::mem::take(&mut applied.objects).into_objects());
    }
}

fn is_unchanged(old: &Object, new: &Object) -> bool {
    match (old, new) {
        (Object::PodDisruptionBudget(old), Object::PodDisruptionBudget(new)) => old.spec == new.spec,
        (Object::ResourceQuota(old), Object::ResourceQuota(new)) => old.spec == new.spec,
        (Object::DaemonSet(old), Object::DaemonSet(new)) => {
            new.metadata.annotations.0.iter().all(|(key, value)| old.metadata.annotation(key) == Some(value))
                && template::is_same(&old.pod(), &new.pod())
        }
        _ => old == new,
    }
}
