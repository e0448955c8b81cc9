//! Must this pod stay? The one answer that ranks go by, and that explanations of pods and of nodes repeat.
//!
//! It must where it says so to an autoscaler that looks at it, or where nothing would make it again. What keeps a node only
//! by a flag of Cluster Autoscaler's (the owner's kind, local volumes, kube-system) does not count: Karpenter takes such
//! pods, and nobody knows the flags.

use belay_core::annotations::SafeToEvict;
use belay_core::do_not_disrupt::{DO_NOT_DISRUPT, DoNotDisrupt};
use jiff::Timestamp;

use super::{PodFacts, Stage, cluster_autoscaler};
use crate::cost::PodHold;

/// A pod keeps its node from being emptied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stay {
    /// Why.
    pub hold: PodHold,
    /// Until when; absent where that does not end by itself.
    pub until: Option<Timestamp>,
}

/// Why a pod keeps its node from being emptied; absent where it does not. What lasts goes before what ends.
pub fn must_stay(pod: &PodFacts<'_>, now: Timestamp) -> Option<Stay> {
    if pod.stage != Stage::Active {
        return None;
    }
    let lasting = |hold| Some(Stay { hold, until: None });
    match (pod.annotation(DO_NOT_DISRUPT).map(|value| DoNotDisrupt::read(value, pod.started, now)), for_autoscaler(pod))
    {
        (Some(DoNotDisrupt::Always), _) | (Some(DoNotDisrupt::NotStarted), None) => lasting(PodHold::DoNotDisrupt),
        (_, Some(hold)) => lasting(hold),
        (Some(DoNotDisrupt::Until(until)), None) => Some(Stay { hold: PodHold::DoNotDisrupt, until: Some(until) }),
        (Some(DoNotDisrupt::Over | DoNotDisrupt::Unreadable) | None, None) => None,
    }
}

fn for_autoscaler(pod: &PodFacts<'_>) -> Option<PodHold> {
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
