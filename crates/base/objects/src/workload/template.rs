//! The pod template of a workload.

use std::collections::BTreeMap;

use belay_kube_rules::annotations::{ACCEPT_FINDINGS, HANDOVER, RESTART, SAFE_TO_EVICT};
use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use belay_kube_rules::pre_stop;
use serde::{Deserialize, Deserializer, Serialize};

use crate::meta::RetainedKeys;
use crate::pod::data_directory::Mount;
use crate::pod::{ContainerRole, Lifecycle, PodSpec, Port, Present, Toleration, Volume, role};
use crate::pod_affinity::{Affinity, SpreadConstraint};
use crate::{is_default, or_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct WorkloadTemplate {
    #[serde(skip_serializing_if = "is_default")]
    pub metadata: WorkloadTemplateMeta,
    /// The containers and init containers. Any others in a pod were injected. `None` if they are unknown.
    #[serde(skip_serializing_if = "is_default")]
    pub containers: Option<Vec<Named>>,
    /// The volumes, or `None` if they are unknown.
    #[serde(skip_serializing_if = "is_default")]
    pub volumes: Option<Vec<Named>>,
    #[serde(skip_serializing_if = "is_default")]
    pub spec: TemplateBody,
}

impl WorkloadTemplate {
    /// Returns the complete pod spec, if it is known.
    pub fn pod_spec(&self) -> Option<&PodSpec> {
        match &self.spec {
            TemplateBody::Pod(spec) if !spec.containers.is_empty() => Some(spec),
            _ => None,
        }
    }

    /// Returns whether the template is known to have no container with this name.
    pub fn lacks_container(&self, name: &str) -> bool {
        lacks(self.containers.as_deref(), name)
    }

    /// Returns whether the template is known to have no volume with this name.
    pub fn lacks_volume(&self, name: &str) -> bool {
        lacks(self.volumes.as_deref(), name)
    }
}

fn lacks(items: Option<&[Named]>, name: &str) -> bool {
    items.is_some_and(|items| items.iter().all(|item| item.name != name))
}

/// A container or a volume of which only the name matters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Named {
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkloadTemplateMeta {
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub labels: BTreeMap<String, String>,
    /// Only [`RESTART`], and the keys that affect an eviction or its findings.
    #[serde(
        default,
        deserialize_with = "retained_annotations",
        skip_serializing_if = "is_default"
    )]
    pub annotations: BTreeMap<String, String>,
}

impl WorkloadTemplateMeta {
    pub const RETAINED_KEYS: [&str; 5] = [
        RESTART,
        HANDOVER,
        ACCEPT_FINDINGS,
        DO_NOT_DISRUPT,
        SAFE_TO_EVICT,
    ];
}

fn retained_annotations<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let RetainedAnnotations(annotations) = or_default(deserializer)?;
    Ok(annotations)
}

#[derive(Default)]
struct RetainedAnnotations(BTreeMap<String, String>);

impl<'de> Deserialize<'de> for RetainedAnnotations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer
            .deserialize_map(RetainedKeys(&WorkloadTemplateMeta::RETAINED_KEYS))
            .map(Self)
    }
}

/// What is retained of a template's `spec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum TemplateBody {
    #[default]
    Omitted,
    /// For a Deployment or a Rollout.
    Handover(Box<HandoverSpec>),
    /// For a controller that creates pods directly. Snapshots up to version 0.3 have it only for a StatefulSet with an
    /// unfinished update.
    Pod(Box<PodSpec>),
}

/// The fields of a pod spec that affect a handover. The webhook reads them from the API, and a snapshot stores them.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HandoverSpec {
    #[serde(skip_serializing_if = "is_default")]
    pub node_name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub node_selector: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_default")]
    pub affinity: Affinity,
    #[serde(skip_serializing_if = "is_default")]
    pub tolerations: Vec<Toleration>,
    #[serde(skip_serializing_if = "is_default")]
    pub topology_spread_constraints: Vec<SpreadConstraint>,
    #[serde(skip_serializing_if = "is_default")]
    pub containers: Vec<TemplateContainer>,
    #[serde(skip_serializing)]
    pub(super) init_containers: Vec<TemplateContainer>,
    #[serde(skip_serializing_if = "is_default")]
    pub volumes: Vec<Volume>,
    #[serde(skip_serializing_if = "is_default")]
    pub readiness_gates: Vec<Present>,
    #[serde(skip_serializing_if = "is_default")]
    pub termination_grace_period_seconds: Option<i64>,
}

impl HandoverSpec {
    /// Returns whether a serving container can stop as soon as the pod is deleted.
    pub fn lacks_pre_stop_delay(&self) -> bool {
        pre_stop::lacks_delay(self.containers.iter().map(TemplateContainer::stop_behavior))
    }

    /// Returns whether a regular container has a `preStop` hook of any kind.
    pub fn has_pre_stop_hook(&self) -> bool {
        let mut containers = self.containers.iter();
        containers.any(|container| container.lifecycle.pre_stop.is_some())
    }

    /// Returns whether the pod is a well-known database, broker or cache.
    pub fn is_data_store(&self) -> bool {
        role::data_store(self.containers.iter().map(TemplateContainer::role)).is_some()
    }

    /// Returns whether the pod can write to a volume that outlasts it.
    pub fn has_writable_volume(&self) -> bool {
        self.mounted_volumes()
            .any(|volume| volume.is_writable_and_persistent())
    }

    /// Returns the volumes, with what their mounts show.
    pub(super) fn mounted_volumes(&self) -> impl Iterator<Item = Volume> {
        self.volumes.iter().cloned().map(|mut volume| {
            let containers = self.containers.iter().chain(&self.init_containers);
            let mounts = containers.flat_map(|container| container.volume_mounts.iter().flatten());
            volume.apply_mounts(mounts);
            volume
        })
    }

    /// Returns the names of the PersistentVolumeClaims that the pod mounts.
    pub fn claims(&self) -> impl Iterator<Item = &str> {
        self.volumes
            .iter()
            .filter_map(|volume| volume.persistent_volume_claim.as_ref())
            .map(|claim| claim.claim_name.as_str())
    }
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TemplateContainer {
    /// Reading moves it to [`WorkloadTemplate::containers`].
    #[serde(skip_serializing)]
    name: String,
    /// Reading replaces it with `role`.
    #[serde(skip_serializing)]
    image: String,
    #[serde(skip_serializing_if = "is_default")]
    role: Option<ContainerRole>,
    /// Reading moves what they show to the volumes.
    #[serde(skip_serializing)]
    volume_mounts: Vec<Option<Mount>>,
    #[serde(skip_serializing_if = "is_default")]
    pub lifecycle: Lifecycle,
    #[serde(skip_serializing_if = "is_default")]
    pub ports: Vec<Port>,
    #[serde(skip_serializing_if = "is_default")]
    pub readiness_probe: Option<Probe>,
    #[serde(skip_serializing_if = "is_default")]
    pub liveness_probe: Option<Probe>,
    #[serde(skip_serializing_if = "is_default")]
    pub startup_probe: Option<Probe>,
}

impl TemplateContainer {
    fn role(&self) -> Option<ContainerRole> {
        let ports = self.ports.iter().map(|port| port.container_port);
        self.role
            .or_else(|| ContainerRole::of_container(&self.name, &self.image, ports))
    }

    /// Removes the fields that a snapshot does not store, and returns the name.
    pub(super) fn reduce(&mut self) -> Named {
        self.role = self.role();
        self.image = String::new();
        self.volume_mounts = Vec::new();
        self.ports.fill(Port::default());
        Named {
            name: std::mem::take(&mut self.name),
        }
    }

    fn stop_behavior(&self) -> pre_stop::Container {
        let serves = !self.ports.is_empty() || self.readiness_probe.is_some();
        self.lifecycle.stop(serves)
    }
}

/// The timing of a probe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Probe {
    #[serde(default, skip_serializing_if = "is_default")]
    pub initial_delay_seconds: Option<i32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub period_seconds: Option<i32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub success_threshold: Option<i32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub failure_threshold: Option<i32>,
}
