//! A pod, as command decisions read it.

use jiff::{SignedDuration, Timestamp};

use belay_holds::view::ObjectRef;

#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct PodView {
    pub object: ObjectRef,
    /// `KIND/NAME` of the controller that replaces the pod. All revisions of a Deployment have the same value. Empty
    /// if no controller is assumed to recreate the pod.
    pub workload: String,
    /// Whether it is safe to deny the pod's binding and to nominate a node.
    pub is_steerable: bool,
    /// `spec.nodeName`.
    pub node: String,
    /// `status.nominatedNodeName`.
    pub nominated_node: String,
    pub created: Timestamp,
    pub is_terminating: bool,
    /// Whether the pod has one of the two `system-*-critical` priority classes.
    pub is_critical: bool,
    /// Whether kube-scheduler found no node for the pod.
    pub is_unschedulable: bool,
    /// Whether `karpenter.sh/do-not-disrupt` protects the pod, which it does not once the pod terminates.
    pub do_not_disrupt: bool,
}

impl PodView {
    /// The API server's clock can be ahead, which must not extend a limit indefinitely.
    pub(super) fn is_younger_than(&self, age: SignedDuration, now: Timestamp) -> bool {
        now.duration_since(self.created).abs() < age
    }
}
