//! Volumes and their topology.

use serde::{Deserialize, Serialize};

use super::{Expression, LabelSelector, Meta, NodeSelector, Resources, is_default, or_default};
use crate::quantity::Quantity;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolumeClaim {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: PersistentVolumeClaimSpec,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub status: PersistentVolumeClaimStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PersistentVolumeClaimSpec {
    /// The volume that the claim is bound to, or that it requests by name.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub volume_name: String,
    /// `None` requests the default class. An empty name requests a volume without a class.
    #[serde(default, skip_serializing_if = "is_default")]
    pub storage_class_name: Option<String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub access_modes: Vec<String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub resources: super::ContainerResources,
    /// Empty means `Filesystem`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub volume_mode: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub volume_attributes_class_name: String,
    /// The labels that the volume must have.
    #[serde(default, skip_serializing_if = "is_default")]
    pub selector: Option<LabelSelector>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolumeClaimStatus {
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub phase: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolume {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: PersistentVolumeSpec,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub status: PersistentVolumeStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolumeStatus {
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub phase: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PersistentVolumeSpec {
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub capacity: Resources,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub access_modes: Vec<String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub storage_class_name: String,
    /// Empty means `Filesystem`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub volume_mode: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub volume_attributes_class_name: String,
    /// Empty in an old snapshot.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub persistent_volume_reclaim_policy: String,
    /// The nodes that can access the volume.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub node_affinity: VolumeNodeAffinity,
    #[serde(default, skip_serializing_if = "is_default")]
    pub csi: Option<CsiVolume>,
    /// An in-tree EBS volume, which the EBS CSI driver serves.
    #[serde(default, skip_serializing_if = "is_default")]
    pub aws_elastic_block_store: Option<OpaqueVolumeSource>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub azure_disk: Option<OpaqueVolumeSource>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub cinder: Option<OpaqueVolumeSource>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub fc: Option<OpaqueVolumeSource>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub gce_persistent_disk: Option<OpaqueVolumeSource>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub iscsi: Option<OpaqueVolumeSource>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub vsphere_volume: Option<OpaqueVolumeSource>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub local: Option<OpaqueVolumeSource>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub host_path: Option<OpaqueVolumeSource>,
    /// The PersistentVolumeClaim that the volume is bound to, or is reserved for.
    #[serde(default, skip_serializing_if = "is_default")]
    pub claim_ref: Option<ClaimRef>,
}

impl PersistentVolumeSpec {
    /// Returns whether the volume is a disk that Kubernetes attaches to a node, and that was created without CSI.
    ///
    /// The plugins for iSCSI and Fibre Channel are attachable like those of cloud disks (`pkg/volume/iscsi/attacher.go`,
    /// `pkg/volume/fc/attacher.go`). `IsMultiAttachAllowed` in `pkg/volume/util/util.go` therefore applies to them.
    pub fn is_in_tree_disk(&self) -> bool {
        self.aws_elastic_block_store.is_some()
            || self.azure_disk.is_some()
            || self.cinder.is_some()
            || self.fc.is_some()
            || self.gce_persistent_disk.is_some()
            || self.iscsi.is_some()
            || self.vsphere_volume.is_some()
    }

    /// Returns the value of each `In` expression of the node affinity that has only one. If that is the name of a node,
    /// the volume is local to it.
    pub fn required_values(&self) -> impl Iterator<Item = &String> {
        let selector = self.node_affinity.required.iter();
        selector
            .flat_map(|selector| &selector.node_selector_terms)
            .flat_map(|term| term.match_expressions.iter().chain(&term.match_fields))
            .filter(|expression| expression.operator == "In" && expression.values.len() == 1)
            .flat_map(|expression| &expression.values)
    }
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
    /// Empty if the volume is reserved for any claim with this name.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub uid: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StorageClass {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub provisioner: String,
    /// Empty means `Immediate`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub volume_binding_mode: String,
    /// At least one term must match. Empty allows all nodes.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub allowed_topologies: Vec<TopologyTerm>,
}

impl StorageClass {
    /// Returns whether kube-scheduler chooses the volumes of the class's claims.
    pub fn waits_for_first_consumer(&self) -> bool {
        self.volume_binding_mode == "WaitForFirstConsumer"
    }

    /// Returns whether the class creates volumes dynamically.
    pub fn can_provision(&self) -> bool {
        !matches!(&*self.provisioner, "" | "kubernetes.io/no-provisioner")
    }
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
        Self {
            key: expression.key.clone(),
            operator: "In".to_owned(),
            values: expression.values.clone(),
        }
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
    /// Whether the driver's volumes are attached to nodes. `None` means true.
    #[serde(default, skip_serializing_if = "is_default")]
    pub attach_required: Option<bool>,
    /// If true, the driver's volumes can only be used on nodes that run the driver.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub prevent_pod_scheduling_if_missing: bool,
    /// If true, kube-scheduler checks the driver's CSIStorageCapacity objects when it places a pod with a new volume.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub storage_capacity: bool,
}

/// A CSIStorageCapacity, which reports the free storage of one StorageClass on some nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CsiStorageCapacity {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub storage_class_name: String,
    /// The nodes that can access the storage. `None` means no node, and an empty selector means all nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node_topology: Option<LabelSelector>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub capacity: Option<Quantity>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub maximum_volume_size: Option<Quantity>,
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
