//! Services.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::meta::{Meta, identity};
use crate::{is_default, or_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Service {
    #[serde(default, deserialize_with = "identity")]
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub spec: ServiceSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServiceSpec {
    /// Empty selects no pod.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub selector: BTreeMap<String, String>,
    #[serde(default, rename = "type", deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub type_: String,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub external_traffic_policy: String,
}

impl ServiceSpec {
    /// Returns whether the Service is a load balancer whose nodes forward traffic only to their own pods.
    pub fn is_local_load_balancer(&self) -> bool {
        self.type_ == "LoadBalancer" && self.external_traffic_policy == "Local"
    }
}
