//! Determines how many pods each workload should have after the manifests are applied.

use std::collections::{BTreeMap, BTreeSet};

use belay_objects::{Kind, Meta, Object, PersistentVolumeClaim, Pod, SpecField};

use super::Merger;
use super::related::Bounds;
use crate::limits::MAX_MANIFEST_PODS;
use crate::manifest_object::{Content, Manifest, ManifestId};
use crate::replicas::workloads;
use crate::workload::WorkloadKind;
use crate::{Applied, LimitExceeded};

use super::template::{is_same, is_same_for_operator};

impl Merger {
    /// Sets the replica count of each workload manifest. Returns the bounds of the other workloads.
    pub(super) fn resolve_replicas(
        &mut self,
        manifests: &mut [Manifest],
    ) -> BTreeMap<ManifestId, Bounds> {
        let mut autoscalers = self.related.autoscalers();
        for Manifest {
            id,
            content,
            fields,
            ..
        } in manifests
            .iter_mut()
            .filter(|manifest| manifest.related.is_some())
        {
            let Content::Workload(sets) = content else {
                continue;
            };
            let bounds = autoscalers.remove(id);
            let running = self.pods.get(id).map(|pods| pods.len() as u64);
            let mut count = self.related.replicas(id).or(running).unwrap_or(1);
            if count != 1 && !fields.spec.contains(&SpecField::Replicas) {
                let earlier = self.histories.get(id).map(|history| &history.applied);
                match earlier.or(self.base.get(id).map(|base| &base.fields)).and_then(|one| one.has(SpecField::Replicas)) {
                    Some(true) => {
                        count = 1;
                        self.assume(id, "the manifest no longer sets replicas, so applying it resets the count to 1, even if an autoscaler raises it later");
                    }
                    // No load has raised the count above the autoscaler's minimum.
                    _ if self.is_cluster_assumed => count = 1,
                    None if bounds.is_none() => self.assume(id, "the manifest has no replicas, and the count is assumed to remain. Pass --base to check whether the field was removed"),
                    Some(false) | None => {}
                }
            }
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
        for (owners, pod) in applied
            .owners
            .take()
            .into_iter()
            .flatten()
            .zip(std::mem::take(&mut applied.pods))
        {
            desired.entry(owners).or_default().push(pod);
        }
        let populated: BTreeSet<&ManifestId> =
            desired.keys().map(|(_, workload)| workload).collect();
        for manifest in manifests
            .iter()
            .filter(|one| one.related.is_none() && matches!(one.content, Content::Workload(_)))
        {
            // An operator deletes the workloads of removed shards and replicas.
            let mut known = workloads(manifest);
            known.extend(self.base.get(&manifest.id).into_iter().flat_map(workloads));
            known.retain(|workload| {
                !populated.contains(workload) && self.pods.contains_key(workload)
            });
            for workload in known {
                self.delete_workload(&workload);
                self.change(&manifest.id);
            }
        }
        for ((manifest, workload), mut pods) in desired {
            if WorkloadKind::find(&manifest.group, &manifest.kind).is_none() {
                self.assume(
                    &manifest,
                    "Belay approximates the pods, budgets and Services that the operator creates",
                );
                let pods = self.with_operator_labels(&workload, pods);
                self.roll_out(&manifest, &workload, pods, is_same_for_operator);
            } else if self
                .related
                .spec(&workload)
                .is_some_and(|spec| spec.paused == Some(true))
            {
                self.assume(
                    &manifest,
                    "the rollout is paused, so the running pods keep their template",
                );
                if let Some(sample) = self
                    .pods
                    .get(&workload)
                    .and_then(|running| running.first())
                    .map(Pod::recreated)
                {
                    for pod in &mut pods {
                        pod.spec.clone_from(&sample.spec);
                    }
                }
                self.roll_out(&manifest, &workload, pods, |_, _| true);
            } else {
                self.roll_out(&manifest, &workload, pods, is_same);
            }
        }
    }

    /// Scales the workloads whose autoscaler is in the manifests without them. A running pod stands for the template.
    pub(super) fn scale_workloads(
        &mut self,
        autoscalers: BTreeMap<ManifestId, Bounds>,
    ) -> Result<(), LimitExceeded> {
        for (workload, bounds) in autoscalers {
            let running = self
                .pods
                .get(&workload)
                .filter(|_| self.changes.contains_key(&bounds.autoscaler));
            let Some((sample, count)) =
                running.and_then(|pods| Some((pods.first()?.clone(), pods.len() as u64)))
            else {
                continue;
            };
            let count = self.autoscale(
                &workload,
                &bounds,
                self.related.replicas(&workload).unwrap_or(count),
            );
            let pods = count.saturating_add(self.rollout.created.len() as u64);
            if pods > MAX_MANIFEST_PODS {
                return Err(LimitExceeded::Pods {
                    workload: workload.to_string(),
                    pods,
                });
            }
            let infix = if workload.kind == "StatefulSet" {
                ""
            } else {
                "-new"
            };
            let pods = (0..count)
                .map(|index| self.copy_pod(&sample, format!("{}{infix}-{index}", workload.name)))
                .collect();
            self.roll_out(&bounds.autoscaler, &workload, pods, |_, _| true);
        }
        Ok(())
    }

    /// Returns another pod like `sample`, and creates the claims that are named after the pod.
    fn copy_pod(&mut self, sample: &Pod, name: String) -> Pod {
        let mut pod = sample.recreated();
        let Meta {
            namespace,
            name: old_name,
            ..
        } = &sample.metadata;
        for volume in &mut pod.spec.volumes {
            let [old, new] = match &mut volume.persistent_volume_claim {
                Some(source) if source.claim_name.ends_with(old_name) => {
                    let new = format!("{}-{name}", volume.name);
                    [std::mem::replace(&mut source.claim_name, new.clone()), new]
                }
                None if volume.ephemeral.is_some() => {
                    [old_name, &name].map(|pod| format!("{pod}-{}", volume.name))
                }
                _ => continue,
            };
            let claim = |name: &str| {
                self.existing.get(&ManifestId::new(
                    ("", Kind::PersistentVolumeClaim.name()),
                    namespace,
                    name,
                ))
            };
            if let (Some(Object::PersistentVolumeClaim(claim)), None) = (claim(&old), claim(&new)) {
                let metadata = Meta {
                    namespace: namespace.clone(),
                    name: new,
                    ..Meta::default()
                };
                let mut claim = PersistentVolumeClaim {
                    metadata,
                    spec: claim.spec.clone(),
                    ..PersistentVolumeClaim::default()
                };
                claim.spec.volume_name.clear();
                self.rollout.objects.push(claim.into());
            }
        }
        pod.metadata.name = name;
        pod
    }
}
