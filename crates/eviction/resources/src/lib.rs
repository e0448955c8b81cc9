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

pub use eviction_hold::{
    EvictionHold, EvictionHoldSpec, EvictionHoldStatus, HoldOutcome, HoldPhase, HoldReason,
    HoldTrigger, Victim, Workload,
};
pub use handover_policy::{
    HandoverMode, HandoverPolicy, HandoverPolicySpec, HandoverPolicyStatus, LastHandover,
    OnBlocked, OnFailure, TargetKind, TargetRef, Trigger,
};
