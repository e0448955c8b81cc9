//! The state of Belay's holds. `belay_api` has the complete type.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::meta::{Meta, identity};
use crate::workload::Named;
use crate::{is_default, or_default};

/// An EvictionHold. A snapshot of version 0.3.0 or earlier has only its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvictionHold {
    #[serde(default, deserialize_with = "identity")]
    pub metadata: Meta,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    spec: Spec,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    status: Status,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    #[serde(default, skip_serializing_if = "is_default")]
    victim: Option<Named>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    reason: String,
    #[serde(default, skip_serializing_if = "is_default")]
    requested_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "is_default")]
    deadline: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Status {
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    phase: String,
    /// Replaces the deadline of the `spec`.
    #[serde(default, skip_serializing_if = "is_default")]
    deadline: Option<Timestamp>,
}

/// What a hold does with its pod.
#[derive(Clone, Copy, Debug)]
pub struct HoldState<'a> {
    pub pod: &'a str,
    /// Otherwise a busy rule holds the pod.
    pub is_handover: bool,
    pub is_released: bool,
    pub requested_at: Timestamp,
    pub deadline: Timestamp,
}

impl EvictionHold {
    pub fn is_completed(&self) -> bool {
        self.status.phase == "Completed"
    }

    /// Returns `None` if the input has only the hold's name.
    pub fn state(&self) -> Option<HoldState<'_>> {
        let Self { spec, status, .. } = self;
        Some(HoldState {
            pod: &spec.victim.as_ref()?.name,
            is_handover: matches!(&*spec.reason, "" | "Handover"),
            is_released: status.phase == "Released",
            requested_at: spec.requested_at?,
            deadline: status.deadline.or(spec.deadline)?,
        })
    }
}
