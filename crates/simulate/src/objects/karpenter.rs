//! Karpenter's NodePools and NodeClaims (`karpenter.sh/v1`).

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Condition, IntOrText, Meta, Resources, Taint, is_default, or_default};

/// A NodePool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePool {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: NodePoolSpec,
    /// `status`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub status: NodePoolStatus,
}

/// `spec` of a NodePool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePoolSpec {
    /// `template`.
    #[serde(default, deserialize_with = "or_default")]
    pub template: NodePoolTemplate,
    /// `disruption`.
    #[serde(default, deserialize_with = "or_default")]
    pub disruption: Disruption,
    /// `limits`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub limits: Resources,
    /// `weight`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub weight: i32,
    /// `replicas`: the pool has a fixed number of nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replicas: Option<i64>,
}

/// What the nodes of a pool are made from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePoolTemplate {
    /// `metadata`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub metadata: TemplateMeta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: TemplateSpec,
}

/// `metadata` of a template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateMeta {
    /// `labels`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub labels: BTreeMap<String, String>,
}

/// `spec` of a template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TemplateSpec {
    /// `requirements`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub requirements: Vec<Requirement>,
    /// `taints`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub taints: Vec<Taint>,
    /// `startupTaints`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub startup_taints: Vec<Taint>,
    /// `nodeClassRef`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_class_ref: NodeClassRef,
}

/// `nodeClassRef`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeClassRef {
    /// `group`.
    #[serde(default, deserialize_with = "or_default")]
    pub group: String,
    /// `kind`.
    #[serde(default, deserialize_with = "or_default")]
    pub kind: String,
    /// `name`.
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
}

/// What a node's label has to be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Requirement {
    /// `key`.
    pub key: String,
    /// `operator`.
    pub operator: String,
    /// `values`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub values: Vec<String>,
    /// `minValues`: among so many there has to be a choice.
    #[serde(default, skip_serializing_if = "is_default")]
    pub min_values: Option<u32>,
}

/// `disruption` of a NodePool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Disruption {
    /// `consolidateAfter`: a duration or `Never`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub consolidate_after: String,
    /// `consolidationPolicy`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub consolidation_policy: String,
    /// `budgets`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub budgets: Option<Vec<Budget>>,
}

/// A disruption budget.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// `nodes`: a number or a share.
    #[serde(default, skip_serializing_if = "is_default")]
    pub nodes: Option<IntOrText>,
    /// `reasons`; without any it counts for all.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reasons: Option<Vec<String>>,
    /// `schedule`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub schedule: Option<String>,
    /// `duration`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub duration: Option<String>,
}

/// `status` of a NodePool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePoolStatus {
    /// `conditions`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub conditions: Vec<Condition>,
}

/// A NodeClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeClaim {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: NodeClaimSpec,
    /// `status`.
    #[serde(default, deserialize_with = "or_default")]
    pub status: NodeClaimStatus,
}

/// `spec` of a NodeClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeClaimSpec {
    /// `taints`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub taints: Vec<Taint>,
    /// `startupTaints`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub startup_taints: Vec<Taint>,
}

/// `status` of a NodeClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeClaimStatus {
    /// `nodeName`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_name: String,
    /// `providerID`.
    #[serde(default, rename = "providerID", deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub provider_id: String,
    /// `capacity`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub capacity: Resources,
    /// `allocatable`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub allocatable: Resources,
    /// `conditions`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub conditions: Vec<Condition>,
    /// `lastPodEventTime`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_pod_event_time: Option<Timestamp>,
}

impl Requirement {
    /// The label has one of these values; where there is none, it is missing.
    pub fn one_of(key: &str, values: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let values = values.into_iter().map(Into::into).collect();
        Self { key: key.to_owned(), operator: "In".to_owned(), values, min_values: None }
    }
}
