//! Builds a workload's pods and PersistentVolumeClaims as the Kubernetes controllers would.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use belay_simulate::objects::{Meta, PersistentVolumeClaim, Pod, PvcVolumeSource, Volume};

use crate::workload::{Template, Workload, WorkloadKind};

/// A builder for the pods of a workload that has a pod template.
pub(super) struct ReplicaBuilder<'a> {
    workload: &'a Workload,
    template: &'a Template,
    /// A substitute for the revision hash or Job UID. No running pod has it, so spread constraints with
    /// `matchLabelKeys` count only the new pods.
    revision: String,
    /// Bytes of one pod with its claims, as JSON.
    pub(super) size: u64,
}

impl<'a> ReplicaBuilder<'a> {
    /// Creates a builder for the workload at `workload_index` in the manifests.
    pub(super) fn new(workload: &'a Workload, template: &'a Template, workload_index: usize) -> Self {
        let revision_inputs = (&template.labels, &template.spec, &template.ephemeral, &workload.volume_claim_templates);
        let json = serde_json::to_vec(&revision_inputs).unwrap_or_default();
        let mut hasher = DefaultHasher::new();
        (workload_index, &json).hash(&mut hasher);
        Self { workload, template, revision: format!("{:016x}", hasher.finish()), size: json.len() as u64 }
    }

    /// Builds the replica with the 0-based `index`, and its PersistentVolumeClaims.
    pub(super) fn replica(&self, index: u64, name: &str) -> (Pod, Vec<PersistentVolumeClaim>) {
        let Self { workload, template, .. } = self;
        let ordinal = workload.first_ordinal + index;
        let metadata = Meta {
            name: name.to_owned(),
            namespace: workload.namespace.clone(),
            labels: self.labels(ordinal),
            annotations: template.annotations.clone(),
            ..Meta::default()
        };
        let mut pod = Pod { metadata, spec: template.spec.clone(), ..Pod::default() };
        let claim_from = |source: &PersistentVolumeClaim, name: String| PersistentVolumeClaim {
            metadata: Meta { name, namespace: workload.namespace.clone(), ..Meta::default() },
            ..source.clone()
        };
        let mut claims: Vec<_> = template
            .ephemeral
            .iter()
            .map(|ephemeral| claim_from(ephemeral, format!("{name}-{}", ephemeral.metadata.name)))
            .collect();
        // These claims are named by ordinal, so a claim from an earlier pod is reused (`updateStorage` in
        // `pkg/controller/statefulset/stateful_set_utils.go` in Kubernetes).
        for claim_template in &workload.volume_claim_templates {
            let claim_name = format!("{}-{}-{ordinal}", claim_template.metadata.name, workload.name);
            claims.push(claim_from(claim_template, claim_name.clone()));
            pod.spec.volumes.retain(|volume| volume.name != claim_template.metadata.name);
            pod.spec.volumes.push(Volume {
                name: claim_template.metadata.name.clone(),
                persistent_volume_claim: Some(PvcVolumeSource { claim_name }),
                ..Volume::default()
            });
        }
        (pod, claims)
    }

    /// Returns the template's labels plus those that the controller adds.
    fn labels(&self, ordinal: u64) -> BTreeMap<String, String> {
        let (name, revision) = (&self.workload.name, &self.revision);
        let added = match self.workload.kind {
            WorkloadKind::Pod | WorkloadKind::ReplicaSet | WorkloadKind::ReplicationController => Vec::new(),
            WorkloadKind::Deployment => vec![("pod-template-hash", revision.clone())],
            WorkloadKind::Rollout => vec![("rollouts-pod-template-hash", revision.clone())],
            WorkloadKind::StatefulSet => vec![
                ("controller-revision-hash", format!("{name}-{revision}")),
                ("statefulset.kubernetes.io/pod-name", format!("{name}-{ordinal}")),
                ("apps.kubernetes.io/pod-index", ordinal.to_string()),
            ],
            WorkloadKind::Job | WorkloadKind::CronJob => {
                let is_named = self.workload.kind == WorkloadKind::Job && !self.workload.is_generated;
                let job = if is_named { name.clone() } else { format!("{name}-{revision}") };
                let mut added = vec![
                    ("batch.kubernetes.io/job-name", job.clone()),
                    ("job-name", job),
                    ("batch.kubernetes.io/controller-uid", revision.clone()),
                    ("controller-uid", revision.clone()),
                ];
                if self.workload.is_indexed {
                    added.push(("batch.kubernetes.io/job-completion-index", ordinal.to_string()));
                }
                added
            }
        };
        let mut labels = self.template.labels.clone();
        labels.extend(added.into_iter().map(|(key, value)| (key.to_owned(), value)));
        labels
    }
}
