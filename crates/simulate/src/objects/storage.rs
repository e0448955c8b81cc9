//! Volumes and their topology.

use serde::{Deserialize, Serialize};

use super::{Expression, Meta, NodeSelector, Resources, is_default, or_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolumeClaim {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: PersistentVolumeClaimSpec,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub status: PersistentVolumeClaimStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PersistentVolumeClaimSpec {
    /// Empty until the claim is bound.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub volume_name: String,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub storage_class_name: String,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub access_modes: Vec<String>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resources: super::ContainerResources,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolumeClaimStatus {
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub phase: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolume {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: PersistentVolumeSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PersistentVolumeSpec {
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub capacity: Resources,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub access_modes: Vec<String>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub storage_class_name: String,
    /// The nodes that can access the volume.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_affinity: VolumeNodeAffinity,
    #[serde(default, skip_serializing_if = "is_default")]
    pub csi: Option<CsiVolume>,
    /// An in-tree EBS volume, which the EBS CSI driver serves.
    #[serde(default, skip_serializing_if = "is_default")]
    pub aws_elastic_block_store: Option<OpaqueVolumeSource>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub local: Option<OpaqueVolumeSource>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub host_path: Option<OpaqueVolumeSource>,
    /// The PersistentVolumeClaim that the volume is bound to.
    #[serde(default, skip_serializing_if = "is_default")]
    pub claim_ref: Option<ClaimRef>,
}

/// `nodeAffinity` of a PersistentVolume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeNodeAffinity {
    #[serde(default, skip_serializing_if = "is_default")]
    pub required: Option<NodeSelector>,
}

/// `csi` of a PersistentVolume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CsiVolume {
    pub driver: String,
    #[serde(default, deserialize_with = "or_default")]
    pub volume_handle: String,
}

/// A volume source whose fields are not read. Only its presence matters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpaqueVolumeSource {}

/// A reference to the PersistentVolumeClaim that a volume is bound to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimRef {
    #[serde(default, deserialize_with = "or_default")]
    pub namespace: String,
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StorageClass {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub provisioner: String,
    /// Empty means `Immediate`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub volume_binding_mode: String,
    /// At least one term must match.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub allowed_topologies: Vec<TopologyTerm>,
}

/// One of `allowedTopologies`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopologyTerm {
    /// All expressions must match.
    #[serde(default, deserialize_with = "or_default")]
    pub match_label_expressions: Vec<TopologyExpression>,
}

/// A label key and its allowed values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyExpression {
    pub key: String,
    #[serde(default, deserialize_with = "or_default")]
    pub values: Vec<String>,
}

impl From<&TopologyExpression> for Expression {
    fn from(expression: &TopologyExpression) -> Self {
        Self { key: expression.key.clone(), operator: "In".to_owned(), values: expression.values.clone() }
    }
}

/// A CSINode, which lists a node's volume limit for each driver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsiNode {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: CsiNodeSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsiNodeSpec {
    #[serde(default, deserialize_with = "or_default")]
    pub drivers: Vec<CsiNodeDriver>,
}

/// A driver on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsiNodeDriver {
    pub name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub allocatable: Option<CsiNodeAllocatable>,
}

/// `allocatable` of a driver on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsiNodeAllocatable {
    /// `None` means no limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub count: Option<i32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsiDriver {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: CsiDriverSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CsiDriverSpec {
    /// If true, the driver's volumes can only be used on nodes that run the driver.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub prevent_pod_scheduling_if_missing: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeAttachment {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: VolumeAttachmentSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeAttachmentSpec {
    /// The name of the CSI driver.
    #[serde(default, deserialize_with = "or_default")]
    pub attacher: String,
    #[serde(default, deserialize_with = "or_default")]
    pub node_name: String,
    #[serde(default, deserialize_with = "or_default")]
    pub source: VolumeAttachmentSource,
}

/// `source` of a VolumeAttachment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeAttachmentSource {
    #[serde(default, deserialize_with = "or_default")]
    pub persistent_volume_name: String,
}
