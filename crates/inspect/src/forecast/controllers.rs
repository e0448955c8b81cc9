//! Collects the controllers of pods: their replica counts, and the owners of ReplicaSets.

use std::collections::HashMap;

use belay_cluster::project::autoscaler::from_scaled_object;
use belay_core::annotations::ACCEPT_FINDINGS;
use belay_core::managers::Manager;
use belay_forecast::{Autoscaler, WorkloadKind};
use belay_objects::{LabelSelector, RelatedKind, ReplicaSetOwners, Scaler, Workload, WorkloadRef};
use belay_snapshot::Related;

/// Identifies a controller. For a pod without a controller, the kind is empty.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    group: String,
    kind: String,
    pub(super) namespace: String,
    pub(super) name: String,
}

impl Key {
    pub(super) fn new(namespace: &str, WorkloadRef { group, kind, name }: WorkloadRef<'_>) -> Self {
        Self {
            group: group.to_owned(),
            kind: kind.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    pub(super) fn workload_kind(&self, spec: Option<&Spec>) -> WorkloadKind {
        match (self.group.as_str(), self.kind.as_str()) {
            ("apps", "Deployment") => WorkloadKind::Deployment,
            ("argoproj.io", "Rollout") => WorkloadKind::Rollout,
            ("apps", "StatefulSet") => WorkloadKind::StatefulSet {
                is_ordered: spec.is_none_or(|spec| !spec.is_parallel),
            },
            ("apps", "ReplicaSet") => WorkloadKind::ReplicaSet,
            ("", "ReplicationController") => WorkloadKind::ReplicationController,
            ("batch", "Job") => WorkloadKind::Job,
            ("apps" | "extensions", "DaemonSet") => WorkloadKind::DaemonSet,
            ("", "Node") => WorkloadKind::Static,
            ("", "") => WorkloadKind::Pod,
            (group, kind) => WorkloadKind::Other {
                group: group.to_owned(),
                kind: kind.to_owned(),
            },
        }
    }
}

/// The fields of a controller that decide when its pods are replaced.
pub(super) struct Spec {
    pub(super) replicas: u32,
    /// Zero for the kinds whose availability Belay never waits for.
    pub(super) min_ready_seconds: u32,
    is_parallel: bool,
    /// The strategy is `Recreate`.
    pub(super) is_recreated: bool,
    pub(super) selector: LabelSelector,
    pub(super) autoscaler: Option<Autoscaler>,
    /// The number of available pods in the status.
    pub(super) available: u32,
    pub(super) manager: Option<Manager>,
    /// The value of the annotation `belay.dev/accept-findings`.
    pub(super) accepted: Option<String>,
    /// The names of the template's containers, if they are known.
    pub(super) containers: Vec<String>,
}

impl Spec {
    fn new(kind: RelatedKind, workload: Workload) -> Self {
        let replicas = workload.replicas();
        let Workload {
            metadata,
            spec,
            status,
            ..
        } = workload;
        let is_awaited = matches!(
            kind,
            RelatedKind::Deployment | RelatedKind::Rollout | RelatedKind::StatefulSet
        );
        Self {
            replicas,
            min_ready_seconds: spec.min_ready_seconds.filter(|_| is_awaited).unwrap_or(0),
            is_parallel: spec.pod_management_policy == "Parallel",
            selector: spec.selector,
            autoscaler: None,
            available: u32::try_from(status.available_replicas).unwrap_or(0),
            is_recreated: kind == RelatedKind::Deployment && spec.strategy.type_ == "Recreate",
            manager: metadata.manager(),
            accepted: metadata.annotation(ACCEPT_FINDINGS).map(str::to_owned),
            containers: spec
                .template
                .containers
                .into_iter()
                .flatten()
                .map(|container| container.name)
                .collect(),
        }
    }
}

/// The controllers in the input.
#[derive(Default)]
pub(super) struct Controllers {
    /// The top-level controllers.
    pub(super) specs: HashMap<Key, Spec>,
    pub(super) set_owners: ReplicaSetOwners,
}

impl Controllers {
    /// Calls `on_workload` with each controller, so that none is parsed twice.
    pub(super) fn new(
        related: &Related,
        on_workload: &mut dyn FnMut(RelatedKind, &Workload),
    ) -> Self {
        use RelatedKind::{Deployment, ReplicaSet, ReplicationController, Rollout, StatefulSet};

        let mut all = Self::default();
        for kind in [
            Deployment,
            Rollout,
            ReplicaSet,
            StatefulSet,
            ReplicationController,
        ] {
            for workload in related.workloads(kind) {
                on_workload(kind, &workload);
                let metadata = &workload.metadata;
                if kind != ReplicaSet || all.set_owners.add(metadata) {
                    let key = Key::new(&metadata.namespace, WorkloadRef::new(kind, &metadata.name));
                    all.specs.insert(key, Spec::new(kind, workload));
                }
            }
        }
        // A ScaledObject comes last, and replaces the HorizontalPodAutoscaler that it owns.
        for kind in [
            RelatedKind::HorizontalPodAutoscaler,
            RelatedKind::ScaledObject,
        ] {
            related
                .scalers(kind)
                .for_each(|scaler| all.add_autoscaler(kind, scaler));
        }
        all
    }

    fn add_autoscaler(&mut self, kind: RelatedKind, scaler: Scaler) {
        let is_paused = kind == RelatedKind::ScaledObject
            && from_scaled_object(&scaler)
                .view
                .is_some_and(|view| view.paused);
        let Scaler { metadata, spec } = scaler;
        let target = &spec.scale_target_ref;
        let target_kind = RelatedKind::ALL
            .into_iter()
            .find(|one| one.name() == target.kind());
        let key = target_kind
            .map(|one| Key::new(&metadata.namespace, WorkloadRef::new(one, &target.name)));
        if let Some(workload) = key.and_then(|key| self.specs.get_mut(&key)) {
            let (minimum, maximum) = spec.range().into_inner();
            workload.autoscaler = Some(Autoscaler {
                kind,
                minimum,
                maximum,
                is_paused,
                manager: metadata.manager(),
                name: metadata.name,
            });
        }
    }
}
