//! Determines how many pods each workload should have after the manifests are applied.

use std::collections::BTreeMap;

use belay_objects::{Meta, Object, PersistentVolumeClaim, Pod};

use super::Merger;
use super::related::Bounds;
use crate::limits::MAX_MANIFEST_PODS;
use crate::manifest_object::{Content, Manifest, ManifestId};
use crate::workload::WorkloadKind;
use crate::{Applied, LimitExceeded};

use super::template::{is_same, is_same_for_operator};

impl Merger {
    /// Sets the replica count of each workload manifest. Returns the bounds of the other workloads.
    pub(super) fn resolve_replicas(&mut self, manifests: &mut [Manifest]) -> BTreeMap<ManifestId, Bounds> {
        let mut autoscalers = self.related.autoscalers();
        for Manifest { id, content, .. } in manifests.iter_mut().filter(|manifest| manifest.related.is_some()) {
            let Content::Workload(sets) = content else { continue };
            let bounds = autoscalers.remove(id);
            let count = self.related.replicas(id).or_else(|| Some(self.pods.get(id)?.len() as u64)).unwrap_or(1);
            let count = bounds.map_or(count, |bounds| self.autoscale(id, &bounds, count));
            for set in sets {
                set.replicas = Some(count);
            }
        }
        autoscalers
    }

    fn autoscale(&mut self, workload: &ManifestId, bounds: &Bounds, replicas: u64) -> u64 {
        let count = bounds.clamp(replicas);
        if count > bounds.min {
            self.assume(workload, "the forecast has more replicas than the autoscaler's minimum. To check the minimum, set it as replicas in the manifest");
        }
        count
    }

    /// Rolls out the workloads of the manifests.
    pub(super) fn merge_workloads(&mut self, manifests: &[Manifest], applied: &mut Applied) {
        let is_scaled_to_zero = |manifest: &&Manifest| {
            manifest.related.is_some()
                && matches!(&manifest.content, Content::Workload(sets) if sets.iter().all(|set| set.replicas == Some(0)))
        };
        let mut desired: BTreeMap<(ManifestId, ManifestId), Vec<Pod>> = manifests
            .iter()
            .filter(is_scaled_to_zero)
            .map(|manifest| ((manifest.id.clone(), manifest.id.clone()), Vec::new()))
            .collect();
        for (owners, pod) in applied.owners.take().into_iter().flatten().zip(std::mem::take(&mut applied.pods)) {
            desired.entry(owners).or_default().push(pod);
        }
        for ((manifest, workload), pods) in desired {
            if WorkloadKind::find(&manifest.group, &manifest.kind).is_none() {
                self.assume(&manifest, "Belay approximates the operator's pods, and does not know the budgets and Services that it creates");
                let pods = self.with_operator_labels(&workload, pods);
                self.roll_out(&manifest, &workload, pods, is_same_for_operator);
            } else if self.related.spec(&workload).is_some_and(|spec| spec.paused == Some(true)) {
                self.assume(&manifest, "the rollout is paused, so the running pods keep their template");
                self.roll_out(&manifest, &workload, pods, |_, _| true);
            } else {
                self.roll_out(&manifest, &workload, pods, is_same);
            }
        }
    }

    /// Adds the labels that the pod of the same name has, or otherwise those that all running pods share.
    fn with_operator_labels(&self, workload: &ManifestId, mut pods: Vec<Pod>) -> Vec<Pod> {
        let running = self.pods.get(workload).map_or(&[][..], Vec::as_slice);
        let by_name: BTreeMap<_, _> = running.iter().map(|pod| (&pod.metadata.name, &pod.metadata.labels)).collect();
        let mut shared = running.first().map(|pod| pod.metadata.labels.clone()).unwrap_or_default();
        // Only one pod has the role of the primary.
        shared.retain(|key, value| {
            value != "primary" && running.iter().all(|pod| pod.metadata.label(key) == Some(value))
        });
        for Pod { metadata, .. } in &mut pods {
            for (key, value) in by_name.get(&metadata.name).copied().unwrap_or(&shared) {
                metadata.labels.entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
        pods
    }

    /// Scales the workloads whose autoscaler is in the manifests without them. A running pod stands for the template.
    pub(super) fn scale_workloads(
        &mut self,
        autoscalers: BTreeMap<ManifestId, Bounds>,
        existing: &[Object],
    ) -> Result<(), LimitExceeded> {
        let claims: BTreeMap<(&str, &str), &PersistentVolumeClaim> = existing
            .iter()
            .filter_map(|object| match object {
                Object::PersistentVolumeClaim(claim) => {
                    Some(((&*claim.metadata.namespace, &*claim.metadata.name), &**claim))
                }
                _ => None,
            })
            .collect();
        for (workload, bounds) in autoscalers {
            let running = self.pods.get(&workload).filter(|_| self.changes.contains_key(&bounds.autoscaler));
            let Some((sample, count)) = running.and_then(|pods| Some((pods.first()?.clone(), pods.len() as u64)))
            else {
                continue;
            };
            let count = self.autoscale(&workload, &bounds, self.related.replicas(&workload).unwrap_or(count));
            let pods = count.saturating_add(self.rollout.created.len() as u64);
            if pods > MAX_MANIFEST_PODS {
                return Err(LimitExceeded::Pods { workload: workload.to_string(), pods });
            }
            let infix = if workload.kind == "StatefulSet" { "" } else { "-new" };
            let pods = (0..count)
                .map(|index| self.copy_pod(&sample, format!("{}{infix}-{index}", workload.name), &claims))
                .collect();
            self.roll_out(&bounds.autoscaler, &workload, pods, |_, _| true);
        }
        Ok(())
    }

    /// Returns another pod like `sample`, and creates the claims that are named after the pod.
    fn copy_pod(&mut self, sample: &Pod, name: String, claims: &BTreeMap<(&str, &str), &PersistentVolumeClaim>) -> Pod {
        let mut pod = sample.recreated();
        let Meta { namespace, name: old_name, .. } = &sample.metadata;
        for volume in &mut pod.spec.volumes {
            let [old, new] = match &mut volume.persistent_volume_claim {
                Some(source) if source.claim_name.ends_with(old_name) => {
                    let new = format!("{}-{name}", volume.name);
                    [std::mem::replace(&mut source.claim_name, new.clone()), new]
                }
                None if volume.ephemeral.is_some() => [old_name, &name].map(|pod| format!("{pod}-{}", volume.name)),
                _ => continue,
            };
            if let Some(claim) =
                claims.get(&(&**namespace, &*old)).filter(|_| !claims.contains_key(&(&**namespace, &*new)))
            {
                let metadata = Meta { namespace: namespace.clone(), name: new, ..Meta::default() };
                let mut claim =
                    PersistentVolumeClaim { metadata, spec: claim.spec.clone(), ..PersistentVolumeClaim::default() };
                claim.spec.volume_name.clear();
                self.rollout.objects.push(claim.into());
            }
        }
        pod.metadata.name = name;
        pod
    }
}
