//! Belay as a `lifecycle.k8s.io` eviction responder (KEP-4563, alpha in Kubernetes 1.37).
//!
//! A pod lists its responders when it is created. A client that wants the pod removed creates an EvictionRequest. The
//! evictionrequest-controller creates one Eviction per pod and activates the pod's responders in order of descending
//! priority. The last responder, `imperative-eviction.k8s.io/evictor`, calls `pods/eviction` like any eviction client.
//!
//! [`respond`] creates the same holds as the webhook, using the same decisions, and reports their progress. It reports
//! completion when a hold is released, so the webhook then allows the last responder's eviction.
//!
//! The API server validates reports in `pkg/apis/lifecycle/validation/validation.go` (Kubernetes 1.37). The comments on
//! the API types describe what is expected of a responder.

mod entry;
mod respond;
#[cfg(test)]
mod tests;

use jiff::Timestamp;

pub use entry::entry;
pub use respond::{EvictionAnswer, Input, Plan, respond, withdrawn};

pub use crate::handover::has_begun;

use crate::view::{GroupKind, ObjectRef};

/// The only supported API version. Another version of an alpha API can have entirely different semantics.
pub const VERSION: &str = "v1alpha1";

/// Returns the kind that responders read and report to.
pub fn eviction() -> GroupKind {
    GroupKind::new("lifecycle.k8s.io", "Eviction")
}

/// Belay's responder name, for both handovers and busy pods.
pub const RESPONDER: &str = "belay.dev/hold";

/// Belay's priority among a pod's responders.
///
/// It is above 10000, the priority of the pod's managing controller, because a replacement must serve before that
/// controller terminates the pod. The KEP's examples use 11000 for application-specific responders. A responder that
/// must run before a handover, such as a warning to users, can use any higher value.
pub const PRIORITY: i32 = 11_000;

/// The fields of an Eviction that the responder reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionView {
    /// The reference for writes.
    pub object: ObjectRef,
    /// The name of the target pod, or empty if the target is not a pod.
    pub pod: String,
    pub pod_uid: String,
    /// The comma-separated names of the requesters that have not withdrawn.
    pub requesters: String,
    /// The state that the evictionrequest-controller assigned to Belay, or `None` if Belay is not a responder.
    pub state: Option<State>,
    /// Belay's last report.
    pub reported: ResponderStatus,
    /// Whether the `Failed` condition is true: the eviction was canceled, or no responder could evict the pod.
    pub failed: bool,
    /// Whether the `TargetEvicted` condition is true.
    pub evicted: bool,
}

impl EvictionView {
    /// Returns whether the eviction is still requested.
    fn is_requested(&self) -> bool {
        !self.failed && self.state != Some(State::Canceled)
    }

    /// Returns whether Belay is the active responder.
    pub fn is_active(&self) -> bool {
        self.state == Some(State::Active)
            && self.reported.completed.is_none()
            && !self.failed
            && !self.evicted
    }
}

/// The state of a responder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The responder has not been activated yet.
    Inactive,
    /// The responder must act.
    Active,
    /// The responder did not report in time, and the next one was activated.
    Interrupted,
    /// The eviction is no longer requested.
    Canceled,
    /// The responder has reported completion.
    Completed,
}

impl State {
    /// Parses `status.targetResponders[].state`. An unknown value is treated as `Inactive`.
    pub fn parse(state: &str) -> Self {
        match state {
            "Active" => Self::Active,
            "Interrupted" => Self::Interrupted,
            "Canceled" => Self::Canceled,
            "Completed" => Self::Completed,
            _ => Self::Inactive,
        }
    }
}

/// Belay's entry in an Eviction's `status.responders`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResponderStatus {
    /// `startTime`, which the evictionrequest-controller sets when it activates a responder.
    pub started: Option<Timestamp>,
    /// `heartbeatTime`.
    pub heartbeat: Option<Timestamp>,
    /// `expectedCompletionTime`.
    pub expected: Option<Timestamp>,
    /// `completionTime`.
    pub completed: Option<Timestamp>,
    /// `message`.
    pub message: String,
}
