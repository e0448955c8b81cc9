//! Volumes, and where they can be had.

use serde::{Deserialize, Serialize};

use super::{Expression, Meta, NodeSelector, Resources, is_default, or_default};

/// A PersistentVolumeClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolumeClaim {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: PersistentVolumeClaimSpec,
    /// `status`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub status: PersistentVolumeClaimStatus,
}

/// `spec` of a PersistentVolumeClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PersistentVolumeClaimSpec {
    /// `volumeName`; empty until it is bound.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub volume_name: String,
    /// `storageClassName`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub storage_class_name: String,
    /// `accessModes`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub access_modes: Vec<String>,
    /// `resources`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resources: super::ContainerResources,
}

/// `status` of a PersistentVolumeClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolumeClaimStatus {
    /// `phase`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub phase: String,
}

/// A PersistentVolume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolume {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: PersistentVolumeSpec,
}

/// `spec` of a PersistentVolume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PersistentVolumeSpec {
    /// `capacity`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub capacity: Resources,
    /// `accessModes`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub access_modes: Vec<String>,
    /// `storageClassName`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub storage_class_name: String,
    /// `nodeAffinity`: the nodes from which it can be reached.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_affinity: VolumeNodeAffinity,
    /// `csi`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub csi: Option<CsiVolume>,
    /// `awsElasticBlockStore`, which its CSI driver serves today.
    #[serde(default, skip_serializing_if = "is_default")]
    pub aws_elastic_block_store: Option<Driverless>,
    /// `local`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub local: Option<Driverless>,
    /// `hostPath`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub host_path: Option<Driverless>,
    /// `claimRef`: the claim that has it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub claim_ref: Option<ClaimRef>,
}

/// `nodeAffinity` of a PersistentVolume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeNodeAffinity {
    /// `required`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub required: Option<NodeSelector>,
}

/// `csi` of a PersistentVolume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CsiVolume {
    /// `driver`.
    pub driver: String,
    /// `volumeHandle`.
    #[serde(default, deserialize_with = "or_default")]
    pub volume_handle: String,
}

/// A source of volumes of which only counts that it is there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Driverless {}

/// The claim that has a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimRef {
    /// `namespace`.
    #[serde(default, deserialize_with = "or_default")]
    pub namespace: String,
    /// `name`.
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
}

/// A StorageClass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StorageClass {
    /// `metadata`.
    pub metadata: Meta,
    /// `provisioner`.
    #[serde(default, deserialize_with = "or_default")]
    pub provisioner: String,
    /// `volumeBindingMode`; empty for `Immediate`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub volume_binding_mode: String,
    /// `allowedTopologies`, of which one has to match.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub allowed_topologies: Vec<TopologyTerm>,
}

/// One of `allowedTopologies`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopologyTerm {
    /// `matchLabelExpressions`: a key and its values, all of which have to match.
    #[serde(default, deserialize_with = "or_default")]
    pub match_label_expressions: Vec<TopologyExpression>,
}

/// A key and the values that it may have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyExpression {
    /// `key`.
    pub key: String,
    /// `values`.
    #[serde(default, deserialize_with = "or_default")]
    pub values: Vec<String>,
}

impl From<&TopologyExpression> for Expression {
    fn from(expression: &TopologyExpression) -> Self {
        Self { key: expression.key.clone(), operator: "In".to_owned(), values: expression.values.clone() }
    }
}

/// A CSINode: how many volumes of which driver a node can have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsiNode {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: CsiNodeSpec,
}

/// `spec` of a CSINode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsiNodeSpec {
    /// `drivers`.
    #[serde(default, deserialize_with = "or_default")]
    pub drivers: Vec<CsiNodeDriver>,
}

/// A driver on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsiNodeDriver {
    /// `name`.
    pub name: String,
    /// `allocatable`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub allocatable: Option<CsiNodeAllocatable>,
}

/// `allocatable` of a driver on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsiNodeAllocatable {
    /// `count`; without one there is no limit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub count: Option<i32>,
}

/// A CSIDriver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsiDriver {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: CsiDriverSpec,
}

/// `spec` of a CSIDriver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CsiDriverSpec {
    /// `preventPodSchedulingIfMissing`: its volumes are only for nodes on which it runs.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub prevent_pod_scheduling_if_missing: bool,
}

/// A VolumeAttachment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeAttachment {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: VolumeAttachmentSpec,
}

/// `spec` of a VolumeAttachment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeAttachmentSpec {
    /// `attacher`: the driver.
    #[serde(default, deserialize_with = "or_default")]
    pub attacher: String,
    /// `nodeName`.
    #[serde(default, deserialize_with = "or_default")]
    pub node_name: String,
    /// `source`.
    #[serde(default, deserialize_with = "or_default")]
    pub source: VolumeAttachmentSource,
}

/// `source` of a VolumeAttachment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeAttachmentSource {
    /// `persistentVolumeName`.
    #[serde(default, deserialize_with = "or_default")]
    pub persistent_volume_name: String,
}
