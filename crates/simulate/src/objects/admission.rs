//! What the API server's admission plugins read when they complete a new pod.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Meta, Resources, Toleration, is_default, or_default};

/// A LimitRange.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitRange {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: LimitRangeSpec,
}

/// `spec` of a LimitRange.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitRangeSpec {
    /// `limits`.
    #[serde(default, deserialize_with = "or_default")]
    pub limits: Vec<LimitRangeItem>,
}

/// One of a LimitRange's `limits`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LimitRangeItem {
    /// `type`: only `Container` has defaults.
    #[serde(default, rename = "type", deserialize_with = "or_default")]
    pub type_: String,
    /// `defaultRequest`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub default_request: Resources,
    /// `default`: the limits, which stand in for a `defaultRequest`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub default: Resources,
    /// `max`, which stands in for a `default`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub max: Resources,
    /// `min`, which stands in for all of them.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub min: Resources,
}

/// A RuntimeClass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuntimeClass {
    /// `metadata`.
    pub metadata: Meta,
    /// `overhead`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub overhead: RuntimeOverhead,
    /// `scheduling`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub scheduling: RuntimeScheduling,
}

/// `overhead` of a RuntimeClass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RuntimeOverhead {
    /// `podFixed`.
    #[serde(default, deserialize_with = "or_default")]
    pub pod_fixed: Resources,
}

/// `scheduling` of a RuntimeClass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RuntimeScheduling {
    /// `nodeSelector`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_selector: BTreeMap<String, String>,
    /// `tolerations`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub tolerations: Vec<Toleration>,
}

/// A PriorityClass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PriorityClass {
    /// `metadata`.
    pub metadata: Meta,
    /// `value`.
    #[serde(default, deserialize_with = "or_default")]
    pub value: i32,
    /// `globalDefault`: it is that of pods which name none.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub global_default: bool,
}
