//! Determines which pods of a workload remain, which are deleted, and which are created.

use std::collections::{BTreeMap, HashMap};

use belay_core::PodPhase;
use belay_objects::{DaemonSet, NewPod, Pod};

use super::Merger;
use super::additions::{copy_labels, copy_sidecars};
use super::related::RelatedObjects;
use super::template::{REVISION_LABELS, has_extra_container};
use crate::manifest_object::ManifestId;

/// Groups the pods that are neither finished nor terminating.
pub(super) fn by_workload(pods: Vec<Pod>, related: &RelatedObjects) -> BTreeMap<ManifestId, Vec<Pod>> {
    let mut groups: BTreeMap<ManifestId, Vec<Pod>> = BTreeMap::new();
    for pod in pods {
        let meta = &pod.metadata;
        if meta.deletion_timestamp.is_some() || PodPhase::parse(Some(&pod.status.phase)).is_finished() {
            continue;
        }
        let id = |group, kind, name| ManifestId::new((group, kind), &meta.namespace, name);
        let workload = match meta.owner_references.iter().find(|owner| owner.controller).zip(meta.workload()) {
            None => id("", "Pod", &meta.name),
            Some((owner, (kind, name))) => {
                let group = owner.api_version.split_once('/').map_or("", |(group, _)| group);
                let known = related.set_owners.get(&id(group, &owner.kind, &owner.name)).cloned();
                known.unwrap_or_else(|| id(if kind == "Rollout" { "argoproj.io" } else { group }, kind, name))
            }
        };
        groups.entry(workload).or_default().push(pod);
    }
    groups
}

/// Sorts pods so that a scale-down deletes the last ones: unready pods, and then those that share a node
/// (`ActivePodsWithRanks` in `pkg/controller/controller_utils.go`).
fn sort_for_scale_down(pods: &mut [Pod]) {
    let mut on_node: HashMap<String, usize> = HashMap::new();
    pods.sort_by_cached_key(|pod| {
        let count = on_node.entry(pod.spec.node_name.clone()).or_default();
        *count += 1;
        (pod.spec.node_name.is_empty(), !pod.status.is_ready(), *count)
    });
}

/// Returns a pod's requests in the unit of [`super::Change::growth`].
fn size(pod: &Pod) -> i64 {
    let amounts = pod.spec.containers.iter().flat_map(|container| {
        let resources = &container.resources;
        let amount =
            |name: &str| resources.requests.get(name).or(resources.limits.get(name)).map_or(0, |amount| amount.milli());
        [amount("cpu"), amount("memory") >> 32]
    });
    amounts.fold(0, i64::saturating_add)
}

impl Merger {
    /// Gives a workload the `desired` pods. A running pod remains if it `is_current` for its desired pod.
    pub(super) fn roll_out(
        &mut self,
        manifest: &ManifestId,
        workload: &ManifestId,
        desired: Vec<Pod>,
        is_current: fn(&Pod, &Pod) -> bool,
    ) {
        let mut running = self.pods.remove(workload).unwrap_or_default();
        sort_for_scale_down(&mut running);
        let (template, first) =
            (self.related.old_templates.remove(workload).unwrap_or_default(), running.first().cloned());
        let positions: HashMap<&str, usize> = desired.iter().map(|pod| &*pod.metadata.name).zip(0..).collect();
        let mut predecessors: Vec<Option<Pod>> = vec![None; desired.len()];
        let mut others = Vec::new();
        for pod in running {
            match positions.get(&*pod.metadata.name) {
                Some(position) => predecessors[*position] = Some(pod),
                None => others.push(pod),
            }
        }
        let mut others = others.into_iter();
        let replicas = desired.len();
        let (mut kept, mut created, mut deleted) = (None, Vec::new(), Vec::new());
        for (mut pod, predecessor) in desired.into_iter().zip(predecessors) {
            let has_identity = workload.kind == "StatefulSet";
            let predecessor = predecessor.or_else(|| if has_identity { None } else { others.next() });
            if let Some(old) = &predecessor {
                copy_labels(&template, old, &mut pod);
            }
            if let Some(old) = predecessor.as_ref().or(first.as_ref()) {
                copy_sidecars(&template, old, &mut pod);
            }
            match predecessor {
                Some(old) if is_current(&old, &pod) => {
                    kept.get_or_insert(old.metadata);
                }
                Some(old) => {
                    if self.related.spec(workload)["updateStrategy"]["type"] == "OnDelete" {
                        self.assume(workload, "the update strategy is OnDelete, and the forecast assumes that you have deleted the old pods");
                    }
                    if template["containers"].is_null() && has_extra_container(&old.spec, &pod.spec) {
                        self.assume(workload, "the running pods have more containers than the manifest, and the new pods get no injected sidecars");
                    }
                    created.push(NewPod::replacing(&old, pod));
                    deleted.push(old);
                }
                None => created.push(NewPod { pod, ..NewPod::default() }),
            }
        }
        deleted.extend(others);
        if created.is_empty() && deleted.is_empty() && self.related.replicas(workload) == Some(replicas as u64) {
            return;
        }

        let sample = kept.clone().or_else(|| Some(created.first()?.pod.metadata.clone())).unwrap_or_default();
        let revision = REVISION_LABELS.iter().find_map(|key| sample.labels.get_key_value(*key));
        let current = kept.iter().flat_map(|meta| &meta.owner_references).find(|owner| owner.controller);
        let owner = self.related.complete_rollout(workload, replicas, revision.map_or("", |(_, hash)| hash), current);
        for NewPod { pod, .. } in &mut created {
            pod.metadata.labels.extend(revision.map(|(key, hash)| (key.clone(), hash.clone())));
            pod.metadata.owner_references = owner.iter().cloned().collect();
        }
        if created.iter().any(|new| !new.pod.spec.resource_claims.is_empty()) {
            self.assume(
                workload,
                "the forecast does not track the devices of new pods, so it can be wrong about free devices",
            );
        }
        if !created.is_empty() || !deleted.is_empty() {
            let sizes =
                created.iter().map(|new| size(&new.pod)).chain(deleted.iter().map(|old| size(old).saturating_neg()));
            let change = self.change(manifest);
            change.subjects.push(workload.path());
            change.growth = change.growth.max((!created.is_empty()).then(|| sizes.fold(0, i64::saturating_add)));
        }
        self.rollout.created.extend(created);
        self.rollout.deleted.extend(deleted);
    }

    pub(super) fn replace_daemon_set(&mut self, id: &ManifestId, set: &DaemonSet) {
        let running = self.pods.remove(id).unwrap_or_default();
        self.change(id).growth = Some(size(&set.pod()).saturating_sub(running.first().map_or(0, size)));
        self.rollout.deleted.extend(running);
        self.rollout.daemon_sets.push(set.clone());
    }
}
