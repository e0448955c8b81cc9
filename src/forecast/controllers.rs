//! Parses the controllers of pods, each once: the replica counts, and the views that handover decisions read.

use std::collections::HashMap;

use belay_cluster::project;
use belay_cluster::watch::subset::{DeploymentSubset, ReplicaSetSubset};
use belay_core::annotations::ACCEPT_FINDINGS;
use belay_core::managers::Manager;
use belay_decide::view::{DeploymentView, ReplicaSetView, Strategy};
use belay_forecast::WorkloadKind;
use belay_objects::{Meta, Owner};
use belay_snapshot::RelatedKind;
use kube::api::{DynamicObject, ObjectMeta};
use serde::Deserialize;

use super::parse::Parser;

/// Identifies a controller. For a pod without a controller, the kind is empty.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    group: String,
    kind: String,
    pub(super) namespace: String,
    pub(super) name: String,
}

impl Key {
    pub(super) fn new(group: &str, kind: &str, namespace: &str, name: &str) -> Self {
        Self { group: group.to_owned(), kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() }
    }

    pub(super) fn from_kind(kind: RelatedKind, namespace: &str, name: &str) -> Self {
        Self::new(kind.group(), kind.name(), namespace, name)
    }

    pub(super) fn from_owner(owner: &Owner, namespace: &str) -> Self {
        Self::new(group_of(&owner.api_version), &owner.kind, namespace, &owner.name)
    }

    pub(super) fn is(&self, kind: RelatedKind) -> bool {
        self.kind == kind.name() && self.group == kind.group()
    }

    pub(super) fn workload_kind(&self, spec: Option<&Spec>) -> WorkloadKind {
        match (self.group.as_str(), self.kind.as_str()) {
            ("apps", "Deployment") => WorkloadKind::Deployment,
            ("argoproj.io", "Rollout") => WorkloadKind::Rollout,
            ("apps", "StatefulSet") => {
                WorkloadKind::StatefulSet { is_ordered: spec.is_none_or(|spec| !spec.is_parallel) }
            }
            ("apps", "ReplicaSet") => WorkloadKind::ReplicaSet,
            ("", "ReplicationController") => WorkloadKind::ReplicationController,
            ("batch", "Job") => WorkloadKind::Job,
            ("apps" | "extensions", "DaemonSet") => WorkloadKind::DaemonSet,
            ("", "Node") => WorkloadKind::Static,
            ("", "") => WorkloadKind::Pod,
            (group, kind) => WorkloadKind::Other { group: group.to_owned(), kind: kind.to_owned() },
        }
    }
}

fn group_of(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

fn manager(metadata: &ObjectMeta) -> Option<Manager> {
    let value_of = |key: &str| {
        [&metadata.annotations, &metadata.labels].into_iter().flatten().find_map(|map| map.get(key)).map(String::as_str)
    };
    let owner = metadata.owner_references.iter().flatten().find(|owner| owner.controller == Some(true));
    let namespace = metadata.namespace.as_deref().unwrap_or_default();
    Manager::find(namespace, value_of, owner.map(|owner| (owner.kind.as_str(), owner.name.as_str())))
}

fn accepted(metadata: &ObjectMeta) -> Option<String> {
    metadata.annotations.as_ref()?.get(ACCEPT_FINDINGS).cloned()
}

/// Returns the owner that controls the object.
pub(super) fn controller_of(metadata: &Meta) -> Option<&Owner> {
    metadata.owner_references.iter().find(|owner| owner.controller)
}

/// The fields of a controller that decide when its pods are replaced.
pub(super) struct Spec {
    pub(super) replicas: u32,
    /// Zero for the kinds that have no handovers.
    pub(super) min_ready_seconds: u32,
    is_parallel: bool,
    /// The strategy is `Recreate`.
    pub(super) is_recreated: bool,
    pub(super) manager: Option<Manager>,
    /// The value of the annotation `belay.dev/accept-findings`.
    pub(super) accepted: Option<String>,
}

/// A StatefulSet or a ReplicationController, for which the webhook has no view.
#[derive(Deserialize)]
struct PlainController {
    metadata: Meta,
    #[serde(default)]
    spec: PlainSpec,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PlainSpec {
    replicas: Option<u32>,
    pod_management_policy: Option<String>,
}

/// The controllers in the input.
#[derive(Default)]
pub(super) struct Controllers {
    /// The top-level controllers.
    pub(super) specs: HashMap<Key, Spec>,
    /// The Deployment or Rollout of each ReplicaSet that has one.
    pub(super) set_owners: HashMap<Key, Key>,
}

/// The controllers as the webhook sees them.
#[derive(Default)]
pub(super) struct Views {
    /// The Deployments and Rollouts.
    pub(super) workloads: Vec<DeploymentView>,
    pub(super) sets: Vec<ReplicaSetView>,
}

impl Controllers {
    pub(super) fn parse(parser: &mut Parser<'_>) -> (Self, Views) {
        let mut all = Self::default();
        let mut views = Views::default();
        parser.try_for_each(RelatedKind::Deployment, |one: DeploymentSubset| {
            all.add_workload(RelatedKind::Deployment, project::deployment(&one), &one.metadata, &mut views)
        });
        parser.try_for_each(RelatedKind::Rollout, |one: DynamicObject| {
            // The projection would replace an invalid count with the default.
            Option::<u32>::deserialize(&one.data["spec"]["replicas"]).ok()?;
            all.add_workload(RelatedKind::Rollout, project::rollout::rollout(&one).0, &one.metadata, &mut views)
        });
        parser.try_for_each(RelatedKind::ReplicaSet, |one: ReplicaSetSubset| all.add_set(&one, &mut views));
        for kind in [RelatedKind::StatefulSet, RelatedKind::ReplicationController] {
            parser.for_each(kind, |PlainController { metadata, spec }| {
                let is_parallel = spec.pod_management_policy.as_deref() == Some("Parallel");
                let spec = Spec {
                    replicas: spec.replicas.unwrap_or(1),
                    min_ready_seconds: 0,
                    is_parallel,
                    is_recreated: false,
                    manager: metadata.manager(),
                    accepted: metadata.annotation(ACCEPT_FINDINGS).map(str::to_owned),
                };
                all.specs.insert(Key::from_kind(kind, &metadata.namespace, &metadata.name), spec);
            });
        }
        (all, views)
    }

    /// Returns `None` for a negative number.
    fn add_workload(
        &mut self,
        kind: RelatedKind,
        view: DeploymentView,
        metadata: &ObjectMeta,
        views: &mut Views,
    ) -> Option<()> {
        let replicas = u32::try_from(view.replicas).ok()?;
        let min_ready_seconds = u32::try_from(view.min_ready_seconds).ok()?;
        let is_recreated = view.strategy == Strategy::Recreate;
        let spec = Spec {
            replicas,
            min_ready_seconds,
            is_parallel: false,
            is_recreated,
            manager: manager(metadata),
            accepted: accepted(metadata),
        };
        self.specs.insert(Key::from_kind(kind, &view.namespace, &view.name), spec);
        views.workloads.push(view);
        Some(())
    }

    /// Returns `None` for a negative replica count.
    fn add_set(&mut self, set: &ReplicaSetSubset, views: &mut Views) -> Option<()> {
        let view = project::replica_set(set);
        let replicas = u32::try_from(view.replicas).ok()?;
        let key = Key::from_kind(RelatedKind::ReplicaSet, &view.namespace, &view.name);
        let controller = set.metadata.owner_references.iter().flatten().find(|owner| owner.controller == Some(true));
        let owner = controller.map(|one| Key::new(group_of(&one.api_version), &one.kind, &view.namespace, &one.name));
        if let Some(owner) = owner.filter(|owner| owner.is(RelatedKind::Deployment) || owner.is(RelatedKind::Rollout)) {
            self.set_owners.insert(key, owner);
        } else {
            self.specs.insert(
                key,
                Spec {
                    replicas,
                    min_ready_seconds: 0,
                    is_parallel: false,
                    is_recreated: false,
                    manager: manager(&set.metadata),
                    accepted: accepted(&set.metadata),
                },
            );
        }
        views.sets.push(view);
        Some(())
    }
}
