//! Pods.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Affinity, Condition, Meta, Resources, SpreadConstraint, is_default, or_default};

/// The conditions of a pod that are read, none of them for its time.
pub const POD_CONDITIONS: [&str; 3] = ["PodScheduled", "Ready", "PodResizePending"];

/// A Pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pod {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: PodSpec,
    /// `status`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub status: PodStatus,
}

/// `spec` of a Pod, or of what pods are made from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodSpec {
    /// `nodeName`; empty until the pod is bound.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_name: String,
    /// `nodeSelector`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_selector: BTreeMap<String, String>,
    /// `affinity`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub affinity: Affinity,
    /// `tolerations`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub tolerations: Vec<Toleration>,
    /// `topologySpreadConstraints`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub topology_spread_constraints: Vec<SpreadConstraint>,
    /// `containers`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub containers: Vec<Container>,
    /// `initContainers`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub init_containers: Vec<Container>,
    /// `overhead`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub overhead: Resources,
    /// `resources`: those of the whole pod.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resources: ContainerResources,
    /// `priority`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub priority: i32,
    /// `priorityClassName`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub priority_class_name: String,
    /// `runtimeClassName`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub runtime_class_name: String,
    /// `hostNetwork`: the containers' ports are the node's.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub host_network: bool,
    /// `volumes`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub volumes: Vec<Volume>,
    /// `schedulingGates`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub scheduling_gates: Vec<Gate>,
    /// `resourceClaims`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resource_claims: Vec<Claim>,
}

/// A container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Container {
    /// `name`.
    pub name: String,
    /// `resources`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resources: ContainerResources,
    /// `ports`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub ports: Vec<Port>,
    /// `restartPolicy`: `Always` makes a sidecar of an init container.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub restart_policy: String,
}

/// `resources` of a container or a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerResources {
    /// `requests`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub requests: Resources,
    /// `limits`: what is not requested is requested by them.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub limits: Resources,
}

/// A port of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Port {
    /// `containerPort`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub container_port: i32,
    /// `hostPort`; 0 where it takes none.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub host_port: i32,
    /// `hostIP`; empty for all.
    #[serde(default, rename = "hostIP", deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub host_ip: String,
    /// `protocol`; empty for `TCP`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub protocol: String,
}

/// A toleration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Toleration {
    /// `key`; empty for all.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub key: String,
    /// `operator`; empty for `Equal`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub operator: String,
    /// `value`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub value: String,
    /// `effect`; empty for all.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub effect: String,
}

/// A volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Volume {
    /// `name`.
    pub name: String,
    /// `persistentVolumeClaim`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub persistent_volume_claim: Option<Claimed>,
    /// `ephemeral`: a claim that is made for the pod, and called by both names.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ephemeral: Option<EphemeralVolume>,
}

/// `persistentVolumeClaim` of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Claimed {
    /// `claimName`.
    pub claim_name: String,
}

/// `ephemeral` of a volume: that it is there is all that counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EphemeralVolume {}

/// A scheduling gate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gate {
    /// `name`.
    pub name: String,
}

/// A claim for devices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Claim {
    /// `name`.
    pub name: String,
    /// `resourceClaimName`: a claim that others may have too.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resource_claim_name: String,
    /// `resourceClaimTemplateName`: of this a claim is made for the pod alone.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resource_claim_template_name: String,
}

/// The claim that was made of a template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClaimStatus {
    /// `name`, as in the pod's `resourceClaims`.
    pub name: String,
    /// `resourceClaimName`; empty where none is needed.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resource_claim_name: String,
}

/// The claim that kube-scheduler made for a pod's extended resources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExtendedClaimStatus {
    /// `resourceClaimName`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resource_claim_name: String,
}

/// `status` of a Pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodStatus {
    /// `phase`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub phase: String,
    /// `conditions`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub conditions: Vec<Condition>,
    /// `startTime`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub start_time: Option<Timestamp>,
    /// `nominatedNodeName`: others are being evicted there for it.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub nominated_node_name: String,
    /// `containerStatuses`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub container_statuses: Vec<ContainerStatus>,
    /// `initContainerStatuses`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub init_container_statuses: Vec<ContainerStatus>,
    /// `resourceClaimStatuses`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resource_claim_statuses: Vec<ClaimStatus>,
    /// `extendedResourceClaimStatus`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub extended_resource_claim_status: ExtendedClaimStatus,
}

/// What a container has of the node, which differs from what it asks for while it is resized.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ContainerStatus {
    /// `name`.
    pub name: String,
    /// `allocatedResources`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub allocated_resources: Option<Resources>,
    /// `resources`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub resources: Option<ContainerResources>,
}
