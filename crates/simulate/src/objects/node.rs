//! Nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Condition, Meta, is_default, or_default};
use crate::quantity::Quantity;

/// Amounts by the resource's name.
pub type Resources = BTreeMap<String, Quantity>;

/// A Node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: NodeSpec,
    /// `status`.
    #[serde(default, deserialize_with = "or_default")]
    pub status: NodeStatus,
}

/// `spec` of a Node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSpec {
    /// `providerID`.
    #[serde(default, rename = "providerID", deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub provider_id: String,
    /// `unschedulable`: it is cordoned.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub unschedulable: bool,
    /// `taints`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub taints: Vec<Taint>,
}

/// A taint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Taint {
    /// `key`.
    pub key: String,
    /// `value`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub value: String,
    /// `effect`.
    pub effect: String,
}

/// `status` of a Node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    /// `capacity`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub capacity: Resources,
    /// `allocatable`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub allocatable: Resources,
    /// `conditions`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub conditions: Vec<Condition>,
    /// `nodeInfo`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_info: NodeInfo,
}

/// `status.nodeInfo` of a Node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeInfo {
    /// `kubeletVersion`.
    #[serde(default, deserialize_with = "or_default")]
    pub kubelet_version: String,
}
