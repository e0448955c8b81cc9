//! What a ConsolidationPlan says of carrying it out.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What is being carried out, and how to stop it.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Execution {
    /// How far it is.
    pub step: String,
    /// The nodes that go.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// When the step began.
    pub since: Time,
    /// The same in a sentence.
    pub message: String,
}

/// A pool that is named for Execute and does not allow it.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Refused {
    /// The pool.
    pub node_pool: String,
    /// Why, with the line of YAML that would allow it.
    pub message: String,
}
