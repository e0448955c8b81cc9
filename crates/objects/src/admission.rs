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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LimitRangeItem {
    /// Only items of type `Container` have defaults.
    #[serde(default, rename = "type", deserialize_with = "or_default")]
    pub type_: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub default_request: Resources,
    /// The default limits. Also the fallback for `defaultRequest`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub default: Resources,
    /// The fallback for `default`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub max: Resources,
    /// The last fallback for `defaultRequest`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub min: Resources,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub max_limit_request_ratio: Resources,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuntimeClass {
    pub metadata: Meta,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub overhead: RuntimeOverhead,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RuntimeScheduling {
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub node_selector: BTreeMap<String, String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub tolerations: Vec<Toleration>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PriorityClass {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub value: i32,
    /// Whether the class applies to pods without a `priorityClassName`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub global_default: bool,
    /// Empty means `PreemptLowerPriority`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "allows_preemption"
    )]
    pub preemption_policy: String,
}
