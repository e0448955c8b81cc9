//! Merges the workloads, autoscalers, Services, webhook configurations and policies of manifests into the cluster's.

use std::collections::{BTreeMap, BTreeSet};

use belay_objects::Owner;
use serde_json::{Value, json};

use super::Merger;
use crate::manifest_object::{Manifest, ManifestId};
use crate::related::to_entry;
use crate::related_fields::SETTINGS;
use crate::{Cause, Related, RelatedKind};

/// The related objects in the manifests' namespaces.
pub(super) struct RelatedObjects {
    objects: BTreeMap<ManifestId, (RelatedKind, Value)>,
    /// The workload of each ReplicaSet that has one.
    pub(super) set_owners: BTreeMap<ManifestId, ManifestId>,
    /// The pod templates that manifests have replaced.
    pub(super) old_templates: BTreeMap<ManifestId, Value>,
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

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the workload that a reference specifies. The default kind is Deployment.
fn target(namespace: &str, reference: &Value) -> Option<ManifestId> {
    let name = reference["kind"].as_str().unwrap_or("Deployment");
    let kind = RelatedKind::ALL.into_iter().find(|kind| kind.name() == name)?;
    Some(ManifestId::new((kind.group(), name), namespace, reference["name"].as_str()?))
}

/// Sets a field, and replaces any parent that is not a map.
fn set(object: &mut Value, path: &[&str], value: Value) {
    *path.iter().fold(object, |parent, key| {
        if !parent.is_object() {
            *parent = json!({});
        }
        &mut parent[*key]
    }) = value;
}

impl RelatedObjects {
    pub(super) fn new(related: &Related, namespaces: &BTreeSet<&str>) -> Self {
        let mut all = Self { objects: BTreeMap::new(), set_owners: BTreeMap::new(), old_templates: BTreeMap::new() };
        for kind in RelatedKind::ALL {
            for object in
                related.objects(kind).filter(|object| namespaces.contains(text(&object["metadata"]["namespace"])))
            {
                let metadata = &object["metadata"];
                let id =
                    ManifestId::new((kind.group(), kind.name()), text(&metadata["namespace"]), text(&metadata["name"]));
                let owner =
                    target(&id.namespace, &metadata["ownerReferences"][0]).filter(|_| kind == RelatedKind::ReplicaSet);
                all.set_owners.extend(owner.map(|owner| (id.clone(), owner)));
                all.objects.insert(id, (kind, object));
            }
        }
        all
    }

    pub(super) fn replicas(&self, workload: &ManifestId) -> Option<u64> {
        self.spec(workload)["replicas"].as_u64()
    }

    pub(super) fn spec(&self, workload: &ManifestId) -> &Value {
        self.objects.get(workload).map_or(&Value::Null, |(_, object)| &object["spec"])
    }

    /// Returns the bounds by workload. A ScaledObject sorts after the HorizontalPodAutoscaler that it owns, and replaces it.
    pub(super) fn autoscalers(&self) -> BTreeMap<ManifestId, Bounds> {
        let bounds = self.objects.iter().filter_map(|(id, (_, object))| {
            let spec = &object["spec"];
            let count = |keys: [&str; 2]| keys.iter().find_map(|key| spec[key].as_u64());
            let min = count(["minReplicas", "minReplicaCount"]).unwrap_or(1).max(1);
            let max = count(["maxReplicas", "maxReplicaCount"]).unwrap_or(u64::MAX);
            Some((target(&id.namespace, &spec["scaleTargetRef"])?, Bounds { autoscaler: id.clone(), min, max }))
        });
        bounds.collect()
    }

    /// Records that a workload has rolled out `replicas` pods. Returns their controller, which is `current` if that is set.
    pub(super) fn complete_rollout(
        &mut self,
        workload: &ManifestId,
        replicas: usize,
        hash: &str,
        current: Option<&Owner>,
    ) -> Option<Owner> {
        let owner = |id: &ManifestId| Owner {
            api_version: RelatedKind::find(&id.group, &id.kind)
                .map_or_else(|| format!("{}/v1", id.group), |kind| kind.api_version().to_owned()),
            kind: id.kind.clone(),
            name: id.name.clone(),
            uid: id.path(),
            controller: true,
        };
        let Some(kind) = RelatedKind::find(&workload.group, &workload.kind) else {
            return current.cloned().or_else(|| (workload.kind != "Pod").then(|| owner(workload)));
        };
        let metadata = json!({"namespace": workload.namespace, "name": workload.name, "uid": workload.path()});
        let (_, object) = self.objects.entry(workload.clone()).or_insert_with(|| (kind, json!({"metadata": metadata})));
        set(object, &["spec", "replicas"], json!(replicas));
        let direct = Owner { uid: text(&object["metadata"]["uid"]).to_owned(), ..owner(workload) };
        let (revision, generation) = match kind {
            RelatedKind::Deployment => ("deployment.kubernetes.io/revision", json!(1)),
            RelatedKind::Rollout => ("rollout.argoproj.io/revision", json!("1")),
            _ => {
                object["status"] = json!({});
                return Some(direct);
            }
        };
        set(object, &["metadata", "generation"], json!(1));
        set(object, &["metadata", "annotations", revision], json!("1"));
        object["status"] = json!({"observedGeneration": generation, "replicas": replicas, "updatedReplicas": replicas,
            "availableReplicas": replicas, "stableRS": hash, "currentPodHash": hash});

        let name = current.map_or_else(|| format!("{}-{hash}", workload.name), |owner| owner.name.clone());
        let id = ManifestId::new(("apps", "ReplicaSet"), &workload.namespace, &name);
        let controller = current.cloned().unwrap_or_else(|| owner(&id));
        let replica_set = json!({
            "metadata": {"namespace": id.namespace, "name": name, "uid": controller.uid, "ownerReferences": [direct],
                "annotations": {revision: "1"}},
            "spec": {"replicas": replicas, "template": {"metadata": object["spec"]["template"]["metadata"]}}});
        self.objects.insert(id, (RelatedKind::ReplicaSet, replica_set));
        Some(controller)
    }

    pub(super) fn store_in(self, related: &mut Related) -> Result<(), Cause> {
        let entries = self.objects.values().filter_map(|(kind, object)| to_entry(*kind, object.clone()).transpose());
        let replaced = self.objects.iter().map(|(id, (kind, _))| (*kind, &*id.namespace, &*id.name));
        related.store.update(replaced, entries.collect::<Result<_, _>>()?)
    }
}

/// Returns whether `old` has every field of `new`. Other fields of `old` can be defaults.
fn contains(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (_, Value::Object(fields)) => fields.iter().all(|(key, field)| contains(&old[key], field)),
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(old, new)| contains(old, new))
        }
        (Value::Null, Value::Array(new)) => new.is_empty(),
        _ => old == new,
    }
}

impl Merger {
    /// Replaces the object's spec, and keeps the metadata that other clients set.
    pub(super) fn merge_related(&mut self, manifest: &Manifest) {
        let Some((kind, mut new)) = manifest.related.clone() else { return };
        let id = &manifest.id;
        let old = self.related.objects.remove(id).map(|(_, old)| old).unwrap_or_default();
        let mut is_changed = old.is_null()
            || ["spec", "webhooks"].iter().any(|key| !contains(&old[key], &new[key]))
            || old["spec"]["selector"] != new["spec"]["selector"];

        let mut metadata = if old.is_null() {
            json!({"namespace": id.namespace, "name": id.name, "uid": id.path()})
        } else {
            old["metadata"].clone()
        };
        for key in SETTINGS {
            let (before, after) = (&old["metadata"]["annotations"][key], &new["metadata"]["annotations"][key]);
            let was_applied =
                metadata["appliedAnnotations"].as_array().is_some_and(|keys| keys.iter().any(|one| one == key));
            if was_applied || !after.is_null() {
                is_changed |= before != after;
                set(&mut metadata, &["annotations", key], after.clone());
            } else if !before.is_null() {
                self.assume(
                    id,
                    "the cluster has a belay.dev/ annotation that the manifest lacks, and it is assumed to remain",
                );
            }
        }
        for map in ["labels", "annotations"] {
            for (key, value) in new["metadata"][map].as_object().into_iter().flatten() {
                set(&mut metadata, &[map, key], value.clone());
            }
        }
        new["metadata"] = metadata;
        if kind != RelatedKind::StatefulSet {
            new["status"] = old["status"].clone();
        }
        for path in [
            &["spec", "replicas"][..],
            &["spec", "paused"],
            &["spec", "template", "metadata", "annotations", "belay.dev/restart"],
        ] {
            let [before, after] =
                [&old, &new].map(|object| path.iter().fold(object, |parent, key| &parent[key]).clone());
            if after.is_null() && !before.is_null() {
                set(&mut new, path, before);
            }
        }

        if is_changed {
            let targets = [&old, &new].into_iter().flat_map(|object| {
                ["scaleTargetRef", "targetRef"].map(|key| target(&id.namespace, &object["spec"][key]))
            });
            let webhooks = new["webhooks"]
                .as_array()
                .into_iter()
                .flatten()
                .map(|webhook| format!("Webhook/{}", text(&webhook["name"])));
            self.change(id).subjects.extend(targets.flatten().map(|workload| workload.path()).chain(webhooks));
        }
        self.related.old_templates.insert(id.clone(), old["spec"]["template"].clone());
        self.related.objects.insert(id.clone(), (kind, new));
    }
}
