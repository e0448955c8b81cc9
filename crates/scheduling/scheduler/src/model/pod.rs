//! A pod in the cluster model.

use belay_kube_rules::annotations::SafeToEvict;
use belay_kube_rules::eviction::{Controller, PodState};
use jiff::Timestamp;

use super::autoscaler::DrainFacts;
use super::claims::ClaimName;
use crate::ids::NodeId;
use crate::names::Name;

/// A pod that has not finished, or that its StatefulSet has yet to replace.
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent, and most combinations occur"
)]
#[derive(Clone, Debug)]
pub struct Pod {
    pub namespace: Name,
    pub name: Name,
    pub shape: u32,
    /// Equal for the pods whose replacements admission treats alike. `None` if admission was not reviewed.
    pub(crate) template: Option<u32>,
    /// `None` until the pod is bound.
    pub node: Option<NodeId>,
    /// Decides whether the pod is evicted and recreated. The flags below cache its answers for the searches.
    pub eviction: PodState,
    pub is_terminating: bool,
    /// `status.phase` is `Pending`.
    pub(crate) is_pending: bool,
    /// The pod must be rescheduled if its node is removed.
    pub is_movable: bool,
    /// The pod is movable, and nothing permanently blocks its eviction once its node is being removed.
    pub(crate) moves_on_drain: bool,
    /// The scheduler marked the pod unschedulable, so Karpenter would provision capacity for it.
    pub is_provisionable: bool,
    /// The value of `karpenter.sh/do-not-disrupt`, while the annotation is in effect.
    pub do_not_disrupt: Option<Name>,
    /// When that annotation expires.
    pub do_not_disrupt_until: Option<Timestamp>,
    /// The names of the PodDisruptionBudgets that block eviction: one that allows no disruption, or several.
    pub blocked_by: Option<Box<[Name]>>,
    /// The value of Cluster Autoscaler's `safe-to-evict` annotation, if it blocks eviction.
    pub not_safe_to_evict: Option<SafeToEvict>,
    pub drain: DrainFacts,
    /// Karpenter's eviction cost (`pkg/utils/disruption/disruption.go`, `EvictionCost`).
    pub cost: f64,
    /// The name of the owning DaemonSet, if any.
    pub(crate) owner: Name,
    /// The name of the pod's Deployment, StatefulSet or other controller, if any.
    pub workload: Name,
    pub priority: i32,
    /// The `preemptionPolicy` is not `Never`.
    pub(crate) may_preempt: bool,
    /// [`Name::NONE`] for the default scheduler.
    pub(crate) scheduler_name: Name,
    /// `status.nominatedNodeName`, or [`Name::NONE`].
    pub(crate) nominated_node: Name,
    pub created: Option<Timestamp>,
    pub(crate) started: Option<Timestamp>,
    /// The first scheduling gate.
    pub(crate) gate: Name,
    pub(crate) fit_target: FitTarget,
    /// An index into `Targets::details`, if `fit` reports the pod.
    pub(crate) target: Option<u32>,
    /// The only node that the pod can run on, for a DaemonSet pod that does not exist yet.
    pub(crate) only_on: Option<NodeId>,
    /// References to ResourceClaims.
    pub(crate) claim_names: Box<[ClaimName]>,
    /// An index into `Devices::pod_claims`. For a bound pod, these are the claims of its replacement pod.
    pub devices: Option<u32>,
    /// The indexes of the ResourceClaims that are reserved for the pod.
    pub reserved_claims: Box<[u32]>,
    /// The PersistentVolumeClaims, until they are resolved into `volumes`.
    pub(crate) claims: Box<[Name]>,
    /// An index into `Volumes::by_pod`.
    pub volumes: Option<u32>,
}

impl Pod {
    pub fn is_daemon(&self) -> bool {
        self.eviction.controller == Controller::DaemonSet
    }

    pub(crate) fn is_static(&self) -> bool {
        self.eviction.controller == Controller::Kubelet
    }
}

/// Whether `fit` schedules a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FitTarget {
    #[default]
    No,
    /// Scheduled and reported.
    Yes,
    /// A missing DaemonSet pod, which is scheduled to reserve its capacity but is not reported.
    Silently,
}
