//! The objects that Belay serves in the API: `HandoverPolicy` (what people write), `EvictionHold` (what Belay
//! writes, so that `kubectl get evictionholds` answers "why does my drain wait?") and `ConsolidationPlan`.
//!
//! The CRDs in the chart are printed from these types (`belay crds`); a test compares them.

pub mod consolidation_plan;
#[allow(
    clippy::duplicated_attributes,
    unreachable_pub,
    reason = "kube's derive repeats keys of printer columns and keeps its own copy of the spec"
)]
pub mod eviction_hold;
pub mod execution;
#[allow(clippy::duplicated_attributes, unreachable_pub, reason = "as above")]
pub mod handover_policy;

pub use consolidation_plan::{ConsolidationPlan, ConsolidationPlanStatus};
pub use eviction_hold::{
    EvictionHold, EvictionHoldSpec, EvictionHoldStatus, HoldOutcome, HoldPhase, HoldReason, HoldTrigger, Victim,
    Workload,
};
pub use handover_policy::{
    HandoverMode, HandoverPolicy, HandoverPolicySpec, HandoverPolicyStatus, LastHandover, OnFailure, TargetKind,
    TargetRef, Trigger,
};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;

/// All CRDs, in the order in which they are printed and installed.
pub fn crds() -> Vec<CustomResourceDefinition> {
    vec![ConsolidationPlan::crd(), EvictionHold::crd(), HandoverPolicy::crd()]
}

/// A CRD as YAML, as it stands in the chart.
pub fn crd_yaml(crd: &CustomResourceDefinition) -> Result<String, serde_saphyr::ser::Error> {
    serde_saphyr::to_string(crd)
}

#[cfg(test)]
mod tests;
