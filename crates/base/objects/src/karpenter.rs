//! Karpenter's NodePools and NodeClaims (`karpenter.sh/v1`), and CapacityBuffers.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Condition, IntOrText, Meta, Resources, Taint, is_default, or_default};

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePool {
    #[serde_with(skip_apply)]
    pub metadata: Meta,
    pub spec: NodePoolSpec,
    #[serde(skip_serializing_if = "is_default")]
    pub status: NodePoolStatus,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePoolSpec {
    pub template: NodePoolTemplate,
    pub disruption: Disruption,
    #[serde(skip_serializing_if = "is_default")]
    pub limits: Resources,
    #[serde(skip_serializing_if = "is_default")]
    pub weight: i32,
    /// Set for a static NodePool, which has a fixed number of nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub replicas: Option<i64>,
}

/// `spec.template` of a NodePool.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePoolTemplate {
    #[serde(skip_serializing_if = "is_default")]
    pub metadata: TemplateMeta,
    pub spec: TemplateSpec,
}

/// `metadata` of a template.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateMeta {
    pub labels: BTreeMap<String, String>,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TemplateSpec {
    pub requirements: Vec<Requirement>,
    pub taints: Vec<Taint>,
    pub startup_taints: Vec<Taint>,
    pub node_class_ref: NodeClassRef,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeClassRef {
    #[serde(default, deserialize_with = "or_default")]
    pub group: String,
    #[serde(default, deserialize_with = "or_default")]
    pub kind: String,
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
}

/// A requirement on a node label.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Requirement {
    pub key: String,
    pub operator: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub values: Vec<String>,
    /// The minimum number of distinct values that must remain possible.
    #[serde(default, skip_serializing_if = "is_default")]
    pub min_values: Option<u32>,
}

/// `disruption` of a NodePool.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Disruption {
    /// A duration or `Never`.
    pub consolidate_after: String,
    pub consolidation_policy: String,
    pub budgets: Option<Vec<NodePoolBudget>>,
}

/// A NodePool disruption budget.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePoolBudget {
    /// A number or a percentage.
    #[serde(default, skip_serializing_if = "is_default")]
    pub nodes: Option<IntOrText>,
    /// `None` means all reasons.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reasons: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub schedule: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub duration: Option<String>,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePoolStatus {
    pub conditions: Vec<Condition>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeClaim {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: NodeClaimSpec,
    #[serde(default, deserialize_with = "or_default")]
    pub status: NodeClaimStatus,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeClaimSpec {
    pub taints: Vec<Taint>,
    pub startup_taints: Vec<Taint>,
    /// A duration after which Karpenter ends a drain by deleting the remaining pods. Empty if there is no limit.
    pub termination_grace_period: String,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeClaimStatus {
    pub node_name: String,
    #[serde(rename = "providerID")]
    pub provider_id: String,
    pub capacity: Resources,
    pub allocatable: Resources,
    pub conditions: Vec<Condition>,
    pub last_pod_event_time: Option<Timestamp>,
}

/// A request for spare capacity. Only its presence matters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapacityBuffer {
    pub metadata: Meta,
}

impl NodePool {
    /// Returns whether AWS runs the Karpenter that manages this pool.
    pub fn is_eks_auto_mode(&self) -> bool {
        self.spec.template.spec.node_class_ref.group == "eks.amazonaws.com"
    }
}

impl Requirement {
    /// Creates an `In` requirement. Without values, it requires that the label is absent.
    pub fn one_of(key: &str, values: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            key: key.to_owned(),
            operator: "In".to_owned(),
            values: values.into_iter().map(Into::into).collect(),
            min_values: None,
        }
    }
}
