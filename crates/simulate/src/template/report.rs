//! What `template` says.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use crate::cluster::daemons::PodSource;
use crate::fresh::words::{AllocatedDevice, Unpredictable};
use crate::reason::Reason;
use crate::unread::Unread;

/// What fresh nodes will carry.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TemplateReport {
    /// One for each pool or node that was named, else for each pool by name.
    pub templates: Vec<NodeTemplate>,
    /// What cannot be told of them.
    pub unpredictable: Vec<Unpredictable>,
    /// Kinds that the answer hangs on and of which nothing was read.
    pub unread: Vec<Unread>,
}

/// A fresh node that is healthy and has started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeTemplate {
    /// Its NodePool or node group; left out for the likeness of a node that has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_pool: Option<String>,
    /// The node whose likeness it is, or `NodePool NAME` where there is none.
    pub from: String,
    /// Left out where it is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance_type: Option<String>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its taints.
    pub taints: Vec<TemplateTaint>,
    /// Its DaemonSet and static pods.
    pub pods: Vec<TemplatePod>,
    /// What they leave of each resource.
    pub free: BTreeMap<String, String>,
    /// Its own devices.
    pub devices: Vec<TemplateDevice>,
    /// Where the pool's live nodes disagree, in sentences.
    pub differences: Vec<String>,
}

/// A taint of a node or a device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TemplateTaint {
    /// `key`.
    pub key: String,
    /// `value`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub value: String,
    /// `effect`.
    pub effect: String,
}

/// A pod that comes with the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TemplatePod {
    /// `NAMESPACE/NAME` of its DaemonSet, or of the static pod without its node's name.
    pub pod: String,
    /// Who puts it there.
    pub source: PodSource,
    /// It should run on the model, and does not yet.
    pub missing: bool,
    /// What it asks for.
    pub requests: BTreeMap<String, String>,
    /// The devices of its claims; left out where it has none, or they cannot be told.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<AllocatedDevice>,
    /// Why the node has no room for it; then it takes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub because: Option<NoRoom>,
}

/// Why a pod that comes with the node stays pending.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct NoRoom {
    /// The word for it.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// The same for people.
    pub message: String,
}

/// A device that a fresh node brings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TemplateDevice {
    /// The driver.
    pub driver: String,
    /// The driver's pool.
    pub pool: String,
    /// The device.
    pub device: String,
    /// Another pod could have it, or a share of it.
    pub free: bool,
    /// The pods that have it, or a share of it.
    pub taken_by: Vec<String>,
    /// Of a device that is shared: what is left of each capacity.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub left: BTreeMap<String, String>,
    /// Its taints.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub taints: Vec<TemplateTaint>,
    /// Only an allocation tells of it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub inferred: bool,
}
