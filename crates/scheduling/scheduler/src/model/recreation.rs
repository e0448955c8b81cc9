//! Decides whether an evicted pod returns. `plan`, `Execute`, `forecast` and `explain` all match on the answer.

use belay_kube_rules::eviction::{Controller, PodState};
use belay_messages::Reason;

/// What follows the eviction of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recreation {
    /// The controller creates the same pod again, and the API server admits it.
    Recreated,
    /// The StatefulSet creates the pod from a newer template, and the API server admits it.
    Updated {
        /// The template requests more, or has other scheduling constraints.
        needs_more: bool,
        /// The StatefulSet has pods from that template, and none of them is ready.
        has_failed: bool,
    },
    /// A handover has detached the pod, so its ReplicaSet has already created the replacement.
    AlreadyReplaced,
    NotRecreated(NotRecreated),
    /// The API server rejects the replacement, even after the old pod is gone.
    Rejected(Rejection),
    /// The controller creates a replacement, but the input does not show whether the API server admits it.
    Unknown,
}

/// Why an eviction causes no replacement on another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotRecreated {
    /// The pod only serves its node.
    BelongsToNode,
    /// The pod has no controller.
    Unmanaged,
    /// The pod runs a task for a custom controller, which is not assumed to run it again.
    Task,
    /// The pod has finished or is terminating, so its controller has already reacted.
    Ended,
}

/// Why the API server rejects a replacement pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub reason: RejectedBy,
    pub message: String,
    /// The result depends neither on a race for quota nor on fields that the pod's template may not have.
    pub is_certain: bool,
}

/// The admission step that rejects a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectedBy {
    /// One of the plugins that the builder simulates.
    Plugin(Reason),
    PodSecurity,
    /// A webhook that fails closed and has no ready backend.
    Webhook,
}

/// Returns whether a pod is recreated after its eviction. `reviewed` has the admission result of each template, and
/// `template` is the pod's index into it.
pub(crate) fn recreation(
    pod: PodState,
    template: Option<u32>,
    reviewed: &[Recreation],
) -> &Recreation {
    let reviewed = template
        .and_then(|template| reviewed.get(template as usize))
        .unwrap_or(&Recreation::Unknown);

    match pod.controller {
        Controller::Kubelet
        | Controller::DaemonSet
        | Controller::CustomDaemonSet
        | Controller::NodeOperator(_) => &Recreation::NotRecreated(NotRecreated::BelongsToNode),
        Controller::None => &Recreation::NotRecreated(NotRecreated::Unmanaged),
        Controller::Detached => &Recreation::AlreadyReplaced,
        Controller::ReplicaSet | Controller::StatefulSet | Controller::Job | Controller::Custom => {
            if pod.needs_another_node() || matches!(reviewed, Recreation::NotRecreated(_)) {
                reviewed
            } else {
                &Recreation::NotRecreated(NotRecreated::Ended)
            }
        }
    }
}
