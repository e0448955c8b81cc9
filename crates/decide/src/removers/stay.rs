//! Decides whether a pod blocks the removal of its node. Ranks and the explanations of pods and nodes all use this.
//!
//! A pod blocks removal if it has an annotation that an autoscaler respects, or if no controller would recreate it.
//! Checks that depend on Cluster Autoscaler's flags (controller kind, local volumes, kube-system) are not included,
//! because Karpenter evicts such pods and the flags are unknown.

use belay_core::annotations::SafeToEvict;
use belay_core::do_not_disrupt::{DO_NOT_DISRUPT, DoNotDisrupt};
use jiff::Timestamp;

use super::{PodFacts, Stage, cluster_autoscaler};
use crate::cost::PodHold;

/// The reason why a pod blocks the removal of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stay {
    pub hold: PodHold,
    /// When the block expires, or `None` if it does not.
    pub until: Option<Timestamp>,
}

/// Returns why the pod blocks the removal of its node, if it does. A permanent reason overrides a timed one.
pub fn must_stay(pod: &PodFacts<'_>, now: Timestamp) -> Option<Stay> {
    if pod.stage != Stage::Active {
        return None;
    }
    let permanent = |hold| Some(Stay { hold, until: None });
    match (
        pod.annotation(DO_NOT_DISRUPT).map(|value| DoNotDisrupt::parse(value, pod.started, now)),
        cluster_autoscaler_hold(pod),
    ) {
        (Some(DoNotDisrupt::Always), _) | (Some(DoNotDisrupt::NotStarted), None) => permanent(PodHold::DoNotDisrupt),
        (_, Some(hold)) => permanent(hold),
        (Some(DoNotDisrupt::Until(until)), None) => Some(Stay { hold: PodHold::DoNotDisrupt, until: Some(until) }),
        (Some(DoNotDisrupt::Expired | DoNotDisrupt::Unreadable) | None, None) => None,
    }
}

fn cluster_autoscaler_hold(pod: &PodFacts<'_>) -> Option<PodHold> {
    if pod.is_mirror || cluster_autoscaler::is_daemon(pod) || cluster_autoscaler::is_expendable(pod) {
        return None;
    }
    match cluster_autoscaler::hint(pod) {
        Some(SafeToEvict::True) => None,
        Some(SafeToEvict::False) => Some(PodHold::NotSafeToEvict),
        Some(SafeToEvict::OnCompletion) => Some(PodHold::OnCompletion),
        None => pod.controller_kind.is_none().then_some(PodHold::Unmanaged),
    }
}
