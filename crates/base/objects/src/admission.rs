//! Objects that the API server's admission plugins read to set defaults on a new pod, or to reject it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Meta, Resources, Toleration, allows_preemption, is_default, or_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitRange {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: LimitRangeSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitRangeSpec {
    #[serde(default, deserialize_with = "or_default")]
    pub limits: Vec<LimitRangeItem>,
}

/// One of a LimitRange's `limits`.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LimitRangeItem {
    /// Only items of type `Container` have defaults.
    #[serde(rename = "type")]
    pub type_: String,
    #[serde(skip_serializing_if = "is_default")]
    pub default_request: Resources,
    /// The default limits. Also the fallback for `defaultRequest`.
    #[serde(skip_serializing_if = "is_default")]
    pub default: Resources,
    /// The fallback for `default`.
    #[serde(skip_serializing_if = "is_default")]
    pub max: Resources,
    /// The last fallback for `defaultRequest`.
    #[serde(skip_serializing_if = "is_default")]
    pub min: Resources,
    #[serde(skip_serializing_if = "is_default")]
    pub max_limit_request_ratio: Resources,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuntimeClass {
    #[serde_with(skip_apply)]
    pub metadata: Meta,
    pub overhead: RuntimeOverhead,
    pub scheduling: RuntimeScheduling,
}

/// `overhead` of a RuntimeClass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RuntimeOverhead {
    #[serde(default, deserialize_with = "or_default")]
    pub pod_fixed: Resources,
}

/// `scheduling` of a RuntimeClass.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RuntimeScheduling {
    pub node_selector: BTreeMap<String, String>,
    pub tolerations: Vec<Toleration>,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PriorityClass {
    #[serde_with(skip_apply)]
    pub metadata: Meta,
    pub value: i32,
    /// Whether the class applies to pods without a `priorityClassName`.
    #[serde(skip_serializing_if = "is_default")]
    pub global_default: bool,
    /// Empty means `PreemptLowerPriority`.
    #[serde(skip_serializing_if = "allows_preemption")]
    pub preemption_policy: String,
}
