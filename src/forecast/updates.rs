//! Finds the pods that their StatefulSet would recreate from a newer template.

use std::collections::HashMap;

use belay_forecast::{Facts, Update, Workload};
use belay_objects::{Meta, Pod, PodSpec, PodStatus};
use belay_snapshot::RelatedKind;
use serde::Deserialize as _;
use serde_json::Value;

use super::parse::Parser;

const REVISION_LABEL: &str = "controller-revision-hash";

/// The latest template of a StatefulSet.
struct Template {
    revision: String,
    spec: PodSpec,
    /// A pod with a lower ordinal keeps its revision (`newVersionedStatefulSetPod` in `pkg/controller/statefulset`).
    partition: u64,
    /// Whether a pod from this template is ready. `None` if none has started.
    has_ready_pod: Option<bool>,
}

/// The StatefulSets with an unfinished update.
pub(super) struct Updates {
    /// By namespace and name.
    templates: HashMap<(String, String), Template>,
    /// One pending pod from the latest template for each outdated pod.
    pods: Vec<Pod>,
}

impl Updates {
    pub(super) fn new(parser: &mut Parser<'_>) -> Self {
        let mut templates = HashMap::new();
        parser.for_each(RelatedKind::StatefulSet, |set: Value| {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            // A snapshot has the template only during an update.
            if let Ok(spec) = PodSpec::deserialize(&set["spec"]["template"]["spec"]) {
                let partition = set["spec"]["updateStrategy"]["rollingUpdate"]["partition"].as_u64().unwrap_or(0);
                let template =
                    Template { revision: text(&set["status"]["updateRevision"]), spec, partition, has_ready_pod: None };
                templates.insert((text(&set["metadata"]["namespace"]), text(&set["metadata"]["name"])), template);
            }
        });
        Self { templates, pods: Vec::new() }
    }

    /// Returns the update of a pod that is from an older template.
    pub(super) fn add_pod(&mut self, pod: &Pod, workload: &Workload, is_ready: bool) -> Option<Update> {
        let revision = pod.metadata.label(REVISION_LABEL).filter(|_| workload.is_stateful_set())?;
        let template = self.templates.get_mut(&(workload.namespace.clone(), workload.name.clone()))?;
        if revision == template.revision {
            template.has_ready_pod = template.has_ready_pod.max(Some(is_ready));
            return None;
        }
        let ordinal = pod.metadata.name.rsplit('-').next().and_then(|number| number.parse().ok());
        if ordinal.is_some_and(|ordinal: u64| ordinal < template.partition) {
            return None;
        }
        // No real pod has a colon in its name.
        let name = format!("{}:updated", pod.metadata.name);
        let claims = pod.spec.volumes.iter().filter(|volume| volume.persistent_volume_claim.is_some());
        self.pods.push(Pod {
            metadata: Meta { name: name.clone(), uid: String::new(), deletion_timestamp: None, ..pod.metadata.clone() },
            spec: PodSpec { volumes: claims.cloned().collect(), node_name: String::new(), ..template.spec.clone() },
            status: PodStatus { phase: "Pending".to_owned(), ..PodStatus::default() },
        });
        Some(Update { pod: name, has_failed: false })
    }

    /// Returns the pods that the scheduling model needs to place the new templates.
    pub(super) fn take_pods(&mut self) -> Vec<Pod> {
        std::mem::take(&mut self.pods)
    }

    /// Sets [`Update::has_failed`].
    pub(super) fn apply(&self, facts: &mut Facts) {
        for pod in &mut facts.pods {
            let Some(update) = &mut pod.update else { continue };
            let workload = &facts.workloads[pod.workload];
            let template = self.templates.get(&(workload.namespace.clone(), workload.name.clone()));
            update.has_failed = template.is_some_and(|template| template.has_ready_pod == Some(false));
        }
    }
}
