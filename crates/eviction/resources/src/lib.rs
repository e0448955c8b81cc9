//! Belay's custom resources and configuration file.
//!
//! Users write a `HandoverPolicy`. Belay writes the `ConsolidationPlan` and the `EvictionHold`s, which show why a
//! drain is waiting.
//!
//! The chart's CRDs are generated from these types (`belay crds`), and a test checks that they match.

#[allow(
    clippy::duplicated_attributes,
    unreachable_pub,
    reason = "kube's derive repeats printer column keys and generates its own copy of the spec"
)]
pub mod eviction_hold;
#[allow(clippy::duplicated_attributes, unreachable_pub, reason = "as above")]
pub mod handover_policy;

pub use belay_plan_controller::resource::{ConsolidationPlan, ConsolidationPlanStatus};
pub use eviction_hold::{
    EvictionHold, EvictionHoldSpec, EvictionHoldStatus, HoldOutcome, HoldPhase, HoldReason,
    HoldTrigger, Victim, Workload,
};
pub use handover_policy::{
    HandoverMode, HandoverPolicy, HandoverPolicySpec, HandoverPolicyStatus, LastHandover,
    OnBlocked, OnFailure, TargetKind, TargetRef, Trigger,
};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;

/// Returns all CRDs in the order in which they are printed and installed.
pub fn crds() -> Vec<CustomResourceDefinition> {
    vec![
        ConsolidationPlan::crd(),
        EvictionHold::crd(),
        HandoverPolicy::crd(),
    ]
}

/// Renders a CRD as the YAML that the chart contains.
pub fn crd_yaml(crd: &CustomResourceDefinition) -> Result<String, serde_saphyr::ser::Error> {
    serde_saphyr::to_string(crd)
}

