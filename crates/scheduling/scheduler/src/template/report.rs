//! The output of `belay template`.

use std::collections::BTreeMap;

use belay_messages::{Reason, Unread, Warning};
use schemars::JsonSchema;
use serde::Serialize;

use crate::model::daemons::PodSource;
use crate::new_node::output::{AllocatedDevice, Unpredictable};

/// Predictions of what new nodes will look like.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TemplateReport {
    /// Everything that makes the result less certain.
    pub warnings: Vec<Warning>,
    /// One template for each requested pool or node. If none was requested, one for each pool, sorted by name.
    pub templates: Vec<NodeTemplate>,
    /// Pods and devices whose behavior on new nodes cannot be predicted.
    pub unpredictable: Vec<Unpredictable>,
    /// Kinds that affect the result but are missing from the input.
    pub unread: Vec<Unread>,
}

/// Prediction of a new node after it is initialized and healthy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeTemplate {
    /// NodePool or node group of the new node. Omitted if the reference node belongs to neither.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_pool: Option<String>,
    /// What the prediction is based on: a node, `NODE in FILE` for `--node-template`, or `NodePool NAME`.
    pub from: String,
    /// Instance type of the new node. Omitted if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance_type: Option<String>,
    /// Labels of the new node.
    pub labels: BTreeMap<String, String>,
    /// Keys of the labels that differ between the pool's nodes or belong to a running job. `labels` omits them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unpredictable_labels: Vec<String>,
    /// Taints of the new node.
    pub taints: Vec<TemplateTaint>,
    /// DaemonSet pods and static pods of the new node.
    pub pods: Vec<TemplatePod>,
    /// Amount of each allocatable resource that remains after the DaemonSet pods and static pods.
    pub free: BTreeMap<String, String>,
    /// Devices that are local to the new node.
    pub devices: Vec<TemplateDevice>,
    /// Human-readable differences between the reference node and the pool's other nodes.
    pub differences: Vec<String>,
}

/// A taint of a node or a device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TemplateTaint {
    /// Taint key.
    pub key: String,
    /// Taint value. Omitted if empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub value: String,
    /// Taint effect, such as `NoSchedule`.
    pub effect: String,
}

/// A DaemonSet pod or static pod on a new node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TemplatePod {
    /// `NAMESPACE/NAME` of the DaemonSet, or of the static pod without the node name suffix.
    pub pod: String,
    /// Whether the pod is a DaemonSet pod or a static pod.
    pub source: PodSource,
    /// Whether the pod is expected on the new node but does not run on the reference node.
    pub missing: bool,
    /// Resource requests of the pod.
    pub requests: BTreeMap<String, String>,
    /// Devices allocated to the pod's ResourceClaims. Omitted if there are none or they cannot be predicted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<AllocatedDevice>,
    /// Why the pod does not fit on the node. If set, the pod uses no resources.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub because: Option<NoRoom>,
}

/// Reason why a DaemonSet pod or static pod does not fit on a new node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct NoRoom {
    /// Machine-readable reason, such as `Resources` or `HostPorts`.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// Human-readable explanation of the reason.
    pub message: String,
}

/// A device on a new node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TemplateDevice {
    /// Name of the DRA driver.
    pub driver: String,
    /// Name of the driver's resource pool.
    pub pool: String,
    /// Name of the device.
    pub device: String,
    /// Whether the device, or a share of it, is available to other pods.
    pub free: bool,
    /// Pods to which the device, or a share of it, is allocated.
    pub taken_by: Vec<String>,
    /// Remaining amount of each capacity. Set only for a shared device.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub left: BTreeMap<String, String>,
    /// Taints of the device.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub taints: Vec<TemplateTaint>,
    /// Whether the device is known only from an allocation, and not from a ResourceSlice.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inferred: bool,
}
