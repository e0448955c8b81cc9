//! Who creates a pod, and how it replaces an evicted one.

use crate::annotations::MIRROR;
use crate::operators::{Operator, PodIdentity};

/// One of a pod's `metadata.ownerReferences`.
#[derive(Clone, Copy, Debug)]
pub struct OwnerRef<'a> {
    pub api_version: &'a str,
    pub kind: &'a str,
    pub is_controller: bool,
}

/// The kind of controller that creates a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Controller {
    /// No controller, so nothing recreates the pod.
    None,
    /// The kubelet, for a static pod.
    Kubelet,
    DaemonSet,
    /// A DaemonSet of another API group, such as OpenKruise's. Drains evict its pod, and Karpenter expects it to move.
    CustomDaemonSet,
    /// An operator that runs the pod for one specific node.
    NodeOperator(Operator),
    /// A ReplicaSet or a ReplicationController.
    ReplicaSet,
    /// A Deployment, which controls a pod directly only while a handover has detached it from its ReplicaSet.
    Detached,
    StatefulSet,
    Job,
    /// Any other controller. It is assumed to recreate its pods.
    Custom,
}

/// How a controller replaces an evicted pod on another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replacement {
    pub timing: Timing,
    pub template: Template,
}

/// When a controller creates the replacement pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timing {
    /// When the evicted pod starts to terminate.
    Immediately,
    /// When the evicted pod has terminated. This is the worst case for a Job or a custom controller.
    AfterTermination,
}

/// The template of the replacement pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Template {
    /// The evicted pod's, because a rollout creates another ReplicaSet, and a Job's template is immutable.
    Same,
    /// The controller's current template, which can be newer than the evicted pod's.
    Current,
}

impl Controller {
    /// Classifies a pod by its metadata.
    ///
    /// An owner that ties the pod to a node or to a name counts even if it is not marked as the controller, as in
    /// Karpenter (`pkg/utils/pod/scheduling.go`, `IsOwnedBy`).
    pub fn new<'a>(pod: &PodIdentity<'_>, owners: impl IntoIterator<Item = OwnerRef<'a>>) -> Self {
        if pod.annotations.contains_key(MIRROR) {
            return Self::Kubelet;
        }

        let mut controller = Self::None;
        for owner in owners {
            let kind = Self::from_owner(owner);
            if kind.belongs_to_node() || kind == Self::StatefulSet {
                return kind;
            }
            if owner.is_controller {
                controller = kind;
            }
        }

        match controller {
            Self::None => Operator::from_ownerless_pod(pod).map_or(Self::None, Self::NodeOperator),
            _ => controller,
        }
    }

    fn from_owner(owner: OwnerRef<'_>) -> Self {
        let group = owner
            .api_version
            .split_once('/')
            .map_or("", |(group, _)| group);

        match (group, owner.kind) {
            ("", "Node") => Self::Kubelet,
            ("apps" | "extensions", "DaemonSet") => Self::DaemonSet,
            ("apps", "ReplicaSet") | ("", "ReplicationController") => Self::ReplicaSet,
            (_, "DaemonSet") => Self::CustomDaemonSet,
            ("apps", "Deployment") => Self::Detached,
            ("apps", "StatefulSet") => Self::StatefulSet,
            ("batch", "Job") => Self::Job,
            (group, kind) => {
                Operator::from_node_pod_owner(group, kind).map_or(Self::Custom, Self::NodeOperator)
            }
        }
    }

    /// Returns how an evicted pod is replaced on another node, or `None` if it is not.
    pub fn replacement(self) -> Option<Replacement> {
        let replacement = |timing, template| Some(Replacement { timing, template });
        match self {
            Self::None
            | Self::Kubelet
            | Self::DaemonSet
            | Self::CustomDaemonSet
            | Self::NodeOperator(_)
            | Self::Detached => None,
            Self::ReplicaSet => replacement(Timing::Immediately, Template::Same),
            Self::Job => replacement(Timing::AfterTermination, Template::Same),
            Self::StatefulSet | Self::Custom => {
                replacement(Timing::AfterTermination, Template::Current)
            }
        }
    }

    /// Returns whether the pod only serves its node, so that it needs no other node if its own is removed.
    pub fn belongs_to_node(self) -> bool {
        matches!(
            self,
            Self::Kubelet | Self::DaemonSet | Self::NodeOperator(_)
        )
    }

    /// Returns whether drains skip the pod (kubernetes/kubectl `pkg/drain/filters.go`). They do evict an operator's pod,
    /// because they do not know that it belongs to its node.
    pub fn is_skipped_by_drains(self) -> bool {
        matches!(self, Self::Kubelet | Self::DaemonSet)
    }
}

#[cfg(test)]
mod tests;
