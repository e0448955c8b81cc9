//! The held pods that a surge must track.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};

use super::capacity::Capacity;
use super::scale_target::ScaleTarget;
use crate::action::Action;
use crate::drain;
use crate::handover::hold_status::release;
use crate::handover::live::LivePod;
use crate::handover::open_hold::OpenHold;
use crate::handover::plan::Input;
use crate::handover::progress::later;
use crate::handover::{Workload, deadlines};
use crate::policy::Trigger;
use crate::view::PodView;
use crate::view::hold::{HoldTrigger, HoldView, Outcome};
use crate::view::surge::SurgeRecord;

pub(super) const ENOUGH_PODS: &str = "enough other pods are available";

/// The held pods of a workload.
#[derive(Debug, Default)]
pub(super) struct HeldPods<'a> {
    /// The holds that need a surge pod, oldest first.
    pub(super) open: Vec<OpenHold<'a>>,
    /// UIDs of running pods that were released during this surge, according to their hold or the surge record. A pod
    /// that was released earlier and never evicted is treated like any other pod.
    pub(super) released_uids: BTreeSet<&'a str>,
    /// Open holds whose pods are released in the surge record and are waiting to be removed by a scale-down.
    pub(super) awaiting_scale_down: Vec<OpenHold<'a>>,
    /// UIDs of pods in the surge record whose holds were deleted or are not in the cache yet.
    pub(super) missing_holds: BTreeSet<&'a str>,
    /// Whether a live read is needed to tell if a pod without a hold still exists.
    pub(super) needs_live_pods: bool,
    /// The time of the latest eviction request for any of these pods, if there is one.
    last_requested: Option<Timestamp>,
    /// The longest time without a request that any of their eviction clients needs.
    abandon_after: SignedDuration,
    /// Whether one of the pods is on a node that is being removed, and so needs a handover even without requests.
    has_node_removal: bool,
}

impl<'a> HeldPods<'a> {
    /// Collects the pods of the surge record and of all holds. `open` are the holds that this reconcile continues.
    pub(super) fn new(input: &Input<'a>, workload: &Workload<'a>, open: Vec<OpenHold<'a>>) -> Self {
        let record = ScaleTarget::for_workload(workload).record;
        let mut pods = match record {
            Some(record) => Self::from_record(input, workload, record),
            None => Self::default(),
        };

        for (hold, victim) in input.holds.iter().copied() {
            let Some(victim) = victim.filter(|victim| !victim.terminating) else {
                continue;
            };
            if open.iter().any(|open| open.hold.uid == hold.uid) {
                pods.track_open(input, workload, hold);
            } else if hold.spec.workload.uid == workload.deployment.uid {
                pods.track_released(hold, victim, record, input.now);
            }
        }

        (pods.awaiting_scale_down, pods.open) = open
            .into_iter()
            .partition(|open| pods.released_uids.contains(&*open.victim.uid));
        pods
    }

    fn track_open(&mut self, input: &Input<'_>, workload: &Workload<'_>, hold: &HoldView) {
        self.note_request(hold, drain::last_request(hold));
        // Progress also counts as a request, so that all pods move even if the client asks only once.
        if let Some(progressed_at) = deadlines::turn_started_at(input, hold) {
            self.note_request(hold, progressed_at);
        }
        self.has_node_removal |= is_for_ongoing_node_removal(workload, hold);
    }

    /// Tracks a running pod if it was released during the surge, or is released now. A release counts as a request, to give
    /// the client time to retry.
    fn track_released(
        &mut self,
        hold: &HoldView,
        victim: &'a PodView,
        record: Option<&SurgeRecord>,
        now: Timestamp,
    ) {
        let released_at = hold.status.released_at.unwrap_or(now);
        if record.is_some_and(|record| released_at > record.since) {
            self.released_uids.insert(&victim.uid);
        }
        if self.released_uids.contains(&*victim.uid) {
            self.note_request(hold, drain::last_request(hold).max(released_at));
        }
    }

    fn note_request(&mut self, hold: &HoldView, at: Timestamp) {
        self.last_requested = self.last_requested.max(Some(at));
        self.abandon_after = hold.abandon_after(self.abandon_after);
    }

    /// Returns the pods that the surge record lists as released, or as awaited although they have no hold. Omits pods
    /// that are no longer running, but only a live read can show that for an awaited pod.
    fn from_record(input: &Input<'_>, workload: &Workload<'_>, record: &'a SurgeRecord) -> Self {
        let released_uids = record
            .released
            .iter()
            .map(String::as_str)
            .filter(|uid| is_running(workload, uid))
            .collect();
        let mut pods = Self {
            released_uids,
            ..Self::default()
        };

        for uid in &record.awaited {
            let has_hold = input
                .holds
                .iter()
                .any(|(hold, _)| hold.spec.victim_uid == *uid);
            if has_hold {
                continue;
            }
            // A pod that is missing from the cache may not have been cached yet.
            if !is_running(workload, uid) {
                match input.live {
                    None => pods.needs_live_pods = true,
                    Some(live) if is_running_live(live, uid) => {}
                    Some(_) => continue,
                }
            }
            pods.missing_holds.insert(uid);
        }

        pods.has_node_removal = pods
            .missing_holds
            .iter()
            .any(|uid| will_be_recreated(input, workload, uid));
        // For a pod whose hold was deleted, the start of the surge is the only known request time.
        if pods.has_released_or_missing() {
            pods.last_requested = Some(record.since);
        }
        pods
    }

    /// Returns whether the surge also tracks pods that are released, or whose holds are missing.
    pub(super) fn has_released_or_missing(&self) -> bool {
        !self.released_uids.is_empty() || !self.missing_holds.is_empty()
    }

    /// Returns when all holds are treated as abandoned, or `None` if there are no holds or they cannot be abandoned.
    pub(super) fn abandoned_at(&self, input: &Input<'_>) -> Option<Timestamp> {
        if self.has_node_removal {
            return None;
        }
        let abandon_after = input.rules.abandon_after.max(self.abandon_after);
        self.last_requested.map(|last| later(last, abandon_after))
    }
}

/// Counts spare pods that another client added when no surge was possible.
///
/// A pod is spare if it became ready during this hold, its node is not being removed, and no other hold was released
/// for it. Returns 0 for a workload with one replica, and until all replicas are available.
pub(super) fn spare_pods(input: &Input<'_>, workload: &Workload<'_>, hold: &HoldView) -> usize {
    if workload.deployment.replicas == 1 || !is_fully_available(workload, input.now) {
        return 0;
    }

    let since = Some(hold.spec.requested_at);
    let new_pods = workload
        .active_pods()
        .filter(|pod| pod.ready_since >= since && workload.is_stable_node(pod.node.as_deref()))
        .count();
    let released_holds = input
        .holds
        .iter()
        .filter(|(other, _)| other.status.released_at >= since)
        .count();
    new_pods.saturating_sub(released_holds)
}

/// Returns whether the pod exists and is neither terminating nor finished.
fn is_running(workload: &Workload<'_>, uid: &str) -> bool {
    workload.active_pods().any(|pod| &*pod.uid == uid)
}

/// Like [`is_running`], for the pods of a live read.
fn is_running_live(live: &[LivePod], uid: &str) -> bool {
    live.iter()
        .any(|live| live.pod.is_active() && &*live.pod.uid == uid)
}

/// Returns whether the hold continues without eviction requests because its node is being removed.
fn is_for_ongoing_node_removal(workload: &Workload<'_>, hold: &HoldView) -> bool {
    let is_proactive = hold.spec.trigger == HoldTrigger::NodeRemoval
        && has_proactive_signal(workload, &hold.spec.victim_node);
    is_proactive || drain::is_requested_by_karpenter(hold)
}

/// Returns whether the node has a removal signal other than Belay's own taint, which starts no proactive handover.
fn has_proactive_signal(workload: &Workload<'_>, node: &str) -> bool {
    workload
        .node_removals
        .get(node)
        .is_some_and(|removal| !removal.is_own_command())
}

/// Returns whether the pod's hold will be recreated because its node is being removed. The surge continues meanwhile.
fn will_be_recreated(input: &Input<'_>, workload: &Workload<'_>, uid: &str) -> bool {
    let is_proactive = input
        .protection
        .is_some_and(|protection| protection.settings.trigger == Trigger::OnNodeRemoval);
    let node = workload
        .pods
        .iter()
        .find(|pod| &*pod.uid == uid)
        .and_then(|pod| pod.node.as_deref());
    is_proactive && node.is_some_and(|node| has_proactive_signal(workload, node))
}

/// Releases the hold because enough other pods are available.
pub(super) fn handed_over(hold: &HoldView, now: Timestamp) -> Vec<Action> {
    release(hold, Outcome::HandedOver, ENOUGH_PODS, now)
}

/// Returns whether all desired replicas are available.
pub(super) fn is_fully_available(workload: &Workload<'_>, now: Timestamp) -> bool {
    let available = Capacity::from_cache(workload, BTreeSet::new(), now).available();
    i32::try_from(available).unwrap_or(i32::MAX) >= workload.deployment.replicas
}
