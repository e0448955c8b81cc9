//! What a cluster's own autoscaler will do.

use schemars::JsonSchema;
use serde::Serialize;

use belay_messages::Reason;

/// What the cluster's own autoscaler will do with a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct AutoscalerVerdict {
    /// `ClusterAutoscaler` or `Karpenter`.
    pub name: &'static str,
    /// Whether the autoscaler will remove the node if nothing changes.
    pub removes: bool,
    /// Machine-readable reason why the autoscaler keeps the node, such as `NotUnderutilized`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<&'static str>,
    /// Human-readable explanation.
    pub message: String,
    /// Change after which the autoscaler's reason no longer applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
}

impl AutoscalerVerdict {
    /// Creates the verdict for a node that was not simulated before the deadline.
    pub fn timed_out(name: &'static str) -> Self {
        Self {
            name,
            removes: false,
            reason: Some(Reason::NotSearched.as_str()),
            message: "the search timed out".to_owned(),
            fix: None,
        }
    }
}
