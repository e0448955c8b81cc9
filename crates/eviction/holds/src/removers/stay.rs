//! Decides whether a pod blocks the removal of its node. Ranks and the explanations of pods and nodes all use this.
//!
//! A pod blocks removal if it has an annotation that an autoscaler respects, or if no controller would recreate it.
//! Checks that depend on Cluster Autoscaler's flags (controller kind, local volumes, kube-system) are not included,
//! because Karpenter evicts such pods and the flags are unknown.

use belay_kube_rules::annotations::SafeToEvict;
use belay_kube_rules::do_not_disrupt::DoNotDisrupt;
use belay_kube_rules::eviction::Marker;
use jiff::Timestamp;

use super::cluster_autoscaler;
use super::facts::PodFacts;
use crate::view::cost::PodHold;

/// The reason why a pod blocks the removal of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stay {
    pub hold: PodHold,
    /// When the block expires, or `None` if it does not.
    pub until: Option<Timestamp>,
}

/// Returns why the pod blocks the removal of its node, if it does. A permanent reason overrides a timed one.
pub fn must_stay(pod: &PodFacts<'_>, now: Timestamp) -> Option<Stay> {
    let is_always_protected = pod.state.do_not_disrupt == Some(DoNotDisrupt::Always);
    if !is_always_protected && let Some(hold) = cluster_autoscaler_hold(pod) {
        return Some(Stay { hold, until: None });
    }

    let protection = pod.state.protection(Marker::DoNotDisrupt, now)?;
    Some(Stay {
        hold: PodHold::DoNotDisrupt,
        until: protection.until,
    })
}

fn cluster_autoscaler_hold(pod: &PodFacts<'_>) -> Option<PodHold> {
    if !pod.state.is_active() || cluster_autoscaler::is_ignored(pod) {
        return None;
    }
    match pod.state.safe_to_evict {
        Some(SafeToEvict::True) => None,
        Some(SafeToEvict::False) => Some(PodHold::NotSafeToEvict),
        Some(SafeToEvict::OnCompletion) => Some(PodHold::OnCompletion),
        None => pod.controller_kind.is_none().then_some(PodHold::Unmanaged),
    }
}
