//! HandoverPolicies. `belay_api` has the complete type, and validates the values.

use serde::{Deserialize, Serialize};

use crate::meta::{Meta, identity};
use crate::pod_affinity::LabelSelector;
use crate::scaler::TargetRef;
use crate::{is_default, or_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HandoverPolicy {
    #[serde(default, deserialize_with = "identity")]
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: HandoverPolicySpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HandoverPolicySpec {
    #[serde(default, skip_serializing_if = "is_default")]
    pub target_ref: Option<TargetRef>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub selector: Option<LabelSelector>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub handover: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub trigger: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub surge_replicas: Option<i32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub readiness_deadline_seconds: Option<i32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_detached_pods: Option<i32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_blocked: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub on_failure: Option<String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub ignore_evictors: Vec<String>,
}
