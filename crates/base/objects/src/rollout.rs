//! The changes that applying manifests makes to the objects of the scheduling model.

use belay_kube_rules::api_versions::APPS_V1;

use crate::{DaemonSet, Meta, Object, Owner, Pod, PodSpec, PodStatus, Resources};

/// Pods to delete and to create, and the objects that change with them.
#[derive(Clone, Debug, Default)]
pub struct ManifestChanges {
    /// New and changed objects, other than pods and DaemonSets.
    pub objects: Vec<Object>,
    /// The running pods that are deleted, including those of `daemon_sets`.
    pub deleted: Vec<Pod>,
    pub created: Vec<NewPod>,
    /// New and changed DaemonSets.
    pub daemon_sets: Vec<DaemonSet>,
}

/// A pod before admission.
#[derive(Clone, Debug, Default)]
pub struct NewPod {
    pub pod: Pod,
    /// The node of the pod that it replaces, or empty.
    pub previous_node: String,
    /// The pod that it replaces has no node either.
    pub was_unscheduled: bool,
    /// The readiness and startup time of the running pod that it replaces, which it is assumed to have too.
    pub status: Option<PodStatus>,
}

/// A manifest that differs from the cluster in a field that Belay reads.
#[derive(Debug, Default)]
pub struct Change {
    pub kind: String,
    /// For a Namespace, its name.
    pub namespace: String,
    pub file: String,
    pub line: u64,
    /// The object and the workloads that it creates or targets, as `KIND/NAMESPACE/NAME`, and its webhooks, as
    /// `Webhook/NAME`.
    pub subjects: Vec<String>,
    /// By how much the requests of its pods grow, in millicores. 4 GiB of memory count as one core. `None` if it
    /// creates no pod.
    pub growth: Option<i64>,
}

impl NewPod {
    pub fn replacing(old: &Pod, pod: Pod) -> Self {
        let status = (old.status.phase == "Running").then(|| PodStatus {
            phase: old.status.phase.clone(),
            conditions: old.status.conditions.clone(),
            start_time: old.status.last_start_time(),
            ..PodStatus::default()
        });
        Self {
            pod,
            previous_node: old.spec.node_name.clone(),
            was_unscheduled: old.spec.node_name.is_empty(),
            status,
        }
    }
}

impl Pod {
    /// Returns the pod as its controller would create it again.
    #[must_use]
    pub fn recreated(&self) -> Self {
        Self {
            metadata: Meta {
                uid: String::new(),
                deletion_timestamp: None,
                ..self.metadata.clone()
            },
            spec: PodSpec {
                node_name: String::new(),
                priority: 0,
                preemption_policy: String::new(),
                overhead: Resources::default(),
                ..self.spec.clone()
            },
            status: PodStatus::default(),
        }
    }
}

impl DaemonSet {
    /// Returns a pod from the template, with the DaemonSet's name.
    pub fn pod(&self) -> Pod {
        let template = self.spec.template.clone();
        let owner = Owner {
            api_version: APPS_V1.to_owned(),
            kind: "DaemonSet".to_owned(),
            name: self.metadata.name.clone(),
            uid: self.metadata.uid.clone(),
            controller: true,
        };

        Pod {
            metadata: Meta {
                namespace: self.metadata.namespace.clone(),
                name: self.metadata.name.clone(),
                owner_references: vec![owner],
                ..template.metadata
            },
            spec: template.spec,
            ..Pod::default()
        }
    }
}
