//! Volumes and their topology.

use serde::{Deserialize, Serialize};

use super::{Expression, LabelSelector, Meta, NodeSelector, Resources, is_default, or_default};
use crate::quantity::Quantity;

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolumeClaim {
    #[serde_with(skip_apply)]
    pub metadata: Meta,
    pub spec: PersistentVolumeClaimSpec,
    #[serde(skip_serializing_if = "is_default")]
    pub status: PersistentVolumeClaimStatus,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PersistentVolumeClaimSpec {
    /// The volume that the claim is bound to, or that it requests by name.
    pub volume_name: String,
    /// `None` requests the default class. An empty name requests a volume without a class.
    pub storage_class_name: Option<String>,
    pub access_modes: Vec<String>,
    pub resources: super::ContainerResources,
    /// Empty means `Filesystem`.
    pub volume_mode: String,
    pub volume_attributes_class_name: String,
    /// The labels that the volume must have.
    pub selector: Option<LabelSelector>,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolumeClaimStatus {
    pub phase: String,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolume {
    #[serde_with(skip_apply)]
    pub metadata: Meta,
    pub spec: PersistentVolumeSpec,
    #[serde(skip_serializing_if = "is_default")]
    pub status: PersistentVolumeStatus,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolumeStatus {
    pub phase: String,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PersistentVolumeSpec {
    pub capacity: Resources,
    pub access_modes: Vec<String>,
    pub storage_class_name: String,
    /// Empty means `Filesystem`.
    pub volume_mode: String,
    pub volume_attributes_class_name: String,
    /// Empty in an old snapshot.
    pub persistent_volume_reclaim_policy: String,
    /// The nodes that can access the volume.
    pub node_affinity: VolumeNodeAffinity,
    pub csi: Option<CsiVolume>,
    /// An in-tree EBS volume, which the EBS CSI driver serves.
    pub aws_elastic_block_store: Option<OpaqueVolumeSource>,
    pub azure_disk: Option<OpaqueVolumeSource>,
    pub cinder: Option<OpaqueVolumeSource>,
    pub fc: Option<OpaqueVolumeSource>,
    pub gce_persistent_disk: Option<OpaqueVolumeSource>,
    pub iscsi: Option<OpaqueVolumeSource>,
    pub vsphere_volume: Option<OpaqueVolumeSource>,
    pub local: Option<OpaqueVolumeSource>,
    pub host_path: Option<OpaqueVolumeSource>,
    /// The PersistentVolumeClaim that the volume is bound to, or is reserved for.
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
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimRef {
    pub namespace: String,
    pub name: String,
    /// Empty if the volume is reserved for any claim with this name.
    #[serde(skip_serializing_if = "is_default")]
    pub uid: String,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StorageClass {
    #[serde_with(skip_apply)]
    pub metadata: Meta,
    pub provisioner: String,
    /// Empty means `Immediate`.
    #[serde(skip_serializing_if = "is_default")]
    pub volume_binding_mode: String,
    /// At least one term must match. Empty allows all nodes.
    #[serde(skip_serializing_if = "is_default")]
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

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CsiDriverSpec {
    /// Whether the driver's volumes are attached to nodes. `None` means true.
    pub attach_required: Option<bool>,
    /// If true, the driver's volumes can only be used on nodes that run the driver.
    pub prevent_pod_scheduling_if_missing: bool,
    /// If true, kube-scheduler checks the driver's CSIStorageCapacity objects when it places a pod with a new volume.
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
